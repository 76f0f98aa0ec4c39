/** Checks each of our CBOR, Ed25519 and BLAKE2b implementations against the test vectors of its RFC. */
import { blake2b } from "@noble/hashes/blake2.js";
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { describe, expect, test } from "vitest";
import { createDigester } from "../../../../adapters/crypto/primitives/digester.ts";
import { createVerifier } from "../../../../adapters/crypto/primitives/signature-verifier.ts";
import { parsePublicKey } from "../../../../kernel/signatures/public-key.ts";
import { publicKeyOf, signWithSeed, verifySignature } from "../../../../kernel/signatures/verify.ts";
import { type Cbor, decodeCbor, encodeCbor } from "../../../../kernel/core/wire/cbor/codec.ts";

const bytes = (hex: string) => Uint8Array.from(Buffer.from(hex, "hex"));
const hexOf = (data: Uint8Array) => Buffer.from(data).toString("hex");
const read = (file: string): unknown => JSON.parse(readFileSync(`test/support/vectors/${file}`, "utf8"));

const cbor = read("rfc8949.json") as {
  readonly appendixA: readonly (
    | { readonly hex: string; readonly meaning: unknown; readonly rewritten?: true }
    | { readonly hex: string; readonly refused: string; readonly why: string }
  )[];
  readonly appendixF: readonly { readonly kind: string; readonly hex: readonly string[] }[];
};

/**
 * Converts a vector's JSON notation to the value that the decoder returns. If `wide` is set, 8-byte integers become
 * bigints.
 */
function valueOf(meaning: unknown, wide: boolean): unknown {
  if (typeof meaning === "number") return wide && meaning > 0xffff_ffff ? BigInt(meaning) : meaning;
  if (Array.isArray(meaning)) return meaning.map((each) => valueOf(each, wide));
  if (typeof meaning !== "object" || meaning === null) return meaning;
  const { $bytes, $map, $bigint } = meaning as {
    $bytes?: string;
    $map?: readonly (readonly [unknown, unknown])[];
    $bigint?: string;
  };
  if ($bytes !== undefined) return bytes($bytes);
  if ($bigint !== undefined) return BigInt($bigint);
  return new Map(($map ?? []).map(([key, each]) => [valueOf(key, wide), valueOf(each, wide)]));
}

describe("CBOR examples from RFC 8949, appendix A", () => {
  test.each(cbor.appendixA)(
    "the decoder returns the RFC's value for $hex, or rejects it if its type is unsupported",
    (entry) => {
      const decoded = decodeCbor(bytes(entry.hex), "refuse");
      if ("refused" in entry) {
        expect(decoded).toMatchObject({ ok: false, code: entry.refused });
        return;
      }
      if (!decoded.ok) throw new Error(decoded.code);
      expect(copyViews(decoded.value)).toEqual(valueOf(entry.meaning, true));
      // We never encode indefinite lengths or integers this large.
      if (entry.rewritten === true || entry.hex === "1bffffffffffffffff") return;
      expect(hexOf(encodeCbor(valueOf(entry.meaning, false) as Cbor))).toBe(entry.hex);
    },
  );

  test("rejects only the value types that the protocol does not use", () => {
    const kinds = new Set(cbor.appendixA.map((entry) => ("why" in entry ? entry.why : "read")));
    expect([...kinds].toSorted((a, b) => (a < b ? -1 : 1))).toEqual([
      "a big number",
      "a float",
      "a negative number",
      "a simple value",
      "a tag",
      "read",
      "undefined",
    ]);
    expect(cbor.appendixA.length).toBe(82);
  });
});

/** Copies buffer views recursively, so that values compare by their bytes alone. */
function copyViews(value: unknown): unknown {
  if (value instanceof Uint8Array) return Uint8Array.from(value);
  if (Array.isArray(value)) return value.map(copyViews);
  return value instanceof Map
    ? new Map([...value].map(([key, each]) => [copyViews(key), copyViews(each)]))
    : value;
}

describe("malformed CBOR from RFC 8949, appendix F", () => {
  test.each(cbor.appendixF)("rejects $kind", ({ hex }) => {
    for (const each of hex) expect([each, decodeCbor(bytes(each), "refuse").ok]).toEqual([each, false]);
  });
});

const ed25519 = read("rfc8032.json") as {
  readonly cases: readonly Readonly<Record<"name" | "seed" | "public" | "message" | "signature", string>>[];
};

describe("Ed25519 vectors from RFC 8032, section 7.1", () => {
  test.each(ed25519.cases)("signs and verifies $name", async (vector) => {
    const [seed, message, signature] = [bytes(vector.seed), bytes(vector.message), bytes(vector.signature)];
    const key = parsePublicKey(bytes(vector.public));
    if (!key.ok) throw new Error(key.code);
    expect(publicKeyOf(seed)).toBe(vector.public);
    expect(hexOf(signWithSeed(seed, message))).toBe(vector.signature);
    const other = Uint8Array.from([...message, 0]);
    expect(verifySignature(key.value, message, signature)).toBe(true);
    expect(verifySignature(key.value, other, signature)).toBe(false);
    const publicKey = bytes(vector.public);
    const checks = [message, other].map((payload) => ({ payload, signature, publicKey }));
    const holds = await new Promise((done) => createVerifier().verify(checks, done));
    expect(holds).toEqual([true, false]);
  });
});

const blake = read("rfc7693.json") as {
  readonly abc: { readonly input: string; readonly digestBytes: number; readonly digest: string };
  readonly selfTest: {
    readonly digestLengths: readonly number[];
    readonly inputLengths: readonly number[];
    readonly digest: string;
  };
};

/** Generates test input as specified in RFC 7693, appendix E. */
function sequence(length: number, seed: number): Uint8Array {
  const out = new Uint8Array(length);
  let a = Math.imul(0xdead4bad, seed);
  let b = 1;
  for (let at = 0; at < length; at++) {
    const t = (a + b) | 0;
    a = b;
    b = t;
    out[at] = t >>> 24;
  }
  return out;
}

describe("BLAKE2b vectors from RFC 7693", () => {
  test('computes the BLAKE2b-512 digest of "abc" from appendix A', () => {
    const { input, digest, digestBytes } = blake.abc;
    expect(hexOf(blake2b(bytes(input), { dkLen: digestBytes }))).toBe(digest);
    expect(createHash("blake2b512").update(bytes(input)).digest("hex")).toBe(digest);
  });

  test("passes the self-test of appendix E with each BLAKE2b-256 implementation", async () => {
    const { digestLengths, inputLengths, digest } = blake.selfTest;
    const all: Uint8Array[] = [];
    for (const dkLen of digestLengths) {
      for (const length of inputLengths) {
        const input = sequence(length, length);
        all.push(blake2b(input, { dkLen }), blake2b(input, { dkLen, key: sequence(dkLen, dkLen) }));
      }
    }
    const whole = Buffer.concat(all);
    expect(hexOf(blake2b(whole, { dkLen: 32 }))).toBe(digest);
    const digester = await createDigester();
    expect(await new Promise((done) => digester.digest(whole, done))).toBe(digest);
  });
});
