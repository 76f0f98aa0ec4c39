import * as fc from "fast-check";
import { expect, test } from "vitest";
import { findBypass } from "../../../../kernel/reconciliation/bypassed-release.ts";
import { addRecord, createRecordLog } from "../../../../kernel/reconciliation/record-log.ts";

const PATH = "/site/a";
const versionOf = (text) => ({ image: text[0], timestamp: 10 * Number(text[1]) });

/** `C3<A1` is a change to image A of time 1. `C3:assets:A` has a role and a base. */
function logOf(versions, log = createRecordLog()) {
  let count = 2 * log.entries.length;
  for (const text of versions) {
    const { image, timestamp: time } = versionOf(text);
    const [, action, base] = text.split(":");
    const origin = text[2] === "<" ? { parent: versionOf(text.slice(3)) } : {};
    for (const fields of [{ kind: "version" }, { kind: "deploy", action, base, origin }])
      addRecord(log, {
        key: "e".repeat(64),
        payload: new Uint8Array(),
        signature: new Uint8Array(64).fill(++count),
        statement: { path: PATH, image, time, ...fields },
      });
  }
  return log;
}

test.each([
  ["a change to the previous build", "A1 B2 C3<A1", "B2", "C"],
  ["a parent without a time", "A1 B2 C3<A0", "B2", "C"],
  ["further changes", "A1 B2 C3<A1 D4<C3", "B2", "C"],
  ["changes on both sides", "A1 B2 C3<A1 D4<B2 E5<C3", "D4", "E"],
  ["a missed rollback", "A1 B2 A3:rollback C4<B2", "A3", "C"],
  ["a trimmed log", "B2 C3<A1 F6<E5", "B2", "C"],
  ["a later deployment that failed", "A1 B2 C3<A1 D4:assets:C E5 F6<D4", "B2", "C"],
  ["a later rollout that was cancelled", "A1 B2 C3<A1 D4 C5:cancel", "B2", "C"],
  ["a change between the steps of retain", "A1 I2:assets:A B3 C4<I2", "B3", "C"],
  ["missing ancestors", "A1 B2 D4<C3", "B2", "unknown"],
  ["an ordinary change", "A1 B2 C3<B2", "B2", "none"],
  ["missed versions", "A1 B2 C3<B2", "A1", "none"],
  ["an aborted change", "A1 B2 C3<A1 D4<B2", "B2", "none"],
  ["a rival change", "A1 B2<A1 C3<A1", "B2", "none"],
  ["a release whose own change wins", "A1 B2 C3<A1 D4<B2", "C3", "none"],
  ["a missed final signature", "A1 A2:finalise C3<A1", "A2", "none"],
  ["a missed interim image", "A1 I2:assets:A C3<A1", "I2", "none"],
  ["a change after a rollback", "A1 B2 A3:rollback C4<A1", "B2", "none"],
  ["a change after a cancellation", "A1 B2 A3:cancel C4<A3", "B2", "none"],
  ["a new deployment", "A1 B2 C3<A1 D4 E5<D4", "B2", "none"],
  ["a record that is its own parent", "A1 B2 C3<C3", "B2", "none"],
])("finds the change that bypassed a release, if any, given %s", (_, history, served, expected) => {
  const versions = history.split(" ");
  const bypass = findBypass(logOf(versions), PATH, versionOf(served), versionOf(versions.at(-1)));
  expect(bypass.change ?? bypass.kind).toBe(expected);
});

test("reads only the new entries of the log after a further change", () => {
  const log = logOf("A1 B2 C3<B2 D4<C3 E5<D4 F6<E5".split(" "));
  findBypass(log, PATH, versionOf("A1"), versionOf("F6"));
  logOf(["G7<F6"], log);
  for (const entry of log.entries.filter(({ time }) => time === 30 || time === 40))
    Object.defineProperty(entry, "records", { get: () => expect.unreachable("an old entry was read") });
  expect(findBypass(log, PATH, versionOf("A1"), versionOf("G7")).kind).toBe("none");
});

test("gives the results of a fresh log, in whichever order records and queries arrive", async () => {
  const history = "A1 B2 C3<A1 D4<B2 E5<C3 F6 G7<E5 H8<G7 I9<F6".split(" ");
  const orders = fc.shuffledSubarray(history, { minLength: 3 });
  const queries = fc.array(fc.tuple(fc.constantFrom(...history), fc.constantFrom(...history)), {
    minLength: 5,
  });
  await fc.assert(
    fc.property(orders, queries, (order, pairs) => {
      const log = createRecordLog();
      order.forEach((text, at) => {
        logOf([text], log);
        for (const [served, live] of pairs.map((pair) => pair.map(versionOf)))
          expect(findBypass(log, PATH, served, live)).toEqual(
            findBypass(logOf(order.slice(0, at + 1)), PATH, served, live),
          );
      });
    }),
    { seed: 1, numRuns: 200 },
  );
});
