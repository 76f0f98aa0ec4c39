import { expect, test } from "vitest";
import { adviceOnHelper, adviceWithoutHelper } from "../../../adapters/mount/fuse/advice.ts";

const PLAIN = { isRoot: false, hasAppArmor: false, restrictsNamespaces: false };
const UBUNTU = { isRoot: false, hasAppArmor: true, restrictsNamespaces: true };
const DENIED = "fusermount3: mount failed: Permission denied\n";

test("a user whose mount AppArmor denies learns the allowed places, and the file that adds one", () => {
  expect(adviceOnHelper(DENIED, UBUNTU)).toMatch(
    /home directory, \/mnt.*\/etc\/apparmor\.d\/local\/fusermount3/,
  );
  expect(adviceOnHelper(DENIED, PLAIN)).not.toContain("/mnt");
});

test("unshare is advised only where it works", () => {
  expect(adviceWithoutHelper(PLAIN)).toMatch(/fuse3.*unshare -Urm/);
  expect(adviceWithoutHelper(UBUNTU)).toMatch(/install the fuse3 package$/);
});

test("the advice for containers lifts the profile of AppArmor, too", () => {
  const root = { ...UBUNTU, isRoot: true };
  const forbidden = "fusermount3: mount failed: Operation not permitted\n";
  for (const advice of [
    adviceWithoutHelper(root),
    adviceOnHelper(DENIED, root),
    adviceOnHelper(forbidden, PLAIN),
  ])
    expect(advice).toContain("--cap-add SYS_ADMIN --security-opt apparmor=unconfined");
});

test("other refusals get no advice that would mislead", () => {
  expect(adviceOnHelper("fusermount3: user has no write access to mountpoint /srv/x\n", UBUNTU)).toBeNull();
});
