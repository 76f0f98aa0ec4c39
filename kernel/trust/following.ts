/**
 * Discovers the cluster's security mode for a new server that has a cluster key but no configured mode. Such a server
 * must not expose a closed cluster by accepting plaintext.
 *
 *   quiet: queries listed servers over TLS, sends no plaintext -> any is closed: closed, permanently
 *     `-> all were queried, or 3 seconds have passed: provisionally mixed -> any is closed: closed, permanently
 *                                                          `-> all have a key and are mixed: mixed, permanently
 *
 * Until the mode is settled (`follows`), we accept nothing from a server with a key unless we know that it is in mixed
 * mode. Plaintext never decides the mode, because any host can forge it.
 */
import { placeAt } from "../gossip/second-address.ts";
import { roundSoon } from "../gossip/state.ts";
import type { Address, MonoMs } from "../ids.ts";
import { type NodeState, trace } from "../node/state.ts";
import { isOwnPlace } from "../peers/silence.ts";
import type { KeyedMode } from "../security.ts";
import { compareText } from "../text.ts";
import { ASK_AGAIN_MS, askMode, modeRead } from "./modes.ts";

const QUIET_MS = 3_000; // servers that are down must not block our start
/** Minimum interval between mode queries to a server whose datagrams we are dropping until it responds. */
const HEARD_AGAIN_MS = 1_000;

/**
 * Returns true if a sealed datagram may be accepted, which during mode discovery requires a sender in mixed mode.
 *
 * @param told the mode that the datagram reports
 */
export function mayTake(node: NodeState, from: Address, told: KeyedMode | null): boolean {
  if (node.config.security.follows !== true || told === "mixed") return true;
  const address = placeAt(node.gossip.view, from)?.address;
  const mode = told ?? (address === undefined ? null : node.auth.modes.get(address)?.mode);
  if (mode === "closed") follow(node, address ?? from);
  else if (mode !== "mixed" && address !== undefined) askMode(node, address, HEARD_AGAIN_MS);
  return mode === "mixed";
}

/**
 * Like `mayTake`, for a connection from a server with a key. It is matched by host, because its source port is
 * arbitrary.
 */
export function mayTakeNews({ config, auth: trust, gossip }: NodeState, from: Address): boolean {
  if (config.security.follows !== true) return true;
  const host = from.slice(0, from.lastIndexOf(":") + 1);
  const there = [...gossip.view.listed.keys()].filter((address) => address.startsWith(host));
  return there.some((address) => trust.modes.get(address)?.mode === "mixed");
}

export function modeAnswered(node: NodeState, address: Address, body: Uint8Array | null): void {
  if (modeRead(node, address, body) === "closed") follow(node, address);
}

function follow(node: NodeState, address: Address): void {
  if (node.config.security.follows !== true) return;
  trace(node, "closed_server_followed", { address });
  node.effects.push({ kind: "settle_mode", mode: "closed" });
}

/**
 * Queries the peers' modes once per gossip round, because a closed server that does not list us sends us no datagrams.
 */
export function lookForClosed(node: NodeState): void {
  const { auth: trust, gossip, config } = node;
  if (config.security.follows !== true) return;
  const others = [...gossip.view.listed.values()].filter((each) => !each.isDelisted && !isOwnPlace(node, each));
  const open = others.filter(({ address }) => trust.modes.get(address)?.mode !== "mixed");
  for (const { address } of open) {
    const told = trust.modes.get(address);
    const isInPlain = told?.mode === "open" && node.now.mono - told.seenAt < config.limits.silentAfterMs;
    if (!isInPlain) askMode(node, address, ASK_AGAIN_MS);
  }
  if (trust.isPeerListResolved && others.length > 0 && open.length === 0)
    node.effects.push({ kind: "settle_mode", mode: "mixed" });
}

/**
 * Ends the quiet period and emits `ready` once the peers have been queried or the time is up. Called after every step.
 */
export function endQuiet(node: NodeState): void {
  const { auth: trust, gossip, config } = node;
  if (trust.quiet === null || node.effects.some(({ kind }) => kind === "settle_mode")) return;
  trust.quiet.until ??= (node.now.mono + QUIET_MS) as MonoMs;
  if (config.security.follows === true && node.now.mono < trust.quiet.until) {
    for (const address of [...gossip.view.listed.keys()].toSorted(compareText))
      askMode(node, address, ASK_AGAIN_MS);
    if (trust.modeQueriesInFlight > 0 || !trust.isPeerListResolved) return;
  }
  trust.quiet = null;
  roundSoon(gossip, node.now);
  node.effects.push({ kind: "ready" });
}
