/**
 * The state of cluster authentication: which servers have authenticated with a cluster key, and which of their
 * datagrams have already arrived.
 *
 * A sealed datagram could be an old one that an attacker has recorded. We therefore first send a nonce to its source
 * address:
 *
 *   unknown process, or a known one at a new address -> challenged -> a sealed datagram echoes the nonce -> authenticated
 */
import type { KeyRing } from "../../../boundary/config.ts";
import type { Address, MonoMs, UnixMs } from "../../../core/model/ids.ts";
import {
  type KeyedMode,
  type KeyId,
  SEAL_BYTES,
  type Security,
  type SecurityMode,
} from "../../../boundary/security-mode.ts";
import { envelopeBytes, shortKeyIds } from "./auth-envelope.ts";

export type AuthState = {
  /** The users' public keys. The whole set is replaced when the operator changes them. */
  keys: KeyRing;
  /** The short IDs of this server's cluster keys, which every sealed datagram that it sends carries. */
  accepts: string;
  /** For each address, the replay window of the process that last responded to a challenge from there. */
  readonly replayWindows: Map<Address, ReplayWindow>;
  /** True if, in mixed mode, a server has authenticated from an address that is not in the peer list. */
  hasUnlistedSender: boolean;
  /** The outstanding challenges, keyed by the address to which they were sent, oldest first. */
  readonly challenges: Map<Address, AuthChallenge>;
  /** The servers that have authenticated with a cluster key, keyed by their listed address. */
  readonly authenticated: Map<Address, AuthenticatedPeer>;
  /** The servers whose datagrams we are rejecting, keyed by their listed address. */
  readonly rejected: Map<Address, RejectedPeer>;
  /** The security mode that each server has reported, keyed by its listed address. */
  readonly modes: Map<Address, PeerSecurityMode>;
  /** When each listed server was last queried for its security mode. */
  readonly modeQueriedAt: Map<Address, MonoMs>;
  /** The number of requests for a peer's security mode that are in flight. */
  modeQueriesInFlight: number;
  /** True if every name in the peer list has resolved to an address. */
  isPeerListResolved: boolean;
  unresolvedPeerNames: readonly string[];
  /** The number of responses that we may still send to unlisted addresses in this gossip round. */
  unlistedBudget: number;
  readonly refused: {
    plain: number;
    unproved: number;
    repeated: number;
    misdirected: number;
    unopened: number;
  };
};

/**
 * The replay window of one process. Sequence numbers up to `floor` are too old, and `counts` holds the received ones,
 * sorted.
 */
export type ReplayWindow = { readonly name: string; floor: number; readonly counts: number[] };

export type AuthChallenge = { readonly nonce: string; readonly since: MonoMs; sentAt: MonoMs };

export type AuthenticatedPeer = {
  /** The cluster key with which the peer sealed its last datagram. */
  uses: KeyId;
  /** The short IDs of the cluster keys that the peer accepts. */
  accepts: string;
  heardAt: MonoMs;
};

export type PeerSecurityMode = {
  /** The peer's security mode. Null if its datagrams do not carry the mode and its status page has not arrived yet. */
  mode: SecurityMode | null;
  /** True if the peer's datagrams carry its security mode. Older releases report the mode only on their status page. */
  isInDatagrams: boolean;
  seenAt: MonoMs;
  /** When the peer's security mode began to differ from ours, or null if it does not differ. */
  differsSince: UnixMs | null;
};

export type AuthOperation = { readonly kind: "mode"; readonly address: Address };

export type RejectedPeer = {
  readonly since: MonoMs;
  at: MonoMs;
  /**
   * Why the datagram was rejected: it was plaintext (`plain`), or sealed with a key that we do not have (`unopened`).
   */
  why: "plain" | "unopened";
};

/** Maximum number of responses to unlisted addresses per gossip round, because source addresses can be forged. */
export const UNLISTED_RESPONSES_MAX = 64;

export function createAuthState({ keys }: Security): AuthState {
  return {
    keys: { master: [], named: new Map(), ending: [] },
    accepts: shortKeyIds(keys),
    replayWindows: new Map(),
    hasUnlistedSender: false,
    challenges: new Map(),
    authenticated: new Map(),
    rejected: new Map(),
    modes: new Map(),
    modeQueriedAt: new Map(),
    modeQueriesInFlight: 0,
    isPeerListResolved: false,
    unresolvedPeerNames: [],
    unlistedBudget: UNLISTED_RESPONSES_MAX,
    refused: { plain: 0, unproved: 0, repeated: 0, misdirected: 0, unopened: 0 },
  };
}

/** Replaces the users' keys after the operator's key files have changed. */
export function setUserKeys(auth: AuthState, keys: KeyRing): void {
  auth.keys = keys;
}

export function setPeerListResolved(
  auth: AuthState,
  isResolved: boolean,
  unresolved: readonly string[],
): void {
  auth.isPeerListResolved = isResolved;
  auth.unresolvedPeerNames = unresolved;
}

/** Returns the mode to announce in sealed datagrams, or null in open mode. */
export function announcedMode({ mode }: Security): KeyedMode | null {
  return mode === "open" ? null : mode;
}

/**
 * Returns the number of bytes that encryption and the envelope add to a gossip packet. This is an upper bound in mixed
 * mode, where plaintext packets need fewer.
 */
export function sealOverheadBytes({ mode, keys }: Security): number {
  return mode === "open" ? 0 : SEAL_BYTES + envelopeBytes(shortKeyIds(keys));
}
