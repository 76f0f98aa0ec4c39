/**
 * What peers are configured for. A list that fits into a packet comes in one; of a longer one a server of ours tells the
 * digest, and the list is read from its status page, once for all peers that are configured alike.
 *
 *   digest heard -> our own, or another peer's: known
 *                -> any other: asked for in the next round -> known, or told again by the peer
 */
import { type Peer, peersOf } from "../gossip/view.ts";
import { type Address, type Digest, type VPath, parseVPath } from "../ids.ts";
import { operation } from "../operations.ts";
import { pageOf } from "../page.ts";
import { compareText } from "../text.ts";
import { digestOfConfigList } from "../wire/state-file.ts";
import type { NodeState } from "../node/state.ts";

/** Lists that are on their way at once. */
const ASKED_MAX = 8;
/** Ten thousand directories with names of any length. */
const PAGE_BYTES_MAX = 4 * 1024 * 1024;

export function configListHeard(node: NodeState, peer: Peer, paths: readonly VPath[]): void {
  // Most peers are configured as we are: of a thousand, each has the same.
  const isOwn = isOwnConfig(node, paths);
  peer.configs = isOwn ? node.directories.paths : configsOf(node, paths);
  peer.configDigest = isOwn ? node.directories.digest : digestOfConfigList(paths); // of all: what is asked is whether it arrived
}

/** Of a peer's list all that is here, too, which our own configuration bounds; the rest is of use to status pages alone. */
function configsOf(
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

export function configDigestHeard(node: NodeState, peer: Peer, digest: Digest): void {
  if (digest === peer.configDigest) return;
  const alike = peersOf(node.gossip.view).find((each) => each.configDigest === digest);
  const configs = digest === node.directories.digest ? node.directories.paths : alike?.configs;
  if (configs !== undefined) {
    peer.configs = configs;
    peer.configDigest = digest;
    return;
  }
  const isAsked = node.peers.configNews.get(peer.address)?.isAsked ?? false;
  node.peers.configNews.set(peer.address, { digest, isAsked });
}

/** Once a round, because a forged datagram must not cause a request. */
export function askForConfigs(node: NodeState): void {
  const { configNews } = node.peers;
  if (configNews.size === 0) return;
  const asked = new Set(
    [...configNews.values()].filter(({ isAsked }) => isAsked).map(({ digest }) => digest),
  );
  const waiting = [...configNews].filter(([, { isAsked }]) => !isAsked);
  for (const [address, { digest }] of waiting) {
    if (asked.size >= ASKED_MAX) return;
    if (asked.has(digest)) continue;
    const peer = node.gossip.view.listed.get(address)?.occupant ?? null;
    configNews.delete(address);
    if (peer !== null) configDigestHeard(node, peer, digest); // another peer may have told it since
    if (!configNews.has(address)) continue;
    configNews.set(address, { digest, isAsked: true });
    asked.add(digest);
    const op = operation(node.life.operations, { kind: "configs", address });
    node.out.push({ kind: "http_get", op, address, path: "/configs/" });
  }
}

/** Without an answer the peer tells its digest again, since we go on saying that we do not know its list. */
export function readConfigs(node: NodeState, address: Address, body: Uint8Array | null): void {
  node.peers.configNews.delete(address);
  const peer = node.gossip.view.listed.get(address)?.occupant ?? null;
  const page = body === null || body.length > PAGE_BYTES_MAX ? null : pageOf(body);
  if (peer === null || page === null) return;
  const paths = Object.keys(page).map((key) => parseVPath(`/${key}`));
  configListHeard(node, peer, paths.filter((path) => path !== null).toSorted(compareText));
}
