/**
 * Diagnoses peers whose gossip arrives over UDP, but that are unreachable over TCP or only receive small packets.
 * Firewalls and tunnels cause this silently, so the only symptom is requests that time out.
 *
 *   request fails -> periodic probe: fetch a short and a long HTTP page -> both arrive: healthy
 *                                     `-> one keeps failing for minutes: report a problem
 *
 * A peer whose datagrams do not arrive either is down, which `peers/silence.ts` reports.
 */
import { askPlace } from "../gossip/second-address.ts";
import { heardThere, type ListedAddress } from "../gossip/view.ts";
import type { Address, ConnId, MonoMs } from "../ids.ts";
import { operation } from "../operations.ts";
import { isOwnPlace } from "../peers/silence.ts";
import type { NodeState } from "../node/state.ts";
import { connectionTo, isOpen } from "../rpc/links.ts";
import type { Fault, Line, Page, StandstillWaiting } from "./state.ts";

/**
 * Maximum number of peers probed at once. A small sample is enough to diagnose a firewall in front of a thousand
 * servers.
 */
const LINES_MAX = 16;
/** Number of probes sent during `stillMs`, the time after which a fault is reported as a problem. */
const TRIALS = 10;
/** Minimum number of failed probes before we report a fault, however much time has passed. */
const TRIALS_MIN = 3;
/** A response larger than this needs more than one packet on any link. */
const LONG_BYTES = 1_500;
/**
 * The short and long pages to probe, which all releases with features serve. `PAGE_OF_OLD` is the shortest page of
 * 0.6.12.
 */
const PAGES = { short: "/livez", long: "/metrics" } as const;
const PAGE_OF_OLD = "/configs/";

/** Starts probing a peer after a TCP connection or request to it failed. */
export function suspect(node: NodeState, address: Address): void {
  const { probes: lines } = node.stalls;
  const place = node.gossip.view.listed.get(address);
  if (lines.has(address) || lines.size >= LINES_MAX || place === undefined || !isThere(node, place)) return;
  const begin = { since: node.now.mono, probedAt: null, nextAt: node.now.mono, failures: 0, inFlight: 0 };
  lines.set(address, { fault: null, ...begin, received: new Set() });
}

function isThere(node: NodeState, place: ListedAddress): boolean {
  const isAway = place.probes?.of === "udp" && place.probes.reported !== null;
  return place.currentPeer !== null && !place.isDelisted && !isAway && !isOwnPlace(node, place);
}

/** Counts an RPC response as a successful probe. A large response proves that the link is healthy. */
export function answerCame({ connections: links, stalls: { probes: lines } }: NodeState, conn: ConnId, bytes: number): void {
  if (lines.size === 0) return;
  const address = links.conns.get(conn)?.address;
  const line = address === undefined ? undefined : lines.get(address);
  if (address === undefined || line === undefined) return;
  if (bytes > LONG_BYTES) lines.delete(address);
  else line.received.add("short");
}

/** Evaluates finished connectivity probes and starts those that are due. Called once per gossip round. */
export function tryLines(node: NodeState): void {
  const { probes: lines } = node.stalls;
  for (const [address, line] of lines) {
    const place = node.gossip.view.listed.get(address);
    if (place === undefined || !isThere(node, place)) {
      lines.delete(address);
      continue;
    }
    if (line.inFlight > 0 || node.now.mono < line.nextAt) continue;
    if (line.probedAt !== null) judge(node, place, line, line.probedAt);
    if (!lines.has(address)) continue;
    line.probedAt = node.now.mono;
    line.nextAt = (node.now.mono + node.config.limits.stillMs / TRIALS) as MonoMs;
    line.received.clear();
    connectionTo(node.connections, address, node.now.mono, node.effects);
    const isOld = place.currentPeer?.features == null;
    ask(node, address, line, "short", isOld ? PAGE_OF_OLD : PAGES.short);
    if (isOld) line.received.add("long");
    else ask(node, address, line, "long", PAGES.long);
  }
}

/**
 * Evaluates the last probe. It counts only if the peer has been seen since it began. Otherwise the peer is pinged, as a
 * large cluster gossips rarely.
 */
function judge(node: NodeState, place: ListedAddress, line: Line, triedAt: MonoMs): void {
  const { view } = node.gossip;
  if (forgetSound(node, place.address, line)) return;
  if ((heardThere(view, place) ?? 0) <= triedAt)
    return askPlace(view, place, node.now.mono, node.runtime.prng, node.effects);
  line.failures += 1;
  line.fault = line.received.has("long") ? "barred" : line.received.has("short") ? "narrow" : "closed";
}

/** Stops probing a peer if both pages arrived and a connection to it is open. Returns true if it did. */
function forgetSound({ connections: links, stalls: standstill }: NodeState, address: Address, { received: came }: Line): boolean {
  const conn = links.dialled.get(address);
  const isSound = came.has("short") && came.has("long") && conn !== undefined && isOpen(links, conn);
  return isSound && standstill.probes.delete(address);
}

function ask(node: NodeState, address: Address, line: Line, page: Page, path: string): void {
  line.inFlight += 1;
  const op = operation(node.runtime.operations, { kind: "trial", address, page });
  node.effects.push({ kind: "http_get", op, address, path });
}

export function trialAnswered(node: NodeState, { address, page }: StandstillWaiting, hasCome: boolean): void {
  const line = node.stalls.probes.get(address);
  if (line === undefined) return;
  line.inFlight = Math.max(0, line.inFlight - 1);
  if (hasCome) line.received.add(page);
  forgetSound(node, address, line);
}

/** Returns the connectivity fault that has affected a peer for at least `longMs`, or null if none is known. */
export function faultOf(
  { stalls: { probes: lines }, config }: NodeState,
  address: Address,
  now: MonoMs,
  longMs: number = config.limits.stillMs,
): Fault | null {
  const line = lines.get(address);
  const isLong = line !== undefined && now - line.since >= longMs && line.failures >= TRIALS_MIN;
  return isLong ? line.fault : null;
}
