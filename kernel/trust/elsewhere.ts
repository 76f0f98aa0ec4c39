/**
 * Directories that only other servers list. Only those servers know which keys may read them, so they are asked:
 * `/readable/?key=HEX&key=HEX` answers with the keys of their directories that a user with these SSH keys may read.
 * A server that does not answer, or is of an older release, shows its directories to no user of this one.
 */
import { peersOf } from "../gossip/view.ts";
import { type Address, keyOf } from "../ids.ts";
import type { NodeState } from "../node/state.ts";
import type { Proof } from "../security.ts";
import type { PublicKey } from "../signature/public-key.ts";
import { showsOtherServers } from "./narrowed.ts";
import { readableBy, seesAll } from "./reading.ts";

const READABLE = "/readable/?key=";
/** For one page of a user. */
const ASKED_MAX = 16;

export type Question = { readonly addresses: readonly Address[]; readonly target: string };

/** What other servers have to tell before a user gets a page; null: nothing. */
export function questionFor(node: NodeState, proof: Proof, target: string): Question | null {
  if (proof.by !== "user" || seesAll(node, proof) || !showsOtherServers(target)) return null;
  const own = new Set(node.config.directories.map(({ key }) => key));
  const met = new Set(own);
  const first: Address[] = [];
  const further: Address[] = [];
  // One server for each directory comes first, and one that was heard lately.
  for (const { address, configs } of peersOf(node.gossip.view).toSorted((a, b) => b.heardAt - a.heardAt)) {
    const foreign = Array.from(configs, keyOf).filter((key) => !own.has(key));
    if (foreign.length > 0) (foreign.every((key) => met.has(key)) ? further : first).push(address);
    for (const key of foreign) met.add(key);
  }
  const addresses = [...first, ...further].slice(0, ASKED_MAX);
  return addresses.length === 0 ? null : { addresses, target: READABLE + proof.keys.join("&key=") };
}

/** The answer; null for any other target. */
export function readablePage(
  node: NodeState,
  target: string,
): { readonly directories: readonly string[] } | null {
  if (!target.startsWith(READABLE)) return null;
  const keys = target.slice(READABLE.length).split("&key=") as PublicKey[];
  return { directories: readableBy(node, { by: "user", keys }) };
}
