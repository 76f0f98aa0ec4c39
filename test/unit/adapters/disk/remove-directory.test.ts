/** Tests recursive deletion, which must not follow symlinks or cross mount points. */
import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { parseMountTable } from "../../../../adapters/disk/linux/mount-table.ts";
import { removeRecursively, removeQuietly } from "../../../../adapters/disk/remove-directory.ts";
import { osErrorName } from "../../../../adapters/process/io/os-error.ts";
import { bindMount, canMountVolumes, unmountBelow } from "../../../support/rig/bind-mounts.ts";

let home: string;
beforeEach(() => {
  home = mkdtempSync(join(tmpdir(), "ciruela-remove-"));
  for (const directory of ["volume", "tree/sub/año 1", "tree/tail"]) {
    mkdirSync(join(home, directory), { recursive: true });
    writeFileSync(join(home, directory, "file"), "data");
  }
  symlinkSync("tree", join(home, "alias"));
});
afterEach(() => {
  if (canMountVolumes) unmountBelow(home);
  rmSync(home, { recursive: true });
});

test("removeRecursively removes a tree, removes a symlink but not its target, and ignores a missing path", () => {
  for (const path of ["alias", "tree/sub", "absent", "absent/too"]) removeRecursively(join(home, path));
  expect([readdirSync(home), readdirSync(join(home, "tree"))]).toEqual([["tree", "volume"], ["tail"]]);
});

test.runIf(canMountVolumes)(
  "removeRecursively does not delete inside a bind mount, even when it reaches it through a symlink (needs root)",
  () => {
    bindMount(join(home, "volume"), join(home, "tree/sub/año 1"));
    let failure: unknown;
    try {
      removeRecursively(join(home, "alias/sub"));
    } catch (error) {
      failure = error;
    }
    expect([osErrorName(failure), String(failure)]).toEqual(["EBUSY", expect.stringContaining("sub/año 1")]);
    removeQuietly(join(home, "tree"));
    expect([readdirSync(join(home, "tree")), readdirSync(join(home, "volume"))]).toEqual([["sub"], ["file"]]);
  },
);

test("decodes octal escapes in the mount table", () => {
  const line = String.raw`36 35 98:0 /data /srv/a\040b\134c\012 rw shared:1 - ext4 /dev/sda1 rw`;
  expect(parseMountTable(`${line}\n`)).toEqual([{ parentId: 35, path: "/srv/a b\\c\n" }]);
});
