/** Changes the peer file, keep list or keys of a server during a run, and notifies both the server and the checkers. */
import { keepLists, keepText } from "../script/keep-lists.ts";
import type { SigningKey } from "../script/life.ts";
import type { Deed } from "../script/script.ts";
import { siteOf } from "./site.ts";
import type { KeyRule, NodeSpec } from "./participants.ts";
import { IMAGES } from "../network/addresses.ts";
import type { Cluster } from "./cluster.ts";

/** Replaces the rule for a signing key, or removes it if `rule` is null. */
export function withRule(
  rules: readonly KeyRule[],
  key: SigningKey,
  rule: KeyRule | null,
): readonly KeyRule[] {
  const others = rules.filter((each) => each.key !== key);
  return rule === null ? others : [...others, rule];
}

/** Updates the checkers' view of a server to match its new configuration. */
export function setSite({ checkedServers: sites, world }: Cluster, spec: NodeSpec): void {
  const host = world.host(spec.name);
  const site = host === undefined ? null : siteOf(spec, host, sites.get(spec.name));
  if (site !== null) sites.set(spec.name, site);
}

/** A host name that does not resolve. */
export const NOWHERE = "n9999";

/** Replaces the peer file of a server. */
export function setPeers(cluster: Cluster, name: string, listed: NodeSpec["peers"]): boolean {
  const peers = listed.filter((peer) => peer.name !== NOWHERE);
  const spec = cluster.nodes.get(name);
  if (spec === undefined) return false;
  if (!cluster.peerFiles.has(name)) cluster.peerFiles.set(name, spec.peers);
  cluster.nodes.set(name, { ...spec, peers });
  const addresses = peers.map(({ address }) => address);
  cluster.oracle.listed(name, addresses);
  const troubles =
    peers.length < listed.length ? [{ name: NOWHERE, what: "the name leads to no address" }] : [];
  cluster.world.host(name)?.feed({ kind: "peers_resolved", peers, troubles });
  return true;
}

/** Replaces the keep list of a server. Returns false if the server has no keep list. */
export function setKeepList(
  cluster: Cluster,
  name: string,
  { paths, form }: Extract<Deed, { kind: "keep" }>,
): boolean {
  const spec = cluster.nodes.get(name);
  if (spec?.clean?.list !== true) return false;
  // Skip lists with a path of the wrong depth, because such an entry makes the server suspend all removals.
  if (paths?.some((path) => path.split("/").length !== spec.levels + 2) === true) return false;
  const told = { ...spec, keepList: paths === null ? null : keepText(paths, form, IMAGES) };
  cluster.nodes.set(name, told);
  for (const event of keepLists(told)) cluster.world.host(name)?.feed(event);
  return true;
}
