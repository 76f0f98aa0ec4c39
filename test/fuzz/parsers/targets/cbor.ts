/**
 * Fuzz target for the CBOR validator and codec. It checks round trips, and compares the results with an independent
 * decoder (cborg).
 */
import { decode as strictDecode } from "cborg";
import { type Cbor, decodeCbor, encodeCbor } from "../../../../kernel/core/wire/cbor/codec.ts";
import type { FuzzTarget } from "../engine.ts";
import {
  CBOR_CODES,
  hexBytes,
  assertInvariant,
  assertKnownCode,
  sizeBucket,
  sameBytes,
  readTestVectors,
} from "./assertions.ts";
import { mutateCbor } from "../mutators/cbor.ts";

const CODES = new Set(CBOR_CODES);

export const cbor: FuzzTarget = {
  name: "cbor",
  about: "decodeCbor: returns a value or an error code, agrees with cborg, and round-trips",
  files: [
    "kernel/core/wire/cbor/validator.ts",
    "kernel/core/wire/cbor/codec.ts",
    "kernel/core/wire/cbor/indefinite-strings.ts",
  ],
  msPerMiB: 50,
  seeds() {
    const { messages } = readTestVectors("wire.json") as { messages: readonly { hex: string }[] };
    const { packets } = readTestVectors("gossip.json") as { packets: readonly { hex: string }[] };
    return [...messages, ...packets].map(({ hex }) => hexBytes(hex));
  },
  mutate: mutateCbor(["path", "image", "signatures", "a"]),
  run(input) {
    const lenient = decodeCbor(input, "ignore");
    const decoded = decodeCbor(input, "refuse");
    if (!decoded.ok) {
      assertInvariant(
        decoded.code === "cbor_trailing" || !lenient.ok,
        "the strict and lenient modes differ only on trailing bytes",
      );
      return assertKnownCode(decoded.code, CODES) + (lenient.ok ? " lax" : "");
    }
    assertInvariant(lenient.ok, "the lenient mode accepts every input that the strict mode accepts");
    const value = toEncodable(decoded.value);
    if (value === undefined) return "a decoded value cannot be encoded";
    const encoded = encodeCbor(value);
    const again = decodeCbor(encoded, "refuse");
    assertInvariant(again.ok, "an encoded value can be decoded");
    assertInvariant(sameBytes(reencode(again.value), encoded), "encoding and decoding round-trip");
    if (!input.includes(0x5f) && !input.includes(0x7f)) {
      // The cborg decoder does not support indefinite-length strings.
      const reference: unknown = strictDecode(input, { useMaps: true, strict: false, allowBigInt: true });
      assertInvariant(sameBytes(reencode(reference), encoded), "cborg decodes the same value");
    }
    return `ok ${shapeOf(decoded.value)} ${sizeBucket(input.length)}`;
  },
};

function reencode(value: unknown): Uint8Array {
  const plain = toEncodable(value);
  return plain === undefined ? new Uint8Array() : encodeCbor(plain);
}

/**
 * Converts a decoded value to the encoder's input type, turning bigints into numbers. Returns undefined for values that
 * the encoder never writes: unsafe integers, and map keys that are neither text nor bytes.
 */
function toEncodable(value: unknown): Cbor | undefined {
  if (typeof value === "bigint") return value <= Number.MAX_SAFE_INTEGER ? Number(value) : undefined;
  if (typeof value === "number") return Number.isSafeInteger(value) ? value : undefined;
  if (Array.isArray(value)) {
    const items = value.map(toEncodable);
    return items.every((item) => item !== undefined) ? items : undefined;
  }
  if (!(value instanceof Map)) return value as Cbor;
  const map = new Map<string | Uint8Array, Cbor>();
  for (const [key, each] of value) {
    const [name, inner] = [toEncodable(key), toEncodable(each)];
    if ((typeof name !== "string" && !(name instanceof Uint8Array)) || inner === undefined) return undefined;
    map.set(name, inner);
  }
  return map;
}

function shapeOf(value: unknown): string {
  if (Array.isArray(value)) return `array ${sizeBucket(value.length)}`;
  return value instanceof Map ? `map ${sizeBucket(value.size)}` : typeof value;
}
