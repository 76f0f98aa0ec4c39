import { expect, test } from "vitest";
import { imageFor } from "../../../../../kernel/server/state/copy-status.ts";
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
