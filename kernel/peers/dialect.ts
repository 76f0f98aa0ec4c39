/**
 * Detects from their status pages which listed servers run this implementation rather than 0.6.12.
 *
 * A 0.6.12 server crashes on an image with a file name that is not UTF-8, because it cannot encode the name as the hint
 * of a block request, and it crashes again at every start. We therefore accept such an image only once all listed
 * servers are known to be newer, and send its index only to such servers.
 *
 * A server can be downgraded at any time. Any connection with its host that opens or closes therefore invalidates the
 * result.
 */
import { type Address, type ConnId, type MonoMs, type VPath, hostOf } from "../ids.ts";
import { operation } from "../operations.ts";
import { isOfOurs, pageOf } from "../page.ts";
import { compareText } from "../text.ts";
import type { NodeState } from "../node/state.ts";

const ASKED_MAX = 32;
const AGAIN_MS = 1_000;
/**
 * Minimum lifetime of a probe result. Without it, clients that keep connecting from a peer's host could block images
 * forever.
 */
const FRESH_MS = 5_000;
/** Maximum number of cached results for unlisted servers. At the limit, all of those results are discarded. */
const UNLISTED_MAX = 256;

/** Returns true if every listed server is known to support file names that are not UTF-8. */
export function allTakeBytes(node: NodeState): boolean {
  for (const address of node.gossip.view.listed.keys()) if (!isShown(node, address)) return false;
  return true;
}

/** Returns the sorted addresses of the listed servers that may be running 0.6.12. */
function unshown(node: NodeState): readonly Address[] {
  return [...node.gossip.view.listed.keys()]
    .filter((address) => !isShown(node, address))
    .toSorted(compareText);
}

function isShown(node: NodeState, address: Address): boolean {
  if (isOwn(node, address)) return true;
  const dialect = node.membership.peerVersions.get(address);
  if (dialect?.isOurs !== true) return false;
  return dialect.probedAt >= dialect.invalidatedAt || node.runtime.clock.mono - dialect.probedAt < FRESH_MS;
}

/**
 * Invalidates the results for a host after a connection with it opens or closes, because its server may have been
 * replaced.
 */
export function doubtDialects({ membership: { peerVersions: dialects }, now }: NodeState, place: Address | undefined): void {
  if (dialects.size === 0 || place === undefined) return;
  const host = hostOf(place);
  for (const [address, dialect] of dialects) if (hostOf(address) === host) dialect.invalidatedAt = now.mono;
}

/**
 * Forgets a server's result when its gossip stops offering features: it was downgraded, or has disabled all of them.
 */
export function forgetDialect({ membership: { peerVersions: dialects } }: NodeState, address: Address): void {
  dialects.delete(address);
}

function isOwn({ membership: peers, gossip }: NodeState, address: Address): boolean {
  return peers.ownAddresses.has(address) || gossip.view.loggedOwnAddresses.has(address);
}

/** Probes every listed server that may be running 0.6.12. Called when an image has a file name that is not UTF-8. */
export function askDialects(node: NodeState): void {
  for (const address of unshown(node)) askDialect(node, address);
}

function askDialect(node: NodeState, address: Address): void {
  const before = node.membership.peerVersions.get(address);
  if (before?.isInFlight === true || (before !== undefined && node.now.mono - before.probedAt < AGAIN_MS)) return;
  if ([...node.membership.peerVersions.values()].filter(({ isInFlight: isAsked }) => isAsked).length >= ASKED_MAX) return;
  if (before === undefined && node.membership.peerVersions.size >= node.gossip.view.listed.size + UNLISTED_MAX)
    forgetDialects(node);
  const { isOurs = null, invalidatedAt: doubtedAt = node.now.mono } = before ?? {};
  node.membership.peerVersions.set(address, { isOurs, probedAt: node.now.mono, isInFlight: true, invalidatedAt: doubtedAt });
  node.effects.push({
    kind: "http_get",
    op: operation(node.runtime.operations, { kind: "dialect", address }),
    address,
    path: "/status/",
  });
}

export function readDialect(node: NodeState, address: Address, body: Uint8Array | null): void {
  const dialect = node.membership.peerVersions.get(address);
  if (dialect === undefined) return;
  dialect.isInFlight = false;
  const page = pageOf(body);
  if (page !== null) dialect.isOurs = isOfOurs(page);
  askDialects(node); // in a large cluster, probe the next servers
}

/** Discards the results for servers that are not, or are no longer, in the peer list. */
export function forgetDialects({ membership: { peerVersions: dialects }, gossip: { view } }: NodeState): void {
  for (const address of dialects.keys()) if (!view.listed.has(address)) dialects.delete(address);
}

/**
 * Returns true if the server on this connection may be sent an index with non-UTF-8 names. It must have been probed
 * since it connected, so that a downgrade is noticed. Otherwise we probe it now, in time for its next request. An
 * unlisted server is probed on our own port.
 */
export function takesBytes(node: NodeState, conn: ConnId): boolean {
  const line = node.connections.conns.get(conn);
  if (line === undefined) return false;
  const host = hostOf(line.address);
  const listed = [...node.gossip.view.listed.keys()].filter((address) => hostOf(address) === host);
  const places = listed.length > 0 ? listed : [`${host}:${node.config.port}` as Address];
  const open = places
    .filter((address) => !isOwn(node, address) && !hasShownSince(node, address, line.openedAt))
    .toSorted(compareText);
  for (const address of open) askDialect(node, address);
  return open.length === 0;
}

function hasShownSince({ membership: { peerVersions: dialects } }: NodeState, address: Address, at: MonoMs): boolean {
  const dialect = dialects.get(address);
  return dialect?.isOurs === true && dialect.probedAt >= at;
}

/** Returns the message that tells the operator why an image with a non-UTF-8 file name is not accepted. */
export function wordsOfNoText(node: NodeState, path: VPath, file: string): string {
  // The peer may have identified itself since the stage was refused.
  const [first = "a server listed in peers.txt", ...others] = unshown(node);
  const who = others.length === 0 ? first : `${first} and ${others.length} other servers`;
  const why = `the file name ${file} is not valid UTF-8, and ${who} may be running ciruela 0.6.12, which crashes on such names`;
  return `${path}: ${why}: rename the file in the source directory, or upgrade every server in peers.txt`;
}
