/**
 * Hashes the effects of one step into a single number, so that a replay can check that it behaves like the recorded
 * run. The hash excludes file contents and public keys, which a recording does not contain.
 */
import type { Effect } from "../../boundary/effect.ts";

const FRAME_HEAD_BYTES = 16; // covers the message kind and ID, never a payload
const STRIDE_BYTES = 4; // samples every fourth byte, enough to notice a changed digest or number
const HASHED_TRACE_FIELDS: readonly string[] = ["path", "image", "code", "timestamp", "reason"];

/** Returns a 32-bit hash of the effects. */
export function hashEffects(effects: readonly Effect[]): number {
  let hash = effects.length;
  for (const effect of effects) hash = hashEffect(hash, effect);
  return hash >>> 0;
}

function hashEffect(seed: number, effect: Effect): number {
  const hash = hashText(seed, effect.kind);
  switch (effect.kind) {
    case "send_datagram":
      return hashBytes(hashText(hash, effect.to), effect.bytes, effect.bytes.length);
    case "send_frame":
      return hashBytes(mix(hash, effect.conn), effect.bytes, FRAME_HEAD_BYTES);
    case "disk":
      return hashFields(mix(hash, effect.op), effect.request);
    case "verify":
      return mix(mix(hash, effect.op), effect.checks.length);
    case "trace": {
      let all = hashText(hash, effect.mark);
      for (const name of HASHED_TRACE_FIELDS) all = hashValue(all, effect.fields[name]);
      return all;
    }
    case "report":
    case "sign":
      return hash; // only clients emit these
    default:
      return hashFields(hash, effect);
  }
}

function hashFields(seed: number, value: object): number {
  let hash = seed;
  for (const name in value) hash = hashValue(hash, (value as Readonly<Record<string, unknown>>)[name]);
  return hash;
}

function hashValue(hash: number, value: unknown): number {
  if (typeof value === "string") return hashText(hash, value);
  if (typeof value === "number") return mix(mix(hash, value | 0), Math.floor(value / 2 ** 32) | 0);
  if (typeof value === "boolean") return mix(hash, value ? 1 : 2);
  if (value instanceof Uint8Array) return mix(hash, value.length);
  // For an object such as an image location, hash only its path. The other fields are derived from it or are long.
  return typeof value === "object" && value !== null && "path" in value ? hashValue(hash, value.path) : hash;
}

function hashText(seed: number, text: string): number {
  let hash = mix(seed, text.length);
  for (let at = 0; at < text.length; at++) hash = Math.imul(hash ^ text.charCodeAt(at), 0x01000193);
  return hash;
}

function hashBytes(seed: number, bytes: Uint8Array, bytesMax: number): number {
  let hash = mix(seed, bytes.length);
  const end = Math.min(bytesMax, bytes.length);
  for (let at = 0; at < end; at += STRIDE_BYTES) hash = Math.imul(hash ^ (bytes[at] as number), 0x01000193);
  return hash;
}

function mix(hash: number, value: number): number {
  const next = Math.imul(hash ^ value, 0x85ebca6b);
  return next ^ (next >>> 13);
}
