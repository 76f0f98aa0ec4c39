/**
 * A new server with a key and without a mode of its operator must not open a closed cluster:
 *
 *   quiet: asks the listed servers over TLS, and says nothing in plain -> one is closed: closed, for good
 *     `-> all were asked, or 3 seconds have passed: mixed, and follows -> one is closed: closed, for good
 *                                                          `-> each listed server has a key and is mixed: mixed, for good
 *
 * While it follows, it takes nothing from a server with a key before it knows that this one is mixed. What comes in plain decides
 * nothing, since any host can make it up.
 */
import { placeAt } from "../gossip/second-address.ts";
import { roundSoon } from "../gossip/state.ts";
import type { Address, MonoMs } from "../ids.ts";
import { type NodeState, trace } from "../node/state.ts";
import { isOwnPlace } from "../peers/silence.ts";
import type { KeyedMode } from "../security.ts";
import { compareText } from "../text.ts";
import { ASK_AGAIN_MS, askMode, modeRead } from "./modes.ts";

const QUIET_MS = 3_000; // servers that are down must not keep this one from starting
/** Between two questions to a server whose datagrams wait for the answer. */
const HEARD_AGAIN_MS = 1_000;

/** Whether a sealed datagram may count. @param told  the mode that it tells */
export function mayTake(node: NodeState, from: Address, told: KeyedMode | null): boolean {
  if (node.config.security.follows !== true || told === "mixed") return true;
  const address = placeAt(node.gossip.view, from)?.address;
  const mode = told ?? (address === undefined ? null : node.trust.modes.get(address)?.mode);
  if (mode === "closed") follow(node, address ?? from);
  else if (mode !== "mixed" && address !== undefined) askMode(node, address, HEARD_AGAIN_MS);
  return mode === "mixed";
}

/** The same of a connection that a server with a key has opened, from any port of its host. */
export function mayTakeNews({ config, trust, gossip }: NodeState, from: Address): boolean {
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
  node.out.push({ kind: "settle_mode", mode: "closed" });
}

/** Once a round. A closed server that does not list this one sends no datagram, so it is asked. */
export function lookForClosed(node: NodeState): void {
  const { trust, gossip, config } = node;
  if (config.security.follows !== true) return;
  const others = [...gossip.view.listed.values()].filter((each) => !each.isLeft && !isOwnPlace(node, each));
  const open = others.filter(({ address }) => trust.modes.get(address)?.mode !== "mixed");
  for (const { address } of open) {
    const told = trust.modes.get(address);
    const isInPlain = told?.mode === "open" && node.now.mono - told.heardAt < config.limits.silentAfterMs;
    if (!isInPlain) askMode(node, address, ASK_AGAIN_MS);
  }
  if (trust.isListWhole && others.length > 0 && open.length === 0)
    node.out.push({ kind: "settle_mode", mode: "mixed" });
}

/** After each step of a running server, until it has said that it is ready. */
export function endQuiet(node: NodeState): void {
  const { trust, gossip, config } = node;
  if (trust.quiet === null || node.out.some(({ kind }) => kind === "settle_mode")) return;
  trust.quiet.until ??= (node.now.mono + QUIET_MS) as MonoMs;
  if (config.security.follows === true && node.now.mono < trust.quiet.until) {
    for (const address of [...gossip.view.listed.keys()].toSorted(compareText))
      askMode(node, address, ASK_AGAIN_MS);
    if (trust.modeAsks > 0 || !trust.isListWhole) return;
  }
  trust.quiet = null;
  roundSoon(gossip, node.now);
  node.out.push({ kind: "ready" });
}
