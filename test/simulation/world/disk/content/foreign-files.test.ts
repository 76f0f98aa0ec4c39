/** Tests the directories that the simulator puts on a server's disk on behalf of other programs. */
import { expect, test } from "vitest";
import type { FileName, RootName, StorageRoutine } from "../../../../../kernel/storage/io/syscall-types.ts";
import * as calls from "../../../../../kernel/storage/io/syscalls.ts";
import { runRoutine } from "../../../../../kernel/storage/io/interpreter.ts";
import { createSimDisk } from "../../../../../sim/world/disk/disk.ts";
import {
  isForeignMarker,
  createForeignDirectory,
} from "../../../../../sim/world/disk/content/foreign-files.ts";

const ROOT = "/srv/site" as RootName;

test("the simulator can create a foreign tree on a disk that has discarded the server's unsynced writes", () => {
  const disk = createSimDisk("weak");
  disk.makeRoot(ROOT);
  runRoutine(
    disk,
    (function* (): StorageRoutine<void> {
      const file = yield* calls.createFile(yield* calls.root(ROOT), "own" as FileName);
      yield* calls.write(file, 0, Uint8Array.of(1, 2));
    })(),
  );
  disk.loseWrites(false);
  createForeignDirectory(disk, ROOT, "two", "n1", "/site/two");
  expect([...disk.tree(ROOT).keys()].filter(isForeignMarker)).toEqual(["two/of-n1-site-two"]);
});
