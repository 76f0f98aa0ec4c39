/**
 * Security modes, which determine whether servers talk in plaintext or authenticate with a cluster key. The keys
 * themselves stay in the adapters, and the kernel only sees their fingerprints.
 */
import type { Brand } from "../core/base/brand.ts";
import type { PublicKey } from "../signatures/public-key.ts";

/**
 * The security modes:
 *
 * - `open`: all traffic is in plaintext, as with ciruela 0.6.12.
 * - `mixed`: both kinds of traffic are accepted, for migration. Once a peer has authenticated, it must always do so.
 * - `closed`: all traffic must be authenticated.
 */
export const SECURITY_MODES = ["open", "mixed", "closed"] as const;
export type SecurityMode = (typeof SECURITY_MODES)[number];

/** The fingerprint of a cluster key as shown to operators: `SHA256:` followed by 43 Base64 characters. */
export type KeyId = Brand<string, "KeyId">;

export type Security = {
  readonly mode: SecurityMode;
  /** The accepted cluster keys. The first is used for sending. The list is only empty in `open` mode. */
  readonly keys: readonly KeyId[];
};

/** The modes that require a cluster key. */
export type KeyedMode = Exclude<SecurityMode, "open">;

export const OPEN_SECURITY: Security = { mode: "open", keys: [] };

/** Metadata of an encrypted (sealed) datagram: the key, the sender's incarnation and a sequence number. */
export type DatagramSeal = {
  readonly key: KeyId;
  /**
   * Identifies the sender's incarnation (one run of its process): a random salt of 32 hex digits that it chose at
   * start-up.
   */
  readonly run: string;
  /**
   * The datagram's sequence number. It starts at 1 in each run of the sender's process, and increases with each
   * datagram.
   */
  readonly count: number;
};

/** The identity that the remote side of a connection has proved within its TLS session. */
export type AuthProof =
  /** The remote side has this cluster key, so it is a server of the cluster. */
  | { readonly by: "cluster"; readonly key: KeyId }
  /** The remote side is a user who holds the private keys for these public keys. */
  | { readonly by: "user"; readonly keys: readonly PublicKey[] };

/** The error that a closed cluster returns when none of the client's keys may read the directory. */
export const MAY_NOT_READ = "may_not_read";

/** Encryption overhead per datagram: format byte, salt, sequence number and authentication tag. */
export const SEAL_BYTES = 1 + 16 + 6 + 16;
