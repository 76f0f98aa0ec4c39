/**
 * Authorises a user to see directories that only other servers are configured for.
 *
 * Only those servers know which keys may read their directories, so we query them: `/readable/?key=HEX&key=HEX` returns
 * the directories that a user with these SSH keys may read. If a server does not respond or is too old, its directories
 * stay hidden from our users.
 */
import { peersOf } from "../../../gossip/peer-table.ts";
import { type Address, keyOf } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { AuthProof } from "../../../boundary/security-mode.ts";
import type { PublicKey } from "../../../signatures/public-key.ts";
import { showsOtherServers } from "./page-filter.ts";
import { readableDirectories, hasFullAccess } from "./read-authorisation.ts";

const READABLE_PREFIX = "/readable/?key=";
/** Maximum number of servers queried for one page request from a user. */
const QUERIED_SERVERS_MAX = 16;

export type AuthorisationQuery = { readonly addresses: readonly Address[]; readonly target: string };

/**
 * Returns the query to send to other servers before this user's page request can be served, or null if none is needed.
 */
export function authorisationQueryFor(
  node: NodeState,
  proof: AuthProof,
  target: string,
): AuthorisationQuery | null {
  if (proof.by !== "user" || hasFullAccess(node, proof) || !showsOtherServers(target)) return null;
  const own = new Set(node.config.directories.map(({ key }) => key));
  const covered = new Set(own);
  const first: Address[] = [];
  const redundant: Address[] = [];
  // Choose which peers to query: prefer recently seen ones, and pick one peer for every directory before adding a
  // second for any.
  for (const { address, configs } of peersOf(node.gossip.view).toSorted(
    (a, b) => b.lastSeenAt - a.lastSeenAt,
  )) {
    const foreign = Array.from(configs, keyOf).filter((key) => !own.has(key));
    if (foreign.length > 0) (foreign.every((key) => covered.has(key)) ? redundant : first).push(address);
    for (const key of foreign) covered.add(key);
  }
  const addresses = [...first, ...redundant].slice(0, QUERIED_SERVERS_MAX);
  return addresses.length === 0 ? null : { addresses, target: READABLE_PREFIX + proof.keys.join("&key=") };
}

/** Serves the `/readable/` page. Returns null if `target` is any other page. */
export function readablePage(
  node: NodeState,
  target: string,
): { readonly directories: readonly string[] } | null {
  if (!target.startsWith(READABLE_PREFIX)) return null;
  const keys = target.slice(READABLE_PREFIX.length).split("&key=") as PublicKey[];
  return { directories: readableDirectories(node, { by: "user", keys }) };
}
