/**
 * Whether servers of a cluster speak in plain or prove that they belong to it. The keys themselves stay in the adapters; here
 * they have names.
 */
import type { Brand } from "./brand.ts";
import type { PublicKey } from "./signature/public-key.ts";

/**
 * `open`: all in plain, as 0.6.12 speaks. `mixed`: both, for the change-over; a peer that has proved a key is believed only with
 * proof from then on. `closed`: nothing without proof.
 */
export const SECURITY_MODES = ["open", "mixed", "closed"] as const;
export type SecurityMode = (typeof SECURITY_MODES)[number];

/** Fingerprint of a cluster key, as its operator sees it: `SHA256:` and 43 characters of Base64. */
export type KeyId = Brand<string, "KeyId">;

export type Security = {
  readonly mode: SecurityMode;
  /** All are accepted; the first one is used for sending. Empty only in mode `open`. */
  readonly keys: readonly KeyId[];
  /** Of a new server in mode `mixed`: its operator has named no mode, so it becomes closed if another server is. */
  readonly follows?: true;
};

/** The modes of a server that has a key. */
export type KeyedMode = Exclude<SecurityMode, "open">;

export const OPEN: Security = { mode: "open", keys: [] };

/** How a datagram was sealed: with which key, by which run of a program, and as which of its datagrams. */
export type Seal = {
  readonly key: KeyId;
  /** The salt that the sender has drawn at its start, 32 hex digits. */
  readonly run: string;
  /** From 1, greater with each datagram of a run. */
  readonly count: number;
};

/** What the other side of a connection has proved within its TLS session; absent where it has proved nothing. */
export type Proof =
  /** It has this key of the cluster: it is a server. */
  | { readonly by: "cluster"; readonly key: KeyId }
  /** Its user has the private parts of these keys. */
  | { readonly by: "user"; readonly keys: readonly PublicKey[] };

/** The text of an error to a client of a closed cluster: none of its keys may read the directory. */
export const MAY_NOT_READ = "may_not_read";

/** What sealing adds to a datagram: format, salt, count and tag. */
export const SEAL_BYTES = 1 + 16 + 6 + 16;
