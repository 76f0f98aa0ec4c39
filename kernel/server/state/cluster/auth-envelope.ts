/**
 * The envelope inside a sealed (encrypted and authenticated) datagram between servers:
 *
 *   flags | challenge       | response        | receiver        | key count | key IDs      | packet
 *         | 8 bytes, flag 1 | 8 bytes, flag 2 | 4 bytes, flag 4 | 1 byte    | 4 bytes each | may be empty
 *
 * - The challenge is a nonce for the receiver to echo, and the response echoes the receiver's own nonce.
 * - The receiver is the start of its machine ID, if the sender knows that, so that no other server accepts the packet.
 * - The key IDs are fingerprint prefixes of all keys that the sender accepts, in its order. They let each server see
 *   when a step of a key rotation is complete.
 * - Flags 8 and 16 give the sender's security mode. Older releases neither set nor read them.
 */
import type { MachineId } from "../../../core/model/ids.ts";
import type { KeyedMode, KeyId } from "../../../boundary/security-mode.ts";
import { fromBase64, fromHex, toHex } from "../../../core/base/text.ts";

const FLAG_CHALLENGE = 1;
const FLAG_RESPONSE = 2;
const FLAG_RECEIVER = 4;
const MODE_FLAGS = { mixed: 8, closed: 16 } as const satisfies Record<KeyedMode, number>;
const NONCE_BYTES = 8;
const ID_BYTES = 4;
/** Maximum number of key IDs in an envelope. Further keys are omitted; a rotation needs only two. */
const KEYS_MAX = 8;

export type AuthEnvelope = {
  /**
   * `ask` is the sender's challenge nonce, and `answer` echoes the nonce of a challenge that it received. Each is
   * sixteen hex digits, or null if absent.
   */
  readonly ask: string | null;
  readonly answer: string | null;
  /** The first eight hex digits of the receiver's machine ID, or null if the sender does not know it. */
  readonly receiver: string | null;
  /** The sender's security mode, or null if it does not report one. */
  readonly mode: KeyedMode | null;
  /** The short IDs of the keys that the sender accepts, concatenated in hex. */
  readonly accepts: string;
  readonly packet: Uint8Array;
};

const NO_PACKET = new Uint8Array();

/** Returns the short ID of a key: the first four bytes of its fingerprint, as eight hex digits. */
export function shortKeyId(key: KeyId): string {
  const bytes = fromBase64(`${key.slice(key.indexOf(":") + 1)}=`) ?? NO_PACKET;
  return toHex(bytes.subarray(0, ID_BYTES)).padEnd(2 * ID_BYTES, "0");
}

export function shortKeyIds(keys: readonly KeyId[]): string {
  return keys.slice(0, KEYS_MAX).map(shortKeyId).join("");
}

/** Returns the number of bytes that an envelope adds to a packet. */
export function envelopeBytes(accepts: string): number {
  return 2 + ID_BYTES + accepts.length / 2;
}

export function receiverIdOf(machine: MachineId): string {
  return machine.slice(0, 2 * ID_BYTES);
}

export function encodeEnvelope({
  ask: challenge = null,
  answer: response = null,
  receiver = null,
  mode = null,
  accepts,
  packet = NO_PACKET,
}: Partial<AuthEnvelope> & Pick<AuthEnvelope, "accepts">): Uint8Array<ArrayBuffer> {
  const flags =
    (challenge === null ? 0 : FLAG_CHALLENGE) |
    (response === null ? 0 : FLAG_RESPONSE) |
    (receiver === null ? 0 : FLAG_RECEIVER);
  const ids = fromHex(accepts);
  const head = Uint8Array.of(
    flags | (mode === null ? 0 : MODE_FLAGS[mode]),
    ...fromHex(challenge ?? ""),
    ...fromHex(response ?? ""),
    ...fromHex(receiver ?? ""),
    ids.length / ID_BYTES,
    ...ids,
  );
  const bytes = new Uint8Array(head.length + packet.length);
  bytes.set(head);
  bytes.set(packet, head.length);
  return bytes;
}

/** Parses an envelope. Returns null if it is malformed. */
export function decodeEnvelope(bytes: Uint8Array): AuthEnvelope | null {
  const flags = bytes[0] ?? 0;
  let at = 1;
  const take = (count: number): Uint8Array => bytes.subarray(at, (at += count));
  const challenge = (flags & FLAG_CHALLENGE) === 0 ? null : toHex(take(NONCE_BYTES));
  const response = (flags & FLAG_RESPONSE) === 0 ? null : toHex(take(NONCE_BYTES));
  const receiver = (flags & FLAG_RECEIVER) === 0 ? null : toHex(take(ID_BYTES));
  const count = take(1)[0] ?? 0;
  if (count === 0 || count > KEYS_MAX) return null;
  const accepts = toHex(take(count * ID_BYTES));
  const mode =
    (flags & MODE_FLAGS.closed) !== 0 ? "closed" : (flags & MODE_FLAGS.mixed) !== 0 ? "mixed" : null;
  return at > bytes.length
    ? null
    : { ask: challenge, answer: response, receiver, mode, accepts, packet: bytes.subarray(at) };
}
