/**
 * Merges hosts that the user has named as separate clusters, but that belong to one. Otherwise a conditional change would
 * compete with itself there, and be reported as superseded although it is live.
 *
 * A wrong merge would leave a cluster unchanged, so it needs proof. Cloned clusters share machine IDs, and separate networks
 * share addresses. Either both must match, or one host must reach the other's process through its relay. A host that does not
 * respond stays separate.
 */
import { parseRelayResponse, printRelayRequest } from "../../boundary/status/relay.ts";
import { parseServerStatus, type ServerStatus } from "../../boundary/status/server-status.ts";
import { parsePeersPage } from "../../boundary/status/status-page-parser.ts";
import type { Address } from "../../core/model/ids.ts";
import type { ClusterJob } from "../upload/state.ts";
import { awaitTask, runTask, startTask, type TaskOf, type UpdateRoutine } from "./routine.ts";

type IdentifiedHost = Pick<ServerStatus, "machine" | "run"> & {
  readonly cluster: ClusterJob;
  readonly address: Address;
  readonly peers: ReadonlyMap<string, { readonly addr: string }>;
};

/** A merged cluster keeps the name and the position of its first part. */
export function* mergeClusters(clusters: readonly ClusterJob[]): UpdateRoutine<readonly ClusterJob[]> {
  const hosts = yield* identifyHosts(clusters);
  const groups = new Map(clusters.map((cluster) => [cluster, [cluster]]));
  for (const host of hosts)
    for (const other of hosts) {
      const [ours = [], theirs = []] = [groups.get(host.cluster), groups.get(other.cluster)];
      if (ours === theirs || !(yield* isInClusterOf(host, other))) continue;
      const merged = clusters.filter((each) => ours.includes(each) || theirs.includes(each));
      for (const each of merged) groups.set(each, merged);
    }
  return [...groups].flatMap(([cluster, group]) =>
    group[0] === cluster ? { ...cluster, entryPoints: group.flatMap(({ entryPoints }) => entryPoints) } : [],
  );
}

/** The requests travel with the handshakes of the connections that the change needs anyway. */
function* identifyHosts(clusters: readonly ClusterJob[]): UpdateRoutine<readonly IdentifiedHost[]> {
  const lookups: [ClusterJob, TaskOf<"resolve">][] = [];
  for (const cluster of clusters)
    for (const name of cluster.entryPoints) lookups.push([cluster, yield* startTask("resolve", { name })]);
  const queries: [ClusterJob, TaskOf<"page">, TaskOf<"page">][] = [];
  for (const [cluster, lookup] of lookups)
    for (const address of yield* awaitTask(lookup))
      queries.push([
        cluster,
        yield* startTask("page", { address, target: "/status/" }),
        yield* startTask("page", { address, target: "/peers/" }),
      ]);
  const hosts: IdentifiedHost[] = [];
  for (const [cluster, status, peerList] of queries) {
    const page = yield* awaitTask(status);
    const peers = new Map(parsePeersPage((yield* awaitTask(peerList)) ?? {}));
    if (page !== null)
      hosts.push({ ...parseServerStatus(page), cluster, address: status.request.address, peers });
  }
  return hosts;
}

function* isInClusterOf(
  host: IdentifiedHost,
  { address, machine, run }: IdentifiedHost,
): UpdateRoutine<boolean> {
  const listed = host.peers.get(machine ?? "")?.addr as Address | undefined;
  if (listed === address || (run !== null && run === host.run)) return true;
  if (listed === undefined || run === null) return false;
  const target = printRelayRequest({ address: listed, machine, pages: ["/status/"], isRetry: false });
  const [relayed] = parseRelayResponse(yield* runTask("page", { address: host.address, target }), 1) ?? [];
  return relayed?.page?.["run"] === run;
}
