/** Tests that the signed payload of an upload is byte-for-byte the same as in 0.6.12. */
import { createPrivateKey, sign } from "node:crypto";
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { parseImageId, parseVPath } from "../../../../kernel/core/model/ids.ts";
import { uploadPayload } from "../../../../kernel/signatures/payload.ts";

type SignatureVector = {
  path: string;
  image: string;
  timestamp_ms: number;
  signed_bytes: string;
  signature_test1: string;
};
const vectors: { keys: { seed: string }[]; cases: SignatureVector[] } = JSON.parse(
  readFileSync("test/support/vectors/signature.json", "utf8"),
);
const PKCS8_ED25519 = "302e020100300506032b657004220420"; // The DER prefix of the seed (RFC 8410).

test.each(vectors.cases)("signs an upload of $path at $timestamp_ms exactly as 0.6.12 does", (vector) => {
  const path = parseVPath(vector.path);
  const image = parseImageId(vector.image);
  if (path === null || image === null) throw new Error("the vector must have a valid path and image ID");
  const payload = uploadPayload(path, image, vector.timestamp_ms);
  expect(Buffer.from(payload).toString("hex")).toBe(vector.signed_bytes);
  const der = Buffer.from(PKCS8_ED25519 + (vectors.keys[0]?.seed ?? ""), "hex");
  const key = createPrivateKey({ key: der, format: "der", type: "pkcs8" });
  expect(sign(null, payload, key).toString("hex")).toBe(vector.signature_test1);
});
