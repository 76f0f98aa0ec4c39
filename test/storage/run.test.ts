/** Tests how the interpreter runs nested storage routines that are started with `apart`. */
import { expect, test } from "vitest";
import { type FsCall, FsFailure, type FsValue, type StorageProgram } from "../../kernel/storage/call.ts";
import { apart, checkpoint, orElse } from "../../kernel/storage/calls.ts";
import { driven, resume, runProgram } from "../../kernel/storage/run.ts";

const sync: FsCall = { call: "sync", handle: 3 as never };
const digest: FsCall = { call: "digest", algorithm: "blake2b/256", bytes: new Uint8Array(1) };

/** Returns a fake file system that records the name of each call and fails every sync. */
function told(): { readonly calls: string[]; perform(call: FsCall): FsValue } {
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

function* digests(count: number): StorageProgram<number> {
  let sum = 0;
  for (let at = 0; at < count; at++) {
    const value = yield digest;
    if (value instanceof Uint8Array) sum += value[0] ?? 0;
    yield* checkpoint();
  }
  return sum;
}

function* failing(notes: string[]): StorageProgram<void> {
  try {
    yield sync;
  } finally {
    yield digest;
    notes.push("closed");
  }
}

test("a nested routine receives the results of its calls and returns its value to the caller", () => {
  const fs = told();
  const both = function* (): StorageProgram<number> {
    const inner = yield* apart(digests(2));
    return inner * 10 + (yield* apart(apart(digests(1))));
  };
  expect(runProgram(fs, both())).toBe(33);
  expect(fs.calls).toEqual(["digest", "digest", "digest"]);
});

test("a failure runs the nested routine's cleanup and then propagates to the caller", () => {
  const notes: string[] = [];
  const fs = told();
  const above = function* (): StorageProgram<string> {
    const answer = yield* orElse("failed", apart(failing(notes)));
    yield digest;
    return answer ?? "done";
  };
  expect(runProgram(fs, above())).toBe("failed");
  expect(fs.calls).toEqual(["sync", "digest", "digest"]);
  expect(notes).toEqual(["closed"]);
  expect(() => runProgram(fs, apart(failing(notes)))).toThrow(FsFailure);
});

test("the interpreter pauses at the checkpoints of a nested routine", () => {
  const fs = told();
  const steps = driven(apart(digests(2)));
  expect([1, 2, 3].map(() => resume(fs, steps).kind)).toEqual(["paused", "paused", "ended"]);
});
