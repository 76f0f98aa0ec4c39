/**
 * Hashes the effects of one step into a single number, so that a replay can check that it behaves like the recorded
 * run. The hash excludes file contents and public keys, which a recording does not contain.
 */
import type { Effect } from "../effect.ts";

const FRAME_HEAD_BYTES = 16; // covers the message kind and ID, never a payload
const STRIDE = 4; // samples every fourth byte, enough to notice a changed digest or number
const TOLD: readonly string[] = ["path", "image", "code", "timestamp", "reason"];

/** Returns a 32-bit hash of the effects. */
export function sumOfEffects(effects: readonly Effect[]): number {
  let sum = effects.length;
  for (const effect of effects) sum = sumOfEffect(sum, effect);
  return sum >>> 0;
}

function sumOfEffect(before: number, effect: Effect): number {
  const sum = ofText(before, effect.kind);
  switch (effect.kind) {
    case "send_datagram":
      return ofBytes(ofText(sum, effect.to), effect.bytes, effect.bytes.length);
    case "send_frame":
      return ofBytes(mixed(sum, effect.conn), effect.bytes, FRAME_HEAD_BYTES);
    case "disk":
      return ofMembers(mixed(sum, effect.op), effect.request);
    case "verify":
      return mixed(mixed(sum, effect.op), effect.checks.length);
    case "trace": {
      let all = ofText(sum, effect.mark);
      for (const name of TOLD) all = ofValue(all, effect.fields[name]);
      return all;
    }
    case "report":
    case "sign":
      return sum; // only clients emit these
    default:
      return ofMembers(sum, effect);
  }
}

function ofMembers(before: number, value: object): number {
  let sum = before;
  for (const name in value) sum = ofValue(sum, (value as Readonly<Record<string, unknown>>)[name]);
  return sum;
}

function ofValue(sum: number, value: unknown): number {
  if (typeof value === "string") return ofText(sum, value);
  if (typeof value === "number") return mixed(mixed(sum, value | 0), Math.floor(value / 2 ** 32) | 0);
  if (typeof value === "boolean") return mixed(sum, value ? 1 : 2);
  if (value instanceof Uint8Array) return mixed(sum, value.length);
  // For an object such as an image location, hash only its path. The other fields are derived from it or are long.
  return typeof value === "object" && value !== null && "path" in value ? ofValue(sum, value.path) : sum;
}

function ofText(before: number, text: string): number {
  let sum = mixed(before, text.length);
  for (let at = 0; at < text.length; at++) sum = Math.imul(sum ^ text.charCodeAt(at), 0x01000193);
  return sum;
}

function ofBytes(before: number, bytes: Uint8Array, most: number): number {
  let sum = mixed(before, bytes.length);
  const end = Math.min(most, bytes.length);
  for (let at = 0; at < end; at += STRIDE) sum = Math.imul(sum ^ (bytes[at] as number), 0x01000193);
  return sum;
}

function mixed(sum: number, value: number): number {
  const next = Math.imul(sum ^ value, 0x85ebca6b);
  return next ^ (next >>> 13);
}
