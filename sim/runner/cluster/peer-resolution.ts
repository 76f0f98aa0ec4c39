/** Resolves a server's peer file as the daemon does. With `dns=yes`, the file is one name for the server and all its peers. */
import { problemOf } from "../../../kernel/boundary/status/problem-codes/catalog.ts";
import type { Event } from "../../../kernel/boundary/event.ts";
import { mergeResolvedAddresses, unexpiredAddresses } from "../../../kernel/gossip/peer-list.ts";
import { getOrCreate } from "../../invariants/tables.ts";
import type { MonoMs } from "../../../kernel/core/model/ids.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";
import { CLUSTER_NAME } from "../../world/network/addresses.ts";
import type { SimulatedCluster } from "./cluster-state.ts";

/** A host name that does not resolve. */
export const UNRESOLVABLE_NAME = "n9999";

export function resolvePeers({ script, model, dnsCaches }: SimulatedCluster, host: string): Event {
  const {
    peers,
    address: ownAddress,
    listedAddress = ownAddress,
    isOld,
    hasUnresolvedName = false,
    unresolvedPeers = [],
  } = model.config(host);
  const failure = (name: string) =>
    ({
      troubles: [{ name, ...problemOf("name_unresolved", { server: name, count: 0 }) }],
      isPartial: true,
      unresolved: [name],
    }) as const;
  // A name that has stopped resolving is still in the file when the server starts again.
  const failing = unresolvedPeers.find((name) => !peers.some((peer) => peer.name === name));
  const unresolved = hasUnresolvedName ? UNRESOLVABLE_NAME : failing;
  if (script.cluster.hasDnsName !== true)
    return { kind: "peers_resolved", peers, ...(unresolved === undefined ? {} : failure(unresolved)) };
  const [cache, now] = [
    getOrCreate(dnsCaches, host, () => new Map()),
    (model.env.now() / MILLISECOND) as MonoMs,
  ];
  // An emulated 0.6.12 would not recognise itself in its own status page.
  const own = isOld === true || listedAddress === null ? [] : [listedAddress];
  if (peers.length > 0 || !hasUnresolvedName)
    mergeResolvedAddresses(cache, [...own, ...peers.map(({ address }) => address)], now, Infinity);
  return {
    kind: "peers_resolved",
    peers: unexpiredAddresses(cache, now).map(([address, left]) => ({
      name: CLUSTER_NAME,
      address,
      ...(left ? { left } : {}),
    })),
    ...(cache.size === 0 ? failure(CLUSTER_NAME) : {}),
  };
}
