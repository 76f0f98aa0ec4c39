/** Tests how the interpreter runs nested storage routines that are started with `apart`. */
import { expect, test } from "vitest";
import {
  type FsCall,
  FsFailure,
  type FsValue,
  type StorageRoutine,
} from "../../../../../kernel/storage/io/syscall-types.ts";
import { apart, checkpoint, orElse } from "../../../../../kernel/storage/io/syscalls.ts";
import { flattenRoutine, resumeRoutine, runRoutine } from "../../../../../kernel/storage/io/interpreter.ts";

const sync: FsCall = { call: "sync", handle: 3 as never };
const digest: FsCall = { call: "digest", algorithm: "blake2b/256", bytes: new Uint8Array(1) };

/** Returns a fake file system that records the name of each call and fails every sync. */
function createRecordingFileSystem(): { readonly calls: string[]; perform(call: FsCall): FsValue } {
  const calls: string[] = [];
  return {
    calls,
    perform(call) {
      calls.push(call.call);
      if (call.call === "sync") throw new FsFailure("io", "sync", "lost");
      return new Uint8Array([calls.length]);
    },
  };
}

function* digests(count: number): StorageRoutine<number> {
  let sum = 0;
  for (let at = 0; at < count; at++) {
    const value = yield digest;
    if (value instanceof Uint8Array) sum += value[0] ?? 0;
    yield* checkpoint();
  }
  return sum;
}

function* failingRoutine(notes: string[]): StorageRoutine<void> {
  try {
    yield sync;
  } finally {
    yield digest;
    notes.push("closed");
  }
}

test("a nested storage routine receives the results of its file-system calls and returns its value to the outer routine", () => {
  const fs = createRecordingFileSystem();
  const both = function* (): StorageRoutine<number> {
    const inner = yield* apart(digests(2));
    return inner * 10 + (yield* apart(apart(digests(1))));
  };
  expect(runRoutine(fs, both())).toBe(33);
  expect(fs.calls).toEqual(["digest", "digest", "digest"]);
});

test("a failure in a nested storage routine runs that routine's cleanup and then propagates to the outer routine", () => {
  const notes: string[] = [];
  const fs = createRecordingFileSystem();
  const caller = function* (): StorageRoutine<string> {
    const result = yield* orElse("failed", apart(failingRoutine(notes)));
    yield digest;
    return result ?? "done";
  };
  expect(runRoutine(fs, caller())).toBe("failed");
  expect(fs.calls).toEqual(["sync", "digest", "digest"]);
  expect(notes).toEqual(["closed"]);
  expect(() => runRoutine(fs, apart(failingRoutine(notes)))).toThrow(FsFailure);
});

test("the interpreter pauses at the checkpoints of a nested routine", () => {
  const fs = createRecordingFileSystem();
  const steps = flattenRoutine(apart(digests(2)));
  expect([1, 2, 3].map(() => resumeRoutine(fs, steps).kind)).toEqual(["paused", "paused", "ended"]);
});
