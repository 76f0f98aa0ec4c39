/**
 * Models cluster keys without real cryptography.
 *
 * An encrypted ("sealed") datagram carries the ID of its key, the sender's incarnation and a counter, and is delivered
 * only to endpoints that have the key. A connection authenticates with a key that both sides have.
 */
import type { Address } from "../../../kernel/core/model/ids.ts";
import type {
  KeyId,
  AuthProof,
  DatagramSeal,
  Security,
  SecurityMode,
} from "../../../kernel/boundary/security-mode.ts";
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";
import { acceptsServerKey, type ClientTrust, type ServerKeys } from "./client-trust.ts";

/** The credentials with which a process authenticates. */
export type ProcessCredentials = {
  security: Security;
  /** The public keys of the user. Only clients have any. */
  user: readonly PublicKey[];
  /** The cluster keys that a client trusts. */
  trust: ClientTrust;
  /** A unique ID of this incarnation of the process. */
  run: string;
  /** Number of datagrams that the process has encrypted. */
  count: number;
};

/** The encryption envelope of a datagram in flight. `isWhole` is false if the datagram was corrupted. */
export type SealedEnvelope = { readonly seal: DatagramSeal; readonly isWhole: boolean };

/** The true sender, destination and send time (in virtual microseconds) of an encrypted datagram. */
export type SealOrigin = {
  readonly host: string;
  readonly address: Address;
  readonly to: Address;
  readonly at: number;
  /** The sender's security mode when it sent the datagram. */
  readonly mode: SecurityMode;
};

const origins = new WeakMap<DatagramSeal, SealOrigin>();

/** Returns the true origin of an encrypted datagram, or undefined if no simulated process created it. */
export function originOfSeal(seal: DatagramSeal): SealOrigin | undefined {
  return origins.get(seal);
}

export function fakeKeyId(name: string): KeyId {
  return `SHA256:${name.padEnd(43, "A")}` as KeyId;
}

export function sealDatagram(
  secrets: ProcessCredentials,
  origin: Omit<SealOrigin, "mode">,
): SealedEnvelope | undefined {
  const [key] = secrets.security.keys;
  if (key === undefined || secrets.security.mode === "open") return undefined;
  secrets.count += 1;
  const seal: DatagramSeal = { key, run: secrets.run, count: secrets.count };
  origins.set(seal, { ...origin, mode: secrets.security.mode });
  return { seal, isWhole: true };
}

export function canDecrypt({ security }: ProcessCredentials, { seal, isWhole }: SealedEnvelope): boolean {
  return isWhole && security.mode !== "open" && security.keys.includes(seal.key);
}

export type HandshakeProofs = {
  readonly ofDialler?: AuthProof;
  readonly ofAcceptor?: AuthProof;
  /** The server's keys, which the client receives with the response. */
  readonly serverKeys?: ServerKeys;
};

/**
 * Simulates a handshake. Returns the identity that each side proves, or null if the connection is refused.
 *
 * A server in closed mode refuses plaintext. A dialler with a key then retries with TLS.
 */
export function simulateHandshake(
  dialler: ProcessCredentials,
  acceptor: ProcessCredentials,
  requestsTls: boolean,
  isClient: boolean,
): HandshakeProofs | null {
  const { mode, keys } = acceptor.security;
  if (isClient) return mode === "closed" ? simulateClientHandshake(dialler, keys) : {};
  const tls = requestsTls || dialler.security.mode === "closed";
  if (!tls && mode !== "closed") return {};
  const key = presentedKey(keys, dialler.security.keys[0]);
  if (key === undefined || mode === "open" || !dialler.security.keys.includes(key)) return null;
  return { ofDialler: { by: "cluster", key }, ofAcceptor: { by: "cluster", key } };
}

function simulateClientHandshake(
  { user, trust }: ProcessCredentials,
  accepted: readonly KeyId[],
): HandshakeProofs | null {
  const key = presentedKey(accepted, trust.keys[0]);
  if (key === undefined || !acceptsServerKey(trust, key)) return null;
  return {
    ofDialler: { by: "user", keys: user },
    ofAcceptor: { by: "cluster", key },
    serverKeys: { key, accepted },
  };
}

/** A server uses the cluster key that the connecting side requested if it has that key, and otherwise its own first key. */
function presentedKey(keys: readonly KeyId[], requested: KeyId | undefined): KeyId | undefined {
  return requested !== undefined && keys.includes(requested) ? requested : keys[0];
}
