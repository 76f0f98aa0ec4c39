/**
 * Tests that storage threads release large buffers promptly, and force a garbage collection only when one is needed.
 */
import { setImmediate as turn } from "node:timers/promises";
import { expect, test } from "vitest";
import { createBufferReleaser } from "../../../../adapters/process/buffer-release.ts";

const MIB = 1024 * 1024;

/** Returns a weak reference to an unreachable object, which reveals whether a garbage collection has run. */
async function createGcSentinel(): Promise<WeakRef<object>> {
  const target = {};
  const weak = new WeakRef(target);
  await turn(); // a WeakRef keeps its target alive until the current tick ends
  // Holding the target until now keeps an unrelated collection during that turn from counting.
  Object.freeze(target);
  return weak;
}

test("frees a large buffer that a running storage routine no longer references", async () => {
  const garbage = createBufferReleaser();
  const held = new ArrayBuffer(16 * MIB);
  garbage.track(held);
  const [text] = garbage.track(new ArrayBuffer(16 * MIB));
  await turn();
  garbage.onYield();
  expect(text?.buffer.deref()).toBeUndefined();
  expect(held.byteLength).toBe(16 * MIB);
});

test("frees objects parsed from a large buffer once the thread is idle", async () => {
  const garbage = createBufferReleaser();
  let parsed: object | null = {};
  const parsedRef = new WeakRef(parsed);
  garbage.track(new ArrayBuffer(32 * MIB));
  await turn();
  garbage.onYield();
  expect(parsedRef.deref()).toBe(parsed);
  parsed = null;
  await turn();
  garbage.onIdle();
  expect(parsedRef.deref()).toBeUndefined();
});

test("frees the buffers of a finished storage routine immediately, without a garbage collection", async () => {
  const garbage = createBufferReleaser();
  const [text, moved] = [new ArrayBuffer(32 * MIB), new ArrayBuffer(32 * MIB)];
  const tracked = [...garbage.track(text), ...garbage.track(moved)];
  const transferred = structuredClone(moved, { transfer: [moved] });
  const weak = await createGcSentinel();
  garbage.free(tracked);
  garbage.onIdle();
  expect([text.byteLength, transferred.byteLength]).toEqual([0, 32 * MIB]);
  expect(weak.deref()).toBeDefined();
});

test("the buffer releaser counts the memory of an index shared by many requests once, and runs GC shortly after the last request", async () => {
  const garbage = createBufferReleaser(20);
  const weak = await createGcSentinel();
  for (let request = 0; request < 10; request++) {
    garbage.trackShared("an image", 8 * MIB);
    garbage.onIdle();
  }
  const isCollected = (): boolean => weak.deref() === undefined;
  expect(isCollected()).toBe(false);
  await expect.poll(isCollected).toBe(true);
});

test("the buffer releaser runs GC once many small indexes have accumulated", async () => {
  const garbage = createBufferReleaser(20);
  const weak = await createGcSentinel();
  for (let update = 0; update < 10; update++) garbage.trackSmall(MIB / 8);
  garbage.onIdle();
  await new Promise((done) => setTimeout(done, 40)); // This timer is due after the releaser's.
  expect(weak.deref()).toBeUndefined();
});
