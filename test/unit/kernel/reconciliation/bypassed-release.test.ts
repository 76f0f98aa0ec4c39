import { expect, test } from "vitest";
import { findBypass } from "../../../../kernel/reconciliation/bypassed-release.ts";
import { addRecord, createRecordLog } from "../../../../kernel/reconciliation/record-log.ts";

const PATH = "/site/a";
const versionOf = (text) => ({ image: text[0], timestamp: 10 * Number(text[1]) });

/** `C3<A1` is a change to image A of time 1. `C3:assets:A` has a role and a base. */
function logOf(versions) {
  const log = createRecordLog();
  let count = 0;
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
