/** Tests when anti-entropy forgets its conclusions, and when it downloads in bulk. */
import { expect, test } from "vitest";
import {
  createAntiEntropyState,
  discardAntiEntropyState,
  expireAntiEntropy,
  invalidateAllReconciled,
  invalidateReconciledBase,
} from "../../../../../../kernel/server/state/replication/anti-entropy.ts";
import { bulkBaseOf, waveBaseOf } from "../../../../../../kernel/server/state/replication/bulk-mode.ts";
import { endDownload } from "../../../../../../kernel/server/state/replication/downloads.ts";
import { serverAfter } from "../../replication/replication-rig.ts";

/** Returns a state with one entry of each kind for `/site`, all made at 1 s. */
function populated() {
  const state = createAntiEntropyState();
  state.lagNotifiedAt.set("peer /site", 1_000);
  state.reconciled.set("old /site", { until: 5_000 });
  state.conflicts.set("/site/a", { until: 5_000 });
  state.inFlight.set("new /site", { base: "/site", since: 1_000, exact: true });
  state.digests.set("/site", {});
  return state;
}
const KINDS = ["lagNotifiedAt", "reconciled", "conflicts", "inFlight", "digests"];
const forgotten = (state) => KINDS.filter((kind) => state[kind].size === 0);

test.each([
  [2_000, [], 0],
  [4_999, [], 1],
  [5_000, [], 3],
  [61_000, [], 3],
  [61_001, [], 4],
  [61_001, [{ key: "new /site" }], 3],
])("expires entries at %i ms, but no reconciliation with queued offers: %j", (ms, backlog, count) => {
  const state = { ...populated(), backlog };
  expireAntiEntropy(state, ms);
  expect(forgotten(state)).toEqual(KINDS.slice(0, count));
});

test.each([
  [invalidateReconciledBase, "/site", ["reconciled", "conflicts"]],
  [invalidateReconciledBase, "/web", []],
  [invalidateAllReconciled, null, ["reconciled", "conflicts"]],
  [discardAntiEntropyState, "site", ["reconciled", "conflicts", "digests"]],
  [discardAntiEntropyState, "web", []],
])("invalidates the past and running comparisons of one directory (%#)", (invalidate, target, kinds) => {
  const state = populated();
  invalidate(state, target);
  expect([forgotten(state), state.inFlight.get("new /site").exact]).toEqual([kinds, kinds.length === 0]);
});

test.each([
  [0, 36, {}, ["/site", "/site"]],
  [1, 36, {}, [null, null]],
  [0, 35, {}, [null, null]],
  [0, 36, { path: "/web/a" }, [null, null]],
  [0, 37, { path: "/web/a" }, ["/site", "/site"]],
  [0, 36, { index: null }, ["/site", null]],
  [0, 36, { index: { totalBytes: 65_537 } }, ["/site", null]],
])("bulk mode starts waves after 37 tiny downloads in one directory (%#)", (limit, count, first, bases) => {
  const { node } = serverAfter(`start longListingEntries=${limit}`);
  const tiny = { path: "/site/a", index: { totalBytes: 65_536 }, recipes: null };
  for (let at = 0; at <= count; at++) endDownload(node.downloads, at === 0 ? { ...tiny, ...first } : tiny);
  expect([bulkBaseOf(node), waveBaseOf(node)]).toEqual(bases);
});
