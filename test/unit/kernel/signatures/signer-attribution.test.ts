/** Tests how a client attributes signatures to its trusted keys. */
import { expect, test } from "vitest";
import type { PublicKey } from "../../../../kernel/signatures/public-key.ts";
import { findSigners, signatureChecksFor } from "../../../../kernel/signatures/signers.ts";

const KEYS = ["01", "02", "03"].map((byte) => byte.repeat(32) as PublicKey);

test.each([0, 1, 2])("credits only key %i with its signature, and only up to its expiry", (at) => {
  const key = KEYS[at]!;
  const trusted = { keys: KEYS, ends: new Map([[key, 100]]) };
  // A fake signature is the first byte of its key.
  const checks = signatureChecksFor(trusted, new Uint8Array(), [Uint8Array.of(9), Uint8Array.of(at + 1)]);
  const holds = checks.map(({ signature, publicKey }) => signature[0] === publicKey[0]);
  expect(findSigners(trusted, 100, holds)).toEqual({ signers: [key], expired: [] });
  expect(findSigners(trusted, 101, holds)).toEqual({ signers: [], expired: [key] });
});
