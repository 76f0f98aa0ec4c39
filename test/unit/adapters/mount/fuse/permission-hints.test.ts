/** Tests the advice that is printed when a FUSE mount fails. */
import { expect, test } from "vitest";
import {
  hintForHelperError,
  hintForMissingHelper,
} from "../../../../../adapters/mount/fuse/permission-hints.ts";

const PLAIN = { isRoot: false, hasAppArmor: false, restrictsNamespaces: false };
const UBUNTU = { isRoot: false, hasAppArmor: true, restrictsNamespaces: true };
const DENIED = "fusermount3: mount failed: Permission denied\n";

test("the hint lists the permitted mount points and the AppArmor override file when AppArmor denies a mount", () => {
  expect(hintForHelperError(DENIED, UBUNTU)).toMatch(
    /home directory, \/mnt.*\/etc\/apparmor\.d\/local\/fusermount3/,
  );
  expect(hintForHelperError(DENIED, PLAIN)).not.toContain("/mnt");
});

test("the hint for a missing fusermount3 suggests `unshare` only where user namespaces are unrestricted", () => {
  expect(hintForMissingHelper(PLAIN)).toMatch(/fuse3.*unshare -Urm/);
  expect(hintForMissingHelper(UBUNTU)).toMatch(/install the fuse3 package$/);
});

test("the hint for a failed mount in a container mentions apparmor=unconfined", () => {
  const root = { ...UBUNTU, isRoot: true };
  const forbidden = "fusermount3: mount failed: Operation not permitted\n";
  for (const advice of [
    hintForMissingHelper(root),
    hintForHelperError(DENIED, root),
    hintForHelperError(forbidden, PLAIN),
  ])
    expect(advice).toContain("--cap-add SYS_ADMIN --security-opt apparmor=unconfined");
});

test("gives no advice for an unrelated fusermount3 error", () => {
  expect(
    hintForHelperError("fusermount3: user has no write access to mountpoint /srv/x\n", UBUNTU),
  ).toBeNull();
});
