/**
 * Learns which directories each peer is configured for.
 *
 * A list that fits into a packet arrives by gossip. For a longer list, a peer sends only its digest (0.6.12 does not do
 * this), and we fetch the list from its `/configs/` page. One fetch serves all peers with the same digest.
 *
 *   digest received -> equals ours or another peer's: list known
 *                   -> otherwise: fetched in the next round -> list known, or the peer sends the digest again
 */
import { type Peer, peersOf, peerAt } from "../../../gossip/peer-table.ts";
import { type Address, type Digest, type VPath, parseVPath } from "../../../core/model/ids.ts";
import { parseJsonPage } from "../../../boundary/status/status-page-parser.ts";
import { compareText } from "../../../core/base/text.ts";
import { digestOfConfigList } from "../../../core/wire/files/state-file.ts";
import type { NodeState } from "../../state/node-state.ts";
import { requestPage } from "../../state/network-effects.ts";

/** Maximum number of peers whose lists of configured directories are fetched concurrently. */
const FETCHES_IN_FLIGHT_MAX = 8;
/** Size limit for a `/configs/` page, enough for ten thousand directories with names of maximum length. */
const PAGE_BYTES_MAX = 4 * 1024 * 1024;

export function handleConfigList(node: NodeState, peer: Peer, paths: readonly VPath[]): void {
  // If the peer has the same configured directories as we do, as is usual, reuse our own set object to save memory in a
  // large cluster.
  const isOwn = isOwnConfig(node, paths);
  peer.configs = isOwn ? node.directories.paths : truncateConfigs(node, paths);
  // Hash the peer's full list of directories, not our truncated copy, so that the digest matches the one that the peer
  // gossips.
  peer.configDigest = isOwn ? node.directories.digest : digestOfConfigList(paths);
}

/**
 * Truncates a peer's list. Keeps every directory that we also serve, but limits the rest, which only status pages use.
 */
function truncateConfigs(
  { config, directories: { paths: own } }: NodeState,
  paths: readonly VPath[],
): ReadonlySet<VPath> {
  const others = paths.filter((path) => !own.has(path)).slice(0, config.limits.configListMax);
  return new Set([...paths.filter((path) => own.has(path)), ...others]);
}

function isOwnConfig({ config }: NodeState, paths: readonly VPath[]): boolean {
  const { directories } = config;
  return paths.length === directories.length && directories.every(({ key }, at) => paths[at] === `/${key}`);
}

export function handleConfigDigest(node: NodeState, peer: Peer, digest: Digest): void {
  if (digest === peer.configDigest) return;
  const matchingPeer = peersOf(node.gossip.view).find((each) => each.configDigest === digest);
  const configs = digest === node.directories.digest ? node.directories.paths : matchingPeer?.configs;
  if (configs !== undefined) {
    peer.configs = configs;
    peer.configDigest = digest;
    return;
  }
  const isInFlight = node.membership.unknownConfigs.get(peer.address)?.isInFlight ?? false;
  node.membership.unknownConfigs.set(peer.address, { digest, isInFlight });
}

/**
 * Fetches unknown config lists. This runs once per gossip round, so that a forged datagram cannot trigger a request
 * directly.
 */
export function fetchUnknownConfigs(node: NodeState): void {
  const { unknownConfigs } = node.membership;
  if (unknownConfigs.size === 0) return;
  const inFlight = new Set(
    [...unknownConfigs.values()].filter(({ isInFlight }) => isInFlight).map(({ digest }) => digest),
  );
  const waiting = [...unknownConfigs].filter(([, { isInFlight }]) => !isInFlight);
  for (const [address, { digest }] of waiting) {
    if (inFlight.size >= FETCHES_IN_FLIGHT_MAX) return;
    if (inFlight.has(digest)) continue;
    const peer = peerAt(node.gossip.view, address);
    unknownConfigs.delete(address);
    if (peer !== null) handleConfigDigest(node, peer, digest); // another peer may have supplied the list since
    if (!unknownConfigs.has(address)) continue;
    unknownConfigs.set(address, { digest, isInFlight: true });
    inFlight.add(digest);
    requestPage(node, { kind: "configs", address }, "/configs/");
  }
}

/**
 * Handles a peer's `/configs/` page. A failure needs no retry: the peer resends its digest while we report its list as
 * unknown.
 */
export function handleConfigsPage(node: NodeState, address: Address, body: Uint8Array | null): void {
  node.membership.unknownConfigs.delete(address);
  const peer = peerAt(node.gossip.view, address);
  const page = body === null || body.length > PAGE_BYTES_MAX ? null : parseJsonPage(body);
  if (peer === null || page === null) return;
  const paths = Object.keys(page).map((key) => parseVPath(`/${key}`));
  handleConfigList(node, peer, paths.filter((path) => path !== null).toSorted(compareText));
}
