/** Tests which signatures the client accepts without verifying them. */
import { generateKeyPairSync, sign } from "node:crypto";
import { expect, test } from "vitest";
import { withOwnSignatures } from "../../../../../adapters/client/trust/own-signatures.ts";
import { createVerifier } from "../../../../../adapters/crypto/primitives/signature-verifier.ts";
import type { SignatureCheck } from "../../../../../kernel/signatures/payload.ts";
import { parsePublicKey } from "../../../../../kernel/signatures/public-key.ts";

function signWithNewKey(text: string): SignatureCheck {
  const { publicKey, privateKey } = generateKeyPairSync("ed25519");
  const payload = Buffer.from(text);
  const bytes = Buffer.from(publicKey.export({ format: "jwk" }).x ?? "", "base64url");
  return { payload, publicKey: bytes, signature: sign(null, payload, privateKey) };
}

test("skips the verification of an own signature, but not with another key, payload or signature", async () => {
  const [own, other] = [signWithNewKey("own"), signWithNewKey("other")];
  const [real, verified] = [createVerifier(), [] as SignatureCheck[]];
  const verifier = withOwnSignatures({
    verify: (checks, done) => (verified.push(...checks), real.verify(checks, done)),
  });
  const verify = (...checks: SignatureCheck[]) => new Promise((done) => verifier.verify(checks, done));
  const key = parsePublicKey(own.publicKey);
  if (!key.ok) throw new Error(key.code);
  verifier.recordOwn(own.payload, [{ publicKey: key.value, signature: own.signature }]);

  expect(await verify(own)).toEqual([true]);
  const forged = (["publicKey", "payload", "signature"] as const).map((field) => ({
    ...own,
    [field]: other[field],
  }));
  expect(await verify(own, ...forged, own, other)).toEqual([true, false, false, false, true, true]);
  expect(verified).toEqual([...forged, other]);
});
