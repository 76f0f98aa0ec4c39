import { expect, test } from "vitest";
import { markDamaged } from "../../../../../kernel/server/maintenance/scrub/scrub-scheduler.ts";
import { imageFor, pathStateAt, servedVersionAt } from "../../../../../kernel/server/state/path-state.ts";
import { A, PATH, serverAfter } from "../replication/replication-rig.ts";

const USES = ["hold", "serve", "offer", "scrub", "verify", "count", "confirm", "supply", "reuse"];
const COMMITTING = "upload a B@2; done put_promise load_index prepare_stage";

test.each([
  ["", {}, ""],
  ["upload a B@2", {}, "scrub verify"],
  ["upload a B@2; done put_promise", {}, "offer scrub verify"],
  [COMMITTING, {}, "serve offer scrub verify"],
  [`${COMMITTING}; fail commit`, {}, "serve offer scrub verify confirm"],
  ["", { damaged: new Map([[PATH, { isDamaged: false }]]) }, "supply reuse"],
  ["", { damaged: new Map([[PATH, { isDamaged: true }]]) }, "verify count confirm supply reuse"],
  ["", { rechecks: [{ path: PATH, image: A }] }, "confirm reuse"],
  ["", { rechecks: [{ path: "/site/b", image: A }] }, ""],
  ["", { rechecks: [{ path: PATH, image: "other" }] }, ""],
])("the activity and health of a copy restrict its uses (%#)", (commands, scrub, forbidden) => {
  const { node } = serverAfter("has a A@0; start", commands);
  Object.assign(node.scrub, scrub);
  expect(USES.filter((use) => imageFor(node, PATH, use) === null).join(" ")).toBe(forbidden);
});

test.each([
  ["start", null, "absent", null],
  ["has a A@0; start", null, "live", A],
  [`has a A@0; start; ${COMMITTING}`, null, "live", A],
  [`has a A@0; start; ${COMMITTING}; fail commit`, null, "unsettled", A],
  [`start; ${COMMITTING}; fail commit`, null, "unknown", null],
  ["has a A@0 missing=true; start", null, "missing", null],
  ["has a A@0 isOther=true; start", null, "unidentified", null],
  ["has a A@0 isOther=true; start", {}, "replaced", null],
  ["has a A@0; start", {}, "live", A],
  ["has a A@0; start", { otherRoot: { modifiedMs: null } }, "replaced", null],
  ["has a A@0; start", { otherRoot: { modifiedMs: 5 } }, "replaced", null],
])("after `%s` and the damage %j, a path is %s", (commands, damage, kind, served) => {
  const { node } = serverAfter(commands);
  if (damage !== null) markDamaged(node, PATH, { wrong: "differs", ...damage });
  expect([pathStateAt(node, PATH).kind, servedVersionAt(node, PATH)?.image ?? null]).toEqual([kind, served]);
});
