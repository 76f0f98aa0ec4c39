/**
 * Models the cluster keys that a client trusts, as `adapters/net/tls/client-dialler.ts` and `known-clusters.ts` keep them.
 *
 * A client trusts the first key that it sees, and refuses a server that presents an unknown one later. It learns further
 * keys from the lists that servers send. All servers count as one cluster, and each process starts with no keys.
 */
import type { KeyId } from "../../../kernel/boundary/security-mode.ts";

export type ClientTrust = {
  /** In the order in which the client has learnt them. It requests the first. */
  keys: readonly KeyId[];
  /** The keys that have authenticated a server to this process. */
  readonly presented: Set<KeyId>;
  /** The keys that a server has dropped in favour of a later one. The client does not learn them again. */
  readonly replaced: Set<KeyId>;
  /** The new keys in any list that the client has accepted from an unauthenticated connection. */
  readonly unauthenticated: KeyId[];
  /** Set when the faults end: the user of a client that has missed a rotation then adds the new key by hand. */
  isUserPresent: boolean;
};

/** The key that a closed server presents to a client, and the list in its `ciruela-clusters` header. */
export type ServerKeys = { readonly key: KeyId; readonly accepted: readonly KeyId[] };

export function createClientTrust(): ClientTrust {
  return { keys: [], presented: new Set(), replaced: new Set(), unauthenticated: [], isUserPresent: false };
}

export function acceptsServerKey({ keys, isUserPresent }: ClientTrust, key: KeyId): boolean {
  return keys.length === 0 || keys.includes(key) || isUserPresent;
}

/** Applies the response to a handshake whose key the client has accepted. */
export function learnFromHandshake(trust: ClientTrust, { key, accepted }: ServerKeys): void {
  if (!trust.keys.includes(key)) trust.keys = [...trust.keys, key];
  trust.replaced.delete(key);
  trust.presented.add(key);
  learnKeys(trust, accepted, true);
}

/** Applies a server's list. Like the real dialler, this relies on its caller to pass only authenticated lists. */
export function learnKeys(trust: ClientTrust, accepted: readonly KeyId[], isAuthenticated: boolean): void {
  const { keys, presented, replaced } = trust;
  const added = accepted.filter((key) => !keys.includes(key) && !replaced.has(key));
  if (!isAuthenticated) trust.unauthenticated.push(...added);
  if (!accepted.some((key) => keys.includes(key) && presented.has(key))) return;
  // A server that is missing a newer key has just not received it yet.
  const oldest = keys.findIndex((key) => accepted.includes(key));
  for (const key of keys.slice(0, oldest)) replaced.add(key);
  trust.keys = [...keys.slice(oldest), ...added];
}
