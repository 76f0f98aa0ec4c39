import { setImmediate as turn } from "node:timers/promises";
import { expect, test, vi } from "vitest";
import { createGarbage } from "../../adapters/garbage.ts";

const MIB = 1024 * 1024;

/** An object that only a look for garbage takes away. */
async function witness(): Promise<WeakRef<object>> {
  const weak = new WeakRef({});
  await turn(); // a reference is strong until the end of the turn that made it
  return weak;
}

test("a large buffer is freed while its program goes on, once the program has let go of it", async () => {
  const garbage = createGarbage();
  const held = new ArrayBuffer(16 * MIB);
  garbage.track(held);
  const [text] = garbage.track(new ArrayBuffer(16 * MIB));
  await turn();
  garbage.paused();
  expect(text?.buffer.deref()).toBeUndefined();
  expect(held.byteLength).toBe(16 * MIB);
});

test("what a program has made of a large buffer is freed when no program is left", async () => {
  const garbage = createGarbage();
  let parsed: object | null = {};
  const made = new WeakRef(parsed);
  garbage.track(new ArrayBuffer(32 * MIB));
  await turn();
  garbage.paused();
  expect(made.deref()).toBe(parsed);
  parsed = null;
  await turn();
  garbage.atRest();
  expect(made.deref()).toBeUndefined();
});

test("the buffers of a program that has ended are freed at once, and cause no look", async () => {
  const garbage = createGarbage();
  const [text, moved] = [new ArrayBuffer(32 * MIB), new ArrayBuffer(32 * MIB)];
  const tracked = [...garbage.track(text), ...garbage.track(moved)];
  const elsewhere = structuredClone(moved, { transfer: [moved] });
  const weak = await witness();
  garbage.free(tracked);
  garbage.atRest();
  expect([text.byteLength, elsewhere.byteLength]).toEqual([0, 32 * MIB]);
  expect(weak.deref()).toBeDefined();
});

test("an index that many requests borrow counts once, and goes some time after the last one", async () => {
  const garbage = createGarbage(20);
  const weak = await witness();
  for (let request = 0; request < 10; request++) {
    garbage.shared("an image", 8 * MIB);
    garbage.atRest();
  }
  const isGone = (): boolean => weak.deref() === undefined;
  expect(isGone()).toBe(false);
  await vi.waitFor(() => expect(isGone()).toBe(true));
});
