/** Tests which key names the diagnostics page reports as meeting a threshold alone. */
import { expect, test } from "vitest";
import { DEFAULT_SETTINGS } from "../../../../../kernel/boundary/config.ts";
import { diagnosticsPage } from "../../../../../kernel/server/monitoring/status/diagnostics.ts";
import type { PublicKey } from "../../../../../kernel/signatures/public-key.ts";
import { createRig } from "../../node-rig.ts";

test.each([
  [1, undefined],
  [2, ["ana"]],
  [3, undefined],
])("reports only a name whose distinct keys meet a threshold of %i", (requiredSignatures, expected) => {
  const { node } = createRig();
  const comments = new Map(
    ["ana", "ana", "ben", "", ""].map((name, at) => [`${at}`.repeat(64) as PublicKey, name]),
  );
  node.auth.keys = { ...node.auth.keys, master: [...comments.keys(), ...comments.keys()], comments };
  const everywhere = { ...DEFAULT_SETTINGS.everywhere, requiredSignatures };
  node.config = { ...node.config, settings: { ...DEFAULT_SETTINGS, everywhere } };
  expect(diagnosticsPage(node).directories["site"]?.self_approving_names).toEqual(expected);
});
