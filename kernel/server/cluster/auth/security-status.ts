/**
 * Builds the `security` section of the status page, which guides an operator through closing a cluster or rotating its
 * keys.
 */
import type { PeerListEntry } from "../../../gossip/peer-table.ts";
import type { Address } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import { isOwnPeerEntry } from "../membership/roster.ts";
import type { KeyId, SecurityMode } from "../../../boundary/security-mode.ts";
import { fromHex, toBase64 } from "../../../core/base/text.ts";
import { shortKeyId } from "../../state/cluster/auth-envelope.ts";
import { formatServerList } from "../membership/format-server-list.ts";
import { hasRevertedToPlaintext } from "./key-problems.ts";

export type SecurityPage = {
  readonly mode: SecurityMode;
  readonly keys: readonly KeyId[];
  readonly servers: readonly ServerKeys[];
  readonly next_step: string | null;
  readonly datagrams_refused: Readonly<Record<string, number>>;
};

type ServerKeys = {
  readonly addr: string;
  readonly name: string;
  readonly mode: SecurityMode | null;
  readonly proved: boolean;
  readonly uses: KeyId | null;
  readonly accepts: readonly string[];
};

const SERVERS_MAX = 1_000; // the same limit as for silent peers
const ID_DIGITS = 8;

/** Returns the `security` field of the status page. */
export function securityPage(node: NodeState): SecurityPage {
  const { mode, keys } = node.config.security;
  const datagrams_refused = { ...node.auth.refused };
  if (mode === "open") return { mode, keys, servers: [], next_step: null, datagrams_refused };
  const servers = otherPeerEntries(node);
  return {
    mode,
    keys,
    servers: servers.slice(0, SERVERS_MAX).map((entry) => serverKeysOf(node, entry)),
    next_step: nextStep(node, servers),
    datagrams_refused,
  };
}

/** Returns the listed servers other than this one, sorted by address. */
function otherPeerEntries(node: NodeState): readonly PeerListEntry[] {
  return [...node.gossip.view.listed.values()].filter(
    (entry) => !entry.isDelisted && !isOwnPeerEntry(node, entry),
  );
}

function serverKeysOf({ auth, config }: NodeState, { address, name }: PeerListEntry): ServerKeys {
  const authenticated = auth.authenticated.get(address);
  const known = new Map(config.security.keys.map((key) => [shortKeyId(key), key]));
  const ids = splitKeyIds(authenticated?.accepts ?? "");
  return {
    addr: address,
    name,
    mode: auth.modes.get(address)?.mode ?? null,
    proved: authenticated !== undefined,
    uses: authenticated?.uses ?? null,
    accepts: ids.map((id) => known.get(id) ?? fingerprintPrefix(id)),
  };
}

/**
 * Formats the four-byte ID of an unknown cluster key as the first five characters of its fingerprint, such as
 * `SHA256:abcde...`.
 */
function fingerprintPrefix(id: string): string {
  return `SHA256:${toBase64(fromHex(id)).slice(0, 5)}...`;
}

function splitKeyIds(accepts: string): readonly string[] {
  return Array.from({ length: accepts.length / ID_DIGITS }, (_, at) =>
    accepts.slice(at * ID_DIGITS, (at + 1) * ID_DIGITS),
  );
}

/**
 * Returns the operator's next step, or the servers that the current step is waiting for. Returns null if nothing
 * remains.
 */
function nextStep(node: NodeState, servers: readonly PeerListEntry[]): string | null {
  const { auth } = node;
  const { mode, keys } = node.config.security;
  const [first, second] = keys.map(shortKeyId);
  const serversWithout = (has: (entry: PeerListEntry) => boolean): string | null =>
    formatServerList(servers.filter((entry) => !has(entry)));
  const downgraded = serversWithout(({ address }) => !hasRevertedToPlaintext(node, address));
  if (downgraded !== null && mode === "mixed")
    return `these servers have stopped using the cluster key and are ignored: ${downgraded}; give them cluster.key or, if you downgraded them, reload all other servers (SIGHUP)`;
  const foreign = serversWithout(({ address }) => auth.rejected.get(address)?.why !== "unopened");
  if (foreign !== null)
    return `these servers use a cluster key that this server does not have: ${foreign}; give all servers the same cluster.key`;
  const withRemovedKey = serversWithout(({ address }) => !hasRemovedKey(node, address));
  if (withRemovedKey !== null)
    return `these servers were last seen with a cluster key that this server has removed: ${withRemovedKey}; give them this server's cluster.key, or remove them from peers.txt`;
  const unauthenticated = serversWithout(({ address }) => auth.authenticated.has(address));
  if (unauthenticated !== null)
    return `wait until these servers have authenticated with a cluster key: ${unauthenticated}`;
  if (second !== undefined) {
    for (const [at, key] of keys.entries()) {
      const missingKey = serversWithout(({ address }) =>
        splitKeyIds(auth.authenticated.get(address)?.accepts ?? "").includes(shortKeyId(key)),
      );
      const which = ["the first key", "the second key"][at] ?? `the key ${key}`;
      if (missingKey !== null) return `add ${which} to cluster.key on these servers: ${missingKey}`;
    }
    const others = serversWithout(({ address }) => auth.authenticated.get(address)?.uses === keys[0]);
    if (others !== null) return `put the same key first in cluster.key on these servers: ${others}`;
    return "all servers have both keys and use the first one: if it is the old key, put the new one first everywhere; if it is the new key, remove the old one";
  }
  const withExtraKeys = serversWithout(({ address }) => auth.authenticated.get(address)?.accepts === first);
  if (withExtraKeys !== null)
    return `these servers accept additional keys: ${withExtraKeys}; give all servers the same cluster.key`;
  if (mode === "mixed") return "every listed server uses TLS: set mode: closed";
  const mixed = serversWithout(({ address }) => auth.modes.get(address)?.mode !== "mixed");
  return mixed === null
    ? null
    : `these servers still accept unencrypted traffic: ${mixed}; set mode: closed on them`;
}

function hasRemovedKey({ auth, config }: NodeState, address: Address): boolean {
  const authenticated = auth.authenticated.get(address);
  return authenticated !== undefined && !config.security.keys.includes(authenticated.uses);
}
