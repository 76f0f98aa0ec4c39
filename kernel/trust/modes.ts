/**
 * Tracks the security modes of the other servers. A cluster is only as secure as its most open server, so modes that
 * differ for a long time are reported as a problem.
 *
 * Sealed datagrams carry their sender's mode. For older releases we fetch the status page over TLS instead.
 */
import { placeAt } from "../gossip/second-address.ts";
import type { ListedAddress } from "../gossip/view.ts";
import type { Address } from "../ids.ts";
import type { NodeState } from "../node/state.ts";
import { operation } from "../operations.ts";
import { isPage, pageOf } from "../page.ts";
import { problem } from "../problems/state.ts";
import type { KeyedMode, SecurityMode } from "../security.ts";
import { namesOf } from "./names.ts";
import type { ToldMode } from "./state.ts";

/** How long modes may differ before we report it. A migration to closed mode takes less time. */
const DIFFER_MS = 86_400_000;
/** How long a reported mode stays valid, which is also how often a server of an older release is queried. */
const TOLD_MS = 3_600_000;
/** Interval between queries to a server whose mode is unknown or differs from ours. */
export const ASK_AGAIN_MS = 10_000;
const ASKS_MAX = 8;

/**
 * Records the mode that a datagram reveals about its sender.
 *
 * @param mode null for a sealed datagram that carries no mode, or `open` for a datagram from a server without a key
 */
export function modeHeard(node: NodeState, from: Address, mode: SecurityMode | null): void {
  const address = placeAt(node.gossip.view, from)?.address;
  if (address === undefined) return;
  // Allow an immediate query to a newly seen server, which may have been down during the last one.
  if (mode === null && !node.auth.modes.has(address)) node.auth.modeQueriedAt.delete(address);
  const told = toldAt(node, address);
  // If its datagrams stop carrying a mode, forget the old one, because a different release may be running there now.
  if (mode !== null || told.isInDatagrams) told.mode = mode;
  told.isInDatagrams = mode !== null;
}

function toldAt({ auth: { modes }, now }: NodeState, address: Address): ToldMode {
  const told = modes.get(address) ?? { mode: null, isInDatagrams: false, seenAt: now.mono, differsSince: null };
  told.seenAt = now.mono;
  modes.set(address, told);
  return told;
}

/** Queries a server's mode, unless it was queried within `pollIntervalMs` or too many queries are in flight. */
export function askMode(node: NodeState, address: Address, againMs: number): void {
  const { auth: trust } = node;
  const askedAt = trust.modeQueriedAt.get(address);
  if (trust.modeQueriesInFlight >= ASKS_MAX || (askedAt !== undefined && node.now.mono - askedAt < againMs)) return;
  trust.modeQueriedAt.set(address, node.now.mono);
  trust.modeQueriesInFlight += 1;
  const op = operation(node.runtime.operations, { kind: "mode", address });
  node.effects.push({ kind: "http_get", op, address, path: "/status/", tls: true });
}

/** Records and returns the mode on another server's status page. Returns null if the page reports none. */
export function modeRead(node: NodeState, address: Address, body: Uint8Array | null): KeyedMode | null {
  node.auth.modeQueriesInFlight -= 1;
  const { run, security } = pageOf(body) ?? {};
  const mode = isPage(security) && run !== node.membership.incarnationId ? security["mode"] : null;
  if (mode !== "mixed" && mode !== "closed") return null;
  toldAt(node, address).mode = mode;
  return mode;
}

/**
 * Refreshes the peers' modes, and reports those that have differed from ours for too long. Called once per gossip
 * round.
 */
export function lookAtModes(node: NodeState): void {
  const { modes, modeQueriedAt: modeAskedAt } = node.auth;
  const { listed } = node.gossip.view;
  const own = node.config.security.mode;
  for (const address of modeAskedAt.keys()) if (!listed.has(address)) modeAskedAt.delete(address);
  const late: ListedAddress[] = [];
  for (const [address, told] of modes) {
    const place = listed.get(address);
    // Forget a keyless peer unless we are in mixed mode: a closed server already reports it as a separate problem.
    const isStale = node.now.mono - told.seenAt >= TOLD_MS || (told.mode === "open" && own !== "mixed");
    if (place === undefined || place.isDelisted || isStale) {
      modes.delete(address);
      continue;
    }
    if (!told.isInDatagrams) askMode(node, address, told.mode === own ? TOLD_MS : ASK_AGAIN_MS);
    if (told.mode === own) told.differsSince = null;
    if (told.mode === own || told.mode === null) continue;
    told.differsSince ??= node.now.wall;
    if (node.now.wall - told.differsSince >= DIFFER_MS) late.push(place);
  }
  problem(node, "modes", late.length === 0 ? null : wordsOf(node, late));
}

function wordsOf({ config, auth: trust }: NodeState, late: readonly ListedAddress[]): string {
  const named = (mode: SecurityMode): string | null =>
    namesOf(late.filter(({ address }) => trust.modes.get(address)?.mode === mode));
  const [closed, mixed, open] = [named("closed"), named("mixed"), named("open")];
  const since = `for more than a day this server has been in ${config.security.mode} mode`;
  if (mixed !== null)
    return `${since} while these servers are in mixed mode: ${mixed}; any host that can reach them can read their files: set mode: closed in their server.yaml, and reload them`;
  if (closed !== null)
    return `${since} while these servers are in closed mode: ${closed}; any host that can reach this server can read its files: set mode: closed in its server.yaml, and reload it`;
  return `${since} while these servers have no cluster key: ${open}; give them cluster.key and close the cluster, or remove the key from this server and start it with --mode open`;
}
