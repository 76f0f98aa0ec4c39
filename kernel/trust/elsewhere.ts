/**
 * Authorises a user to see directories that only other servers are configured for.
 *
 * Only those servers know which keys may read their directories, so we query them: `/readable/?key=HEX&key=HEX` returns
 * the directories that a user with these SSH keys may read. If a server does not respond or is too old, its directories
 * stay hidden from our users.
 */
import { peersOf } from "../gossip/view.ts";
import { type Address, keyOf } from "../ids.ts";
import type { NodeState } from "../node/state.ts";
import type { Proof } from "../security.ts";
import type { PublicKey } from "../signature/public-key.ts";
import { showsOtherServers } from "./narrowed.ts";
import { readableBy, seesAll } from "./reading.ts";

const READABLE = "/readable/?key=";
/** Maximum number of servers queried for one page request from a user. */
const ASKED_MAX = 16;

export type Question = { readonly addresses: readonly Address[]; readonly target: string };

/**
 * Returns the query to send to other servers before this user's page request can be served, or null if none is needed.
 */
export function questionFor(node: NodeState, proof: Proof, target: string): Question | null {
  if (proof.by !== "user" || seesAll(node, proof) || !showsOtherServers(target)) return null;
  const own = new Set(node.config.directories.map(({ key }) => key));
  const met = new Set(own);
  const first: Address[] = [];
  const further: Address[] = [];
  // Prefer recently seen peers, and cover every directory once before adding redundant peers.
  for (const { address, configs } of peersOf(node.gossip.view).toSorted((a, b) => b.lastSeenAt - a.lastSeenAt)) {
    const foreign = Array.from(configs, keyOf).filter((key) => !own.has(key));
    if (foreign.length > 0) (foreign.every((key) => met.has(key)) ? further : first).push(address);
    for (const key of foreign) met.add(key);
  }
  const addresses = [...first, ...further].slice(0, ASKED_MAX);
  return addresses.length === 0 ? null : { addresses, target: READABLE + proof.keys.join("&key=") };
}

/** Serves the `/readable/` page. Returns null if `target` is any other page. */
export function readablePage(
  node: NodeState,
  target: string,
): { readonly directories: readonly string[] } | null {
  if (!target.startsWith(READABLE)) return null;
  const keys = target.slice(READABLE.length).split("&key=") as PublicKey[];
  return { directories: readableBy(node, { by: "user", keys }) };
}
