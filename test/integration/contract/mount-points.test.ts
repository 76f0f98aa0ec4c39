/** Checks that the simulated disk and Linux agree on the result of each call at a mount point. */
import { expect, test } from "vitest";
import type { StorageRoutine } from "../../../kernel/storage/io/syscall-types.ts";
import * as c from "../../../kernel/storage/io/syscalls.ts";
import { runRoutine } from "../../../kernel/storage/io/interpreter.ts";
import { describeWithMounts } from "../../unit/kernel/storage/mount-fixtures.ts";
import { fileName as n, populateTree } from "../../unit/kernel/storage/storage-fixtures.ts";
import { failureCodeOf } from "./failure-code.ts";

describeWithMounts((world) => {
  const failureOf = (program: StorageRoutine<unknown>): unknown =>
    runRoutine(world.fs, failureCodeOf(program));
  const resultOf = <T>(program: StorageRoutine<T>): T => runRoutine(world.fs, program);

  test("the simulated disk and Linux both refuse to cross, move or remove a mount point, and still list it after its parent is renamed", () => {
    populateTree(world, world.roots.images, {
      "t/dir/covered": "x",
      "t/ro": null,
      "t/a b": "x",
      "t/plain": "x",
      "t/empty": null,
    });
    for (const path of ["t/dir", "t/a b"]) world.mount(path);
    world.mount("t/ro", true);
    const top = resultOf(c.imagesRoot(world.roots.images));
    const confined = resultOf(c.openDirectory(top, n("t")));
    const pinned = resultOf(c.openDirectory(resultOf(c.root(world.roots.images)), n("t")));
    const volume = resultOf(c.openDirectory(confined, n("dir"), "cross"));
    const readOnly = resultOf(c.openDirectory(pinned, n("ro")));
    const file = resultOf(c.openFile(volume, n("upload")));
    expect(resultOf(c.list(volume))).toEqual(expect.arrayContaining(["upload", "uploads"]));
    expect(resultOf(c.statName(confined, n("a b"))).size).toBe("data of a volume".length);
    expect({
      openDirectory: failureOf(c.openDirectory(confined, n("dir"))),
      openFile: failureOf(c.openFile(confined, n("a b"))),
      openForWrite: failureOf(c.openForWrite(confined, n("a b"))),
      stop: failureOf(c.openDirectory(pinned, n("dir"), "stop")),
      link: failureOf(c.link(file, confined, n("new"))),
      moveOut: failureOf(c.rename(volume, n("upload"), confined, n("new"), "keep")),
    }).toEqual(
      Object.fromEntries(
        ["openDirectory", "openFile", "openForWrite", "stop", "link", "moveOut"].map((call) => [
          call,
          "other_device",
        ]),
      ),
    );
    expect([
      failureOf(c.unlink(confined, n("a b"))),
      failureOf(c.removeDirectory(confined, n("dir"))),
      failureOf(c.rename(confined, n("dir"), confined, n("new"), "keep")),
      failureOf(c.rename(confined, n("empty"), confined, n("dir"), "exchange")),
      failureOf(c.rename(confined, n("plain"), confined, n("a b"), "replace")),
    ]).toEqual(Array.from({ length: 5 }, () => "busy"));
    expect(failureOf(c.unlink(confined, n("dir")))).toBe("is_a_directory");
    expect(failureOf(c.unlink(readOnly, n("upload")))).toBe("read_only");
    resultOf(c.rename(top, n("t"), top, n("moved"), "keep"));
    expect(resultOf(c.listMounts(top))).toEqual(["/moved/a b", "/moved/dir", "/moved/ro"]);
    expect(resultOf(c.listMounts(confined))).toEqual(["/a b", "/dir", "/ro"]);
    world.restart();
  });
});
