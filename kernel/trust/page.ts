/**
 * Builds the `security` section of the status page, which guides an operator through closing a cluster or rotating its
 * keys.
 */
import type { ListedAddress } from "../gossip/view.ts";
import type { Address } from "../ids.ts";
import type { NodeState } from "../node/state.ts";
import { isOwnPlace } from "../peers/silence.ts";
import type { KeyId, SecurityMode } from "../security.ts";
import { compareText, fromHex, toBase64 } from "../text.ts";
import { shortId } from "./envelope.ts";
import { namesOf } from "./names.ts";
import { hasGoneBack } from "./problems.ts";

export type SecurityPage = {
  readonly mode: SecurityMode;
  readonly follows: boolean;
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
  const { mode, keys, follows = false } = node.config.security;
  const datagrams_refused = { ...node.auth.refused };
  if (mode === "open") return { mode, follows, keys, servers: [], next_step: null, datagrams_refused };
  const servers = placesOf(node);
  return {
    mode,
    follows,
    keys,
    servers: servers.slice(0, SERVERS_MAX).map((place) => serverOf(node, place)),
    next_step: nextStep(node, servers),
    datagrams_refused,
  };
}

/** Returns the listed servers other than this one, sorted by address. */
function placesOf(node: NodeState): readonly ListedAddress[] {
  return [...node.gossip.view.listed.values()]
    .filter((place) => !place.isDelisted && !isOwnPlace(node, place))
    .toSorted((a, b) => compareText(a.address, b.address));
}

function serverOf({ auth: trust, config }: NodeState, { address, name }: ListedAddress): ServerKeys {
  const proved = trust.authenticated.get(address);
  const known = new Map(config.security.keys.map((key) => [shortId(key), key]));
  const ids = idsOf(proved?.accepts ?? "");
  return {
    addr: address,
    name,
    mode: trust.modes.get(address)?.mode ?? null,
    proved: proved !== undefined,
    uses: proved?.uses ?? null,
    accepts: ids.map((id) => known.get(id) ?? beginningOf(id)),
  };
}

/** Formats the short ID of a key that we do not have. Its four bytes determine five characters of the fingerprint. */
function beginningOf(id: string): string {
  return `SHA256:${toBase64(fromHex(id)).slice(0, 5)}...`;
}

function idsOf(accepts: string): readonly string[] {
  return Array.from({ length: accepts.length / ID_DIGITS }, (_, at) =>
    accepts.slice(at * ID_DIGITS, (at + 1) * ID_DIGITS),
  );
}

/**
 * Returns the operator's next step, or the servers that the current step is waiting for. Returns null if nothing
 * remains.
 */
function nextStep(node: NodeState, servers: readonly ListedAddress[]): string | null {
  const { auth: trust } = node;
  const { mode, keys } = node.config.security;
  const [first, second] = keys.map(shortId);
  const without = (has: (place: ListedAddress) => boolean): string | null =>
    namesOf(servers.filter((place) => !has(place)));
  const gone = without(({ address }) => !hasGoneBack(node, address));
  if (gone !== null && mode === "mixed")
    return `these servers have stopped using the cluster key and are ignored: ${gone}; give them cluster.key or, if you downgraded them, reload all other servers (SIGHUP)`;
  const foreign = without(({ address }) => trust.rejected.get(address)?.why !== "unopened");
  if (foreign !== null)
    return `these servers use a cluster key that this server does not have: ${foreign}; give all servers the same cluster.key`;
  const left = without(({ address }) => !hasRemovedKey(node, address));
  if (left !== null)
    return `these servers were last seen with a cluster key that this server has removed: ${left}; give them this server's cluster.key, or remove them from peers.txt`;
  const unproved = without(({ address }) => trust.authenticated.has(address));
  if (unproved !== null) return `wait until these servers have authenticated with a cluster key: ${unproved}`;
  if (second !== undefined) {
    for (const [at, key] of keys.entries()) {
      const lacking = without(({ address }) =>
        idsOf(trust.authenticated.get(address)?.accepts ?? "").includes(shortId(key)),
      );
      const which = ["the first key", "the second key"][at] ?? `the key ${key}`;
      if (lacking !== null) return `add ${which} to cluster.key on these servers: ${lacking}`;
    }
    const others = without(({ address }) => trust.authenticated.get(address)?.uses === keys[0]);
    if (others !== null) return `put the same key first in cluster.key on these servers: ${others}`;
    return "all servers have both keys and use the first one: if it is the old key, put the new one first everywhere; if it is the new key, remove the old one";
  }
  const more = without(({ address }) => trust.authenticated.get(address)?.accepts === first);
  if (more !== null)
    return `these servers accept additional keys: ${more}; give all servers the same cluster.key`;
  if (mode === "mixed") return "every listed server uses TLS: set mode: closed";
  const mixed = without(({ address }) => trust.modes.get(address)?.mode !== "mixed");
  return mixed === null
    ? null
    : `these servers still accept unencrypted traffic: ${mixed}; set mode: closed on them`;
}

function hasRemovedKey({ auth: trust, config }: NodeState, address: Address): boolean {
  const proved = trust.authenticated.get(address);
  return proved !== undefined && !config.security.keys.includes(proved.uses);
}
