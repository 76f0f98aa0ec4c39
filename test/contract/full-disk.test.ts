/**
 * Checks that a write to a nearly full disk is partial: it fails with `no_space`, but the file keeps the bytes that
 * fitted.
 */
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { createFileSystem } from "../../adapters/disk/file-system.ts";
import type { FileName, FileSystem, RootName } from "../../kernel/storage/call.ts";
import * as calls from "../../kernel/storage/calls.ts";
import { runProgram } from "../../kernel/storage/run.ts";
import { equalBytes } from "../../kernel/text.ts";
import { createSimDisk } from "../../sim/disk/disk.ts";
import { codeOf } from "./code-of.ts";

const ROOM = 64 * 1024;
const folder = mkdtempSync(join(tmpdir(), "ciruela-full-"));
const options = ["-t", "tmpfs", "-o", `size=${ROOM}`, "ciruela-full", folder];
/** Mounting the tmpfs requires root, and some containers forbid it even then. */
const isMounted = spawnSync("mount", options).status === 0;
afterAll(() => {
  if (isMounted) spawnSync("umount", ["-l", folder]);
  rmSync(folder, { recursive: true, force: true });
});

function expectPart(fs: FileSystem, beforeFull: () => void): void {
  const half = new Uint8Array(ROOM / 2).fill(1);
  const more = new Uint8Array(ROOM).fill(2);
  const [code, found] = runProgram(
    fs,
    (function* () {
      const top = yield* calls.root(folder as RootName);
      return yield* calls.using(calls.createFile(top, "f" as FileName), function* (file) {
        yield* calls.write(file, 0, half);
        beforeFull();
        return [
          yield* codeOf(calls.write(file, half.length, more)),
          yield* calls.read(file, 0, 2 * ROOM),
        ] as const;
      });
    })(),
  );
  expect(code).toBe("no_space");
  expect(equalBytes(found, Uint8Array.from([...half, ...more.subarray(0, ROOM / 2)]))).toBe(true);
}

test("the simulated disk keeps the part of a write that fits on a full disk", () => {
  const disk = createSimDisk("weak");
  disk.makeRoot(folder as RootName);
  expectPart(disk, () => disk.setFaultHook(({ call }) => (call === "write" ? "no_space" : null)));
});

test.runIf(isMounted)("a real tmpfs keeps the part of a write that fits on a full disk", async () => {
  expectPart(await createFileSystem(), () => undefined);
});
