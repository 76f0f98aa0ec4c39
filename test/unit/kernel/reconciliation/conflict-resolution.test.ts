import { expect, test } from "vitest";
import { resolveConflict } from "../../../../kernel/reconciliation/conflict-resolution.ts";
import { A, B, C, versionOf } from "../server/replication/replication-rig.ts";

const [OLD, OURS, NEW] = [versionOf(A, 0), versionOf(B, 2), versionOf(C, 4)];
const RULES = { latest: NEW.timestamp, isOnKeepList: () => false, hasNoSource: () => false };
const ORPHANED = { appendOnly: true, hasNoSource: () => true };
const KEPT = { isOnKeepList: () => true };

test.each([
  [{ committed: OURS }, OURS, { latest: 0 }, "same"],
  [{ committed: OURS }, NEW, {}, "newer"],
  [{ committed: OURS }, versionOf(C, 5), {}, "future"],
  [{ committed: OURS }, versionOf(B, 0), {}, "older"],
  [{ committed: OURS }, versionOf(B, 4), { appendOnly: true }, "same"],
  [{ committed: OURS }, NEW, ORPHANED, "conflict"],
  [{ pending: OURS }, NEW, ORPHANED, "newer"],
  [{ pending: OURS }, OLD, ORPHANED, "conflict"],
  [{ pending: OURS }, NEW, { appendOnly: true }, "conflict"],
  [{ floor: OURS }, OURS, {}, "removed"],
  [{ floor: OURS }, OURS, KEPT, "newer"],
  [{ floor: OURS }, OLD, KEPT, "removed"],
  [{ floor: OURS }, NEW, {}, "newer"],
  [{ floor: NEW, committed: OLD }, OURS, {}, "removed"],
  [{ published: OURS }, OLD, {}, "past"],
  [{ published: OURS }, versionOf(B, 0), {}, "newer"],
  [{ published: OURS }, NEW, {}, "newer"],
])(
  "the greater version wins, unless it is future-dated, conflicting or replayed (%#)",
  (fields, version, rules, expected) => {
    const state = { committed: null, pending: null, floor: null, published: null, ...fields };
    const { kind, why } = resolveConflict(state, version, { ...RULES, sparse: state, ...rules });
    expect(why ?? kind).toBe(expected);
  },
);
