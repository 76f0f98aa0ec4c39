/**
 * Checks that a write to a nearly full disk is partial: it fails with `no_space`, but the file keeps the bytes that
 * fitted.
 */
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { createFileSystem } from "../../../adapters/disk/port/file-system.ts";
import type { FileName, FileSystem, RootName } from "../../../kernel/storage/io/syscall-types.ts";
import * as calls from "../../../kernel/storage/io/syscalls.ts";
import { runRoutine } from "../../../kernel/storage/io/interpreter.ts";
import { equalBytes } from "../../../kernel/core/base/text.ts";
import { createSimDisk } from "../../../sim/world/disk/disk.ts";
import { failureCodeOf } from "./failure-code.ts";

const DISK_BYTES = 64 * 1024;
const directory = mkdtempSync(join(tmpdir(), "ciruela-full-"));
const options = ["-t", "tmpfs", "-o", `size=${DISK_BYTES}`, "ciruela-full", directory];
/** Mounting the tmpfs requires root, and some containers forbid it even then. */
const isMounted = spawnSync("mount", options).status === 0;
afterAll(() => {
  if (isMounted) spawnSync("umount", ["-l", directory]);
  rmSync(directory, { recursive: true, force: true });
});

function expectPartialWrite(fs: FileSystem, beforeFull: () => void): void {
  const half = new Uint8Array(DISK_BYTES / 2).fill(1);
  const more = new Uint8Array(DISK_BYTES).fill(2);
  const [code, found] = runRoutine(
    fs,
    (function* () {
      const top = yield* calls.root(directory as RootName);
      return yield* calls.using(calls.createFile(top, "f" as FileName), function* (file) {
        yield* calls.write(file, 0, half);
        beforeFull();
        return [
          yield* failureCodeOf(calls.write(file, half.length, more)),
          yield* calls.read(file, 0, 2 * DISK_BYTES),
        ] as const;
      });
    })(),
  );
  expect(code).toBe("no_space");
  expect(equalBytes(found, Uint8Array.from([...half, ...more.subarray(0, DISK_BYTES / 2)]))).toBe(true);
}

test("the simulated disk keeps the part of a write that fits on a full disk", () => {
  const disk = createSimDisk("weak");
  disk.makeRoot(directory as RootName);
  expectPartialWrite(disk, () => disk.setFaultHook(({ call }) => (call === "write" ? "no_space" : null)));
});

test.runIf(isMounted)("a real tmpfs keeps the part of a write that fits on a full disk", async () => {
  expectPartialWrite(await createFileSystem(), () => undefined);
});
