/**
 * What is inside a sealed datagram between servers:
 *
 *   flags | number for the receiver | its own number back | receiver      | count of keys | their ids    | packet
 *         | 8 bytes, with flag 1    | 8 bytes, flag 2     | 4 bytes, 4    | 1 byte        | 4 bytes each | may be empty
 *
 * The receiver is the beginning of its machine id, where the sender knows it: so a packet counts at no other server.
 * The ids are the first bytes of the fingerprints of all keys that the sender accepts, in its order. So each server can tell when
 * a step of a rotation is complete.
 * The flags 8 and 16 tell the mode of the sender. Older releases set neither, and ignore both.
 */
import type { MachineId } from "../ids.ts";
import type { KeyedMode, KeyId } from "../security.ts";
import { fromBase64, fromHex, toHex } from "../text.ts";

const ASK = 1;
const ANSWER = 2;
const RECEIVER = 4;
const MODES = { mixed: 8, closed: 16 } as const satisfies Record<KeyedMode, number>;
const NUMBER_BYTES = 8;
const ID_BYTES = 4;
/** Of more keys only the first ones are told: a rotation has two. */
const KEYS_MAX = 8;

export type Envelope = {
  /** Sixteen hex digits. */
  readonly ask: string | null;
  readonly answer: string | null;
  /** Eight hex digits; null when the sender does not know which server is there. */
  readonly receiver: string | null;
  /** Of the sender; null when it does not tell it. */
  readonly mode: KeyedMode | null;
  /** Short ids in hex, one behind the other. */
  readonly accepts: string;
  readonly packet: Uint8Array;
};

const NO_PACKET = new Uint8Array();

/** Eight hex digits. */
export function shortId(key: KeyId): string {
  const bytes = fromBase64(`${key.slice(key.indexOf(":") + 1)}=`) ?? NO_PACKET;
  return toHex(bytes.subarray(0, ID_BYTES)).padEnd(2 * ID_BYTES, "0");
}

export function shortIds(keys: readonly KeyId[]): string {
  return keys.slice(0, KEYS_MAX).map(shortId).join("");
}

/** What an envelope adds to a packet. */
export function envelopeBytes(accepts: string): number {
  return 2 + ID_BYTES + accepts.length / 2;
}

export function receiverOf(machine: MachineId): string {
  return machine.slice(0, 2 * ID_BYTES);
}

export function wrap({
  ask = null,
  answer = null,
  receiver = null,
  mode = null,
  accepts,
  packet = NO_PACKET,
}: Partial<Envelope> & Pick<Envelope, "accepts">): Uint8Array<ArrayBuffer> {
  const flags =
    (ask === null ? 0 : ASK) | (answer === null ? 0 : ANSWER) | (receiver === null ? 0 : RECEIVER);
  const ids = fromHex(accepts);
  const head = Uint8Array.of(
    flags | (mode === null ? 0 : MODES[mode]),
    ...fromHex(ask ?? ""),
    ...fromHex(answer ?? ""),
    ...fromHex(receiver ?? ""),
    ids.length / ID_BYTES,
    ...ids,
  );
  const bytes = new Uint8Array(head.length + packet.length);
  bytes.set(head);
  bytes.set(packet, head.length);
  return bytes;
}

/** Null for bytes of another form. */
export function unwrap(bytes: Uint8Array): Envelope | null {
  const flags = bytes[0] ?? 0;
  let at = 1;
  const take = (count: number): Uint8Array => bytes.subarray(at, (at += count));
  const ask = (flags & ASK) === 0 ? null : toHex(take(NUMBER_BYTES));
  const answer = (flags & ANSWER) === 0 ? null : toHex(take(NUMBER_BYTES));
  const receiver = (flags & RECEIVER) === 0 ? null : toHex(take(ID_BYTES));
  const count = take(1)[0] ?? 0;
  if (count === 0 || count > KEYS_MAX) return null;
  const accepts = toHex(take(count * ID_BYTES));
  const mode = (flags & MODES.closed) !== 0 ? "closed" : (flags & MODES.mixed) !== 0 ? "mixed" : null;
  return at > bytes.length ? null : { ask, answer, receiver, mode, accepts, packet: bytes.subarray(at) };
}
