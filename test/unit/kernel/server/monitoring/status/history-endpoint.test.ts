/** Tests how the signed payload is reconstructed from a row of the version history page. */
import { expect, test } from "vitest";
import { signedBytes } from "../../../../../../kernel/server/monitoring/status/history-endpoint.ts";
import { uploadPayload } from "../../../../../../kernel/signatures/payload.ts";
import { imageOf, pathOf } from "../../../node-rig.ts";

const ROW = {
  image: imageOf(1),
  state: "kept",
  signatures: [{ timestamp: "2026-12-22T10:00:00.000Z", signature: "ssh-ed25519 AAAA" }],
} as const;

test("`signedBytes` reconstructs the signed upload payload from a row of the version history page", () => {
  const timestamp = Date.parse("2026-12-22T10:00:00.000Z");
  expect(signedBytes(pathOf("a"), ROW)).toEqual(uploadPayload(pathOf("a"), imageOf(1), timestamp));
});

test("`signedBytes` returns null for a version history row without a valid image ID or timestamp", () => {
  expect(signedBytes(pathOf("a"), { ...ROW, image: "no image" })).toBeNull();
  expect(signedBytes(pathOf("a"), { ...ROW, signatures: [] })).toBeNull();
});
