/**
 * Tests the digest of a state machine's state. Every value affects it, and so does order, except in collections that
 * are declared unordered ("bags").
 */
import { expect, test } from "vitest";
import { keyedPrng } from "../../../../kernel/core/base/prng.ts";
import {
  shuffleUnorderedCollections,
  type InspectableState,
  copyState,
  stateDigest,
} from "../../../../sim/world/determinism/state-digest.ts";

function inspectable(state: object, bags: InspectableState["bags"] = new Set(["bag"])): InspectableState {
  return { inspect: () => state, bags };
}
const digest = (state: object, bags?: InspectableState["bags"]): number =>
  stateDigest(inspectable(state, bags));
const entries = [1, 2, 3, 4, 5, 6].map((each) => [`k${each}`, { bytes: new Uint8Array([each]) }] as const);

test("the state digest ignores order in unordered collections, but not in queues or arrays", () => {
  const [forward, reversed] = [new Map(entries), new Map(entries.toReversed())];
  expect(digest({ bag: forward })).toBe(digest({ bag: reversed }));
  expect(digest({ queue: forward })).not.toBe(digest({ queue: reversed }));
  expect(digest({ bag: forward }, new Set())).not.toBe(digest({ bag: reversed }, new Set()));
  expect(digest({ bag: new Set([1, 2]) })).toBe(digest({ bag: new Set([2, 1]) }));
  expect(digest({ list: [1, 2] })).not.toBe(digest({ list: [2, 1] }));
});

test.each<[string, object, object]>([
  ["a number", { a: 1 }, { a: 2 }],
  ["a large number", { a: 2 ** 40 }, { a: 2 ** 41 }],
  ["a fraction", { a: 0.25 }, { a: 0.5 }],
  ["a string", { a: "x" }, { a: "y" }],
  ["null or undefined", { a: null }, { a: undefined }],
  ["a boolean", { a: true }, { a: false }],
  ["a bigint", { a: 1n }, { a: 2n }],
  ["a byte", { a: new Uint8Array(9) }, { a: new Uint8Array(9).fill(1, 8) }],
  ["a 32-bit word", { a: new Int32Array([1]) }, { a: new Int32Array([2]) }],
  ["a property name", { a: 1 }, { b: 1 }],
  ["a map value", { a: new Map([["k", 1]]) }, { a: new Map([["k", 2]]) }],
  ["a map key", { a: new Map([["k", 1]]) }, { a: new Map([["l", 1]]) }],
])("the state digest changes when %s differs", (_, one, other) => {
  expect(digest(one)).not.toBe(digest(other));
  expect(copyState(inspectable(one))).not.toEqual(copyState(inspectable(other)));
});

test("shuffling unordered collections changes neither the state digest nor the order of queues", () => {
  const state = { bag: new Map(entries), deep: [{ bag: new Set([1, 2, 3, 4, 5]) }], queue: new Map(entries) };
  const before = digest(state);
  shuffleUnorderedCollections(inspectable(state), keyedPrng("order"));
  expect([...state.bag.keys()]).not.toEqual(entries.map(([key]) => key));
  expect([...state.queue.keys()]).toEqual(entries.map(([key]) => key));
  expect(state.deep[0]?.bag.size).toBe(5);
  expect(digest(state)).toBe(before);
});
