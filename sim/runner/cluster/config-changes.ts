/** Changes the peer file, keep list or keys of a server during a run, and notifies both the server and the model. */
import { keepListEvents, formatKeepList } from "../../scenarios/script/keep-lists.ts";
import type { SigningKey } from "../../scenarios/script/operator-verbs.ts";
import type { SigningKeyRule, NodeSpec } from "../protocols/protocol-interface.ts";
import { IMAGES_ROOT } from "../../world/network/addresses.ts";
import { configure, type SimulatedCluster } from "./cluster-state.ts";
import { resolvePeers, UNRESOLVABLE_NAME } from "./peer-resolution.ts";
import type { VerbOf } from "../../scenarios/script/script.ts";

/** Replaces the rule for a signing key, or removes it if `rule` is null. */
export function withKeyRule(
  rules: readonly SigningKeyRule[],
  key: SigningKey,
  rule: SigningKeyRule | null,
): readonly SigningKeyRule[] {
  const others = rules.filter((each) => each.key !== key);
  return rule === null ? others : [...others, rule];
}

/** Records a server's new peers, and saves its original peer file so that it can be restored when the faults end. */
export function recordPeers(cluster: SimulatedCluster, spec: NodeSpec, peers: NodeSpec["peers"]): void {
  if (!cluster.peerFiles.has(spec.name)) cluster.peerFiles.set(spec.name, spec.peers);
  configure(cluster, { ...spec, peers });
}

/** Replaces the peer file of a server. */
export function setPeers(cluster: SimulatedCluster, name: string, listed: NodeSpec["peers"]): boolean {
  const peers = listed.filter((peer) => peer.name !== UNRESOLVABLE_NAME);
  const spec = cluster.nodes.get(name);
  if (spec === undefined) return false;
  recordPeers(
    cluster,
    { ...spec, hasUnresolvedName: peers.length < listed.length, unresolvedPeers: [] },
    peers,
  );
  cluster.world.host(name)?.feed(resolvePeers(cluster, name));
  return true;
}

/** Replaces the keep list of a server. Returns false if the server has no keep list. */
export function setKeepList(
  cluster: SimulatedCluster,
  name: string,
  { paths, form }: VerbOf<"keep">,
): boolean {
  const spec = cluster.nodes.get(name);
  if (spec?.clean?.list !== true) return false;
  // Skip lists with a path of the wrong depth, because such an entry makes the server suspend all removals.
  if (paths?.some((path) => path.split("/").length !== spec.levels + 2) === true) return false;
  const root = form === "disk" ? (spec.directories[0]?.root ?? IMAGES_ROOT) : IMAGES_ROOT;
  const updated = { ...spec, keepList: paths === null ? null : formatKeepList(paths, form, root) };
  configure(cluster, updated);
  for (const event of keepListEvents(updated)) cluster.world.host(name)?.feed(event);
  return true;
}
