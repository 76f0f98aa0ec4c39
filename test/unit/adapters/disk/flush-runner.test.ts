/** Tests how barriers share flushes and slots, with flushes that the test completes by hand. */
import { expect, test } from "vitest";
import { createFlushRunner } from "../../../../adapters/disk/flush-runner.ts";
import { FsFailure } from "../../../../kernel/storage/io/syscall-types.ts";

const LOST = new FsFailure("io", "sync", "EIO");

function setUp(slots: Int32Array = Int32Array.of(4)) {
  const running: { handle: number; done: (failure: FsFailure | null) => void }[] = [];
  const blocking: number[] = [];
  const clock = { now: 0, flushMs: 10 };
  const results: Record<string, FsFailure | null> = {};
  const runner = createFlushRunner(
    {
      perform: (call) => void blocking.push(call.handle),
      flush: (handle, done) => void running.push({ handle, done }),
    },
    slots,
    () => (clock.now += clock.flushMs),
  );
  // The runner needs six slow flushes to start using the pool.
  runner.add([1, 2, 3, 4, 5, 6], () => {});
  runner.start();
  expect(blocking.splice(0)).toHaveLength(6);
  return {
    clock,
    blocking,
    results,
    start: () => runner.start(),
    add: (name: string, ...handles) => runner.add(handles, (failure) => (results[name] = failure)),
    running: () => running.map(({ handle }) => handle),
    finish: (handle: number, failure: FsFailure | null = null) => {
      const at = running.findIndex((each) => each.handle === handle);
      running.splice(at, 1)[0].done(failure);
    },
  };
}

test("a barrier's flushes run at once, and a failure waits for the others", () => {
  const { add, start, running, finish, results } = setUp();
  add("a", 1, 2, 3);
  start();
  expect(running()).toEqual([1, 2, 3]);
  finish(2, LOST);
  finish(3);
  expect(results).toEqual({});
  finish(1);
  expect(results).toEqual({ a: LOST });
});

test("barriers share a waiting flush, and its failure fails them all", () => {
  const { add, start, running, finish, results } = setUp();
  add("a", 1, 9);
  add("b", 2, 9);
  add("c", 3);
  start();
  expect(running()).toEqual([1, 9, 2, 3]);
  for (const handle of running()) finish(handle, handle === 9 ? LOST : null);
  expect(results).toEqual({ a: LOST, b: LOST, c: null });
});

test("a barrier does not share a flush that started before its writes", () => {
  const { add, start, running, finish, results } = setUp();
  for (const name of ["a", "b"]) {
    add(name, 9);
    start();
  }
  finish(9);
  expect([results, running()]).toEqual([{ a: null }, [9]]);
});

test("threads share the slots, and one that gets none flushes by itself", () => {
  const slots = Int32Array.of(2);
  const [first, second] = [setUp(slots), setUp(slots)];
  first.add("a", 1, 2, 3);
  first.start();
  second.add("b", 4, 5);
  second.start();
  expect([first.running(), first.blocking]).toEqual([[1, 2], []]);
  expect([second.running(), second.blocking, second.results]).toEqual([[], [4, 5], { b: null }]);
  for (const handle of [1, 2, 3]) first.finish(handle);
  expect([first.results, slots[0]]).toEqual([{ a: null }, 2]);
});

test("a thread flushes by itself while the disk is fast, and stops soon after it has become slow", () => {
  const { add, start, running, finish, blocking, clock } = setUp();
  const countBlocking = (flushMs: number): number => {
    clock.flushMs = flushMs;
    for (let nth = 0; nth < 50; nth++) {
      add("a", 1);
      start();
      for (const handle of running()) finish(handle);
    }
    return blocking.splice(0).length;
  };
  expect([10, 0.1, 10, 10].map(countBlocking)).toEqual([0, 44, 6, 0]);
});
