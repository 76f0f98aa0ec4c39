/**
 * Bad upload signatures (cases BC16 and BC17 of `case-catalog.ts`): signatures over other data, a valid signature among
 * invalid ones, and signatures that only a lax Ed25519 verifier accepts.
 */
import { readFileSync } from "node:fs";
import { Point } from "@noble/ed25519";
import { expect, test } from "vitest";
import { type PublicKey, parsePublicKey } from "../../../kernel/signatures/public-key.ts";
import type { ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import { createVerifier } from "../../../adapters/crypto/primitives/signature-verifier.ts";
import { uploadPayload } from "../../../kernel/signatures/payload.ts";
import { startsWithSmallOrderPoint } from "../../../kernel/signatures/small-order.ts";
import { publicKeyOf, signWithSeed, verifySignature } from "../../../kernel/signatures/verify.ts";
import { toHex } from "../../../kernel/core/base/text.ts";
import { createRig, imageOf, pathOf, sentFrames, START_WALL_MS } from "../../unit/kernel/node-rig.ts";

const { keys } = JSON.parse(readFileSync("test/support/vectors/signature.json", "utf8")) as {
  readonly keys: readonly { readonly seed: string }[];
};
const SEED = Uint8Array.from(Buffer.from(keys[0]?.seed ?? "", "hex"));
const [PATH, IMAGE] = [pathOf("x"), imageOf(1)];
const sign = (path: VPath, image: ImageId, timestamp: number) =>
  signWithSeed(SEED, uploadPayload(path, image, timestamp));
const VALID_SIGNATURE = sign(PATH, IMAGE, START_WALL_MS);

/**
 * Submits an upload with real signature verification. Returns the rejection reason, or the signatures written to the
 * upload record.
 */
function submitUpload(signatures: readonly Uint8Array[]): {
  readonly reason: unknown;
  readonly stored: unknown;
} {
  const rig = createRig();
  rig.start();
  const key = publicKeyOf(SEED) as PublicKey;
  rig.feed({ kind: "keys_changed", keys: { master: [key], named: new Map(), ending: [] } });
  rig.open(2);
  const requestEffects = rig.request(2, 1, {
    type: "AppendDir",
    path: PATH,
    image: IMAGE,
    timestamp: START_WALL_MS,
    signatures,
  });
  const effects = [...requestEffects];
  for (const effect of requestEffects) {
    if (effect.kind !== "verify") continue;
    const holds = effect.checks.map(({ publicKey, payload, signature }) =>
      verifySignature(toHex(publicKey) as PublicKey, payload, signature),
    );
    effects.push(...rig.feed({ kind: "verified", op: effect.op, holds }));
  }
  const recordWrite = rig.pending.find(({ request }) => request.kind === "put_promise")?.request;
  if (recordWrite?.kind !== "put_promise") {
    const [message] = sentFrames(effects);
    const response = message?.kind === "response" ? message.response : null;
    return { reason: response !== null && "reason" in response ? response.reason : response, stored: null };
  }
  return { reason: null, stored: recordWrite.state.signatures.map(({ bytes }) => toHex(bytes)) };
}

test.each([
  ["for another path", sign(pathOf("y"), IMAGE, START_WALL_MS)],
  ["for another image", sign(PATH, imageOf(2), START_WALL_MS)],
  ["for another timestamp", sign(PATH, IMAGE, START_WALL_MS - 1)],
  ["of zeros", new Uint8Array(64)],
])(
  "BC16 an upload with a signature %s is rejected with signature_mismatch and leaves no upload record",
  (_, signature) => {
    expect(submitUpload([signature])).toEqual({ reason: "signature_mismatch", stored: null });
  },
);

test("BC16 the server accepts an upload and stores its one valid signature even when 15 invalid ones sort before it", () => {
  const garbage = Array.from({ length: 15 }, (_, at) => new Uint8Array(64).fill(at));
  expect(submitUpload([...garbage, VALID_SIGNATURE])).toEqual({
    reason: null,
    stored: [toHex(VALID_SIGNATURE)],
  });
});

/** The order L of the Ed25519 group. RFC 8032, section 5.1.7, requires S < L and canonical encodings of R and A. */
const GROUP_ORDER = 2n ** 252n + 27742317777372353535851937790883648493n;
test.each([
  ["S + L", (bytes: Uint8Array) => addToS(bytes, GROUP_ORDER)],
  ["S + 8 L", (bytes: Uint8Array) => addToS(bytes, 8n * GROUP_ORDER)],
  [
    "the sign of R's x coordinate flipped",
    (bytes: Uint8Array) => bytes.map((byte, at) => (at === 31 ? byte ^ 0x80 : byte)),
  ],
  [
    "R of small order",
    (bytes: Uint8Array) => Uint8Array.from([1, ...new Uint8Array(31), ...bytes.subarray(32)]),
  ],
  [
    "a non-canonical R",
    (bytes: Uint8Array) => Uint8Array.from([...new Uint8Array(32).fill(0xff), ...bytes.subarray(32)]),
  ],
])("BC17 an upload is rejected with signature_mismatch when its signature has %s", (_, change) => {
  expect(submitUpload([change(VALID_SIGNATURE)])).toEqual({ reason: "signature_mismatch", stored: null });
  expect(submitUpload([VALID_SIGNATURE]).reason).toBeNull();
});

type EdgeCase = {
  readonly note: string;
  readonly public: string;
  readonly message: string;
  readonly signature: string;
  readonly holds: boolean;
  readonly weakKey: boolean;
};
const edges = JSON.parse(readFileSync("test/support/vectors/ed25519-edges.json", "utf8")) as {
  readonly cases: readonly EdgeCase[];
};
const bytesOf = (hex: string) => Uint8Array.from(Buffer.from(hex, "hex"));

test.each(edges.cases)(
  "BC17 the signature verifier returns the recorded verdict for an Ed25519 edge case on which implementations disagree: $note",
  async (edge) => {
    const [publicKey, payload, signature] = [edge.public, edge.message, edge.signature].map(bytesOf);
    if (publicKey === undefined || payload === undefined || signature === undefined) throw new Error("three");
    const verifier = createVerifier();
    const results = await new Promise((done) => verifier.verify([{ publicKey, payload, signature }], done));
    expect(results).toEqual([edge.holds]);
    // Anyone can forge a signature for a weak key, so the key parser must reject it.
    expect(parsePublicKey(publicKey)).toMatchObject(
      edge.weakKey ? { ok: false, code: "weak_key" } : { ok: true },
    );
  },
);

test("recognises every encoding of the eight points of small order, and no point of mixed order", () => {
  const generator = Point.fromHex(edges.cases[0]?.public ?? "");
  const points = Array.from({ length: 8 }, (_, at) => generator.multiply(BigInt(at + 1)));
  expect(new Set(points.map((point) => point.toHex())).size).toBe(8);
  const nonCanonical = ["ed", "ee"].map((first) => bytesOf(first + "ff".repeat(31)));
  for (const bytes of [...points.map((point) => point.toBytes()), ...nonCanonical]) {
    const point = Point.fromBytes(bytes, true);
    expect([point.isSmallOrder(), startsWithSmallOrderPoint(bytes)]).toEqual([true, true]);
    expect(startsWithSmallOrderPoint(point.add(Point.BASE).toBytes())).toBe(false);
  }
});

type WycheproofVectors = {
  readonly publicKey: string;
  readonly valid: readonly { readonly message: string; readonly signature: string }[];
  readonly special: { readonly message: string; readonly signatures: readonly string[] };
};
const wycheproof = JSON.parse(
  readFileSync("test/support/vectors/ed25519-wycheproof.json", "utf8"),
) as WycheproofVectors;

test("BC17 both Ed25519 verifiers accept the valid Wycheproof signatures and reject the 20 made of special values", async () => {
  const { valid, special } = wycheproof;
  const cases = [
    ...valid.map((each) => ({ ...each, holds: true })),
    ...special.signatures.map((signature) => ({ message: special.message, signature, holds: false })),
  ];
  const expected = cases.map(({ holds }) => holds);
  const checks = cases.map(({ message, signature }) => ({
    publicKey: bytesOf(wycheproof.publicKey),
    payload: bytesOf(message),
    signature: bytesOf(signature),
  }));
  const verifier = createVerifier();
  expect(await new Promise((done) => verifier.verify(checks, done))).toEqual(expected);
  const directResults = checks.map(({ payload, signature }) =>
    verifySignature(wycheproof.publicKey as PublicKey, payload, signature),
  );
  expect(directResults).toEqual(expected);
  expect([expected.length, new Set(special.signatures).size]).toEqual([29, 20]);
});

function addToS(bytes: Uint8Array, addend: bigint): Uint8Array {
  let s = addend;
  for (let at = 63; at >= 32; at--) s += BigInt(bytes[at] ?? 0) << BigInt(8 * (at - 32));
  return bytes.map((byte, at) => (at < 32 ? byte : Number((s >> BigInt(8 * (at - 32))) & 0xffn)));
}
