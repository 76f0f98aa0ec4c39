/** Checks that the simulated disk and Linux agree on the result of each call at a mount point. */
import { expect, test } from "vitest";
import type { StorageProgram } from "../../kernel/storage/call.ts";
import * as c from "../../kernel/storage/calls.ts";
import { runProgram } from "../../kernel/storage/run.ts";
import { describeWithMounts } from "../storage/mount-worlds.ts";
import { fileName as n, plant } from "../storage/world.ts";
import { codeOf } from "./code-of.ts";

describeWithMounts((world) => {
  const code = (program: StorageProgram<unknown>): unknown => runProgram(world.fs, codeOf(program));
  const get = <T>(program: StorageProgram<T>): T => runProgram(world.fs, program);

  test("refuses to cross, move or remove a mount point, and lists mounts after a parent is renamed", () => {
    plant(world, world.roots.images, {
      "t/dir/covered": "x",
      "t/ro": null,
      "t/a b": "x",
      "t/plain": "x",
      "t/empty": null,
    });
    for (const path of ["t/dir", "t/a b"]) world.mount(path);
    world.mount("t/ro", true);
    const top = get(c.imagesRoot(world.roots.images));
    const confined = get(c.openDirectory(top, n("t")));
    const pinned = get(c.openDirectory(get(c.root(world.roots.images)), n("t")));
    const volume = get(c.openDirectory(confined, n("dir"), "cross"));
    const readOnly = get(c.openDirectory(pinned, n("ro")));
    const file = get(c.openFile(volume, n("upload")));
    expect(get(c.list(volume))).toEqual(expect.arrayContaining(["upload", "uploads"]));
    expect(get(c.statName(confined, n("a b"))).size).toBe("data of a volume".length);
    expect({
      openDirectory: code(c.openDirectory(confined, n("dir"))),
      openFile: code(c.openFile(confined, n("a b"))),
      openForWrite: code(c.openForWrite(confined, n("a b"))),
      stop: code(c.openDirectory(pinned, n("dir"), "stop")),
      link: code(c.link(file, confined, n("new"))),
      moveOut: code(c.rename(volume, n("upload"), confined, n("new"), "keep")),
    }).toEqual(
      Object.fromEntries(
        ["openDirectory", "openFile", "openForWrite", "stop", "link", "moveOut"].map((call) => [
          call,
          "other_device",
        ]),
      ),
    );
    expect([
      code(c.unlink(confined, n("a b"))),
      code(c.removeDirectory(confined, n("dir"))),
      code(c.rename(confined, n("dir"), confined, n("new"), "keep")),
      code(c.rename(confined, n("empty"), confined, n("dir"), "exchange")),
      code(c.rename(confined, n("plain"), confined, n("a b"), "replace")),
    ]).toEqual(Array.from({ length: 5 }, () => "busy"));
    expect(code(c.unlink(confined, n("dir")))).toBe("is_a_directory");
    expect(code(c.unlink(readOnly, n("upload")))).toBe("read_only");
    get(c.rename(top, n("t"), top, n("moved"), "keep"));
    expect(get(c.listMounts(top))).toEqual(["/moved/a b", "/moved/dir", "/moved/ro"]);
    expect(get(c.listMounts(confined))).toEqual(["/a b", "/dir", "/ro"]);
    world.restart();
  });
});
