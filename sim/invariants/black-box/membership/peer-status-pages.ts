/**
 * Compares each server's `/peers/` status page with the real cluster membership, and checks that a `num-levels`
 * mismatch is reported.
 */
import { utf8Decode } from "../../../../kernel/core/base/text.ts";
import { type CheckedServer, Violation } from "../oracle.ts";
import { type KnownPeer, type LiveServer, findPeerViewError } from "./peer-views.ts";
import { SECOND } from "../../../world/hosts/timeline.ts";
import type { SimulatedCluster } from "../../../runner/cluster/cluster-state.ts";

/**
 * Grace period for learning new machine IDs. A server queries an address at most every ten seconds, and two IDs may
 * have changed.
 */
const MACHINE_ID_GRACE_MICROS = 30 * SECOND;

export function checkPeerViews(cluster: SimulatedCluster, servers: readonly CheckedServer[]): void {
  const { world } = cluster;
  if (findWrongView(cluster, servers) === null) return;
  world.runUntil(world.timeline.now() + MACHINE_ID_GRACE_MICROS);
  const wrong = findWrongView(cluster, servers);
  if (wrong !== null) throw new Violation("wrong_view", wrong);
}

function findWrongView(
  { nodes, left, world }: SimulatedCluster,
  servers: readonly CheckedServer[],
): string | null {
  const members: readonly LiveServer[] = servers.flatMap(({ host }) => {
    const node = nodes.get(host);
    if (node === undefined || left.has(host)) return [];
    return [{ ...node, host, peers: node.peers.map(({ address }) => address) }];
  });
  for (const member of members) {
    const page = world.host(member.host)?.station.handler.page("/peers/") ?? null;
    const wrong = page === null ? null : findPeerViewError(member, parsePeersPage(page), members);
    if (wrong !== null) return wrong;
  }
  return null;
}

function parsePeersPage(page: Uint8Array): readonly KnownPeer[] {
  const peers = JSON.parse(utf8Decode(page) ?? "{}") as Record<string, { readonly addr: string }>;
  return Object.entries(peers).map(([machine, { addr }]) => ({ machine, address: addr }));
}

/**
 * Grace period for reporting a `num-levels` mismatch. The problem is listed for as long as peers advertise the
 * incompatible images.
 */
const MISMATCH_GRACE_MICROS = 15 * SECOND;

/**
 * Checks that a server reports a problem if it gets no images because its `num-levels` differs from that of its peers.
 */
export function checkLevelMismatchReported(
  cluster: SimulatedCluster,
  servers: readonly CheckedServer[],
): void {
  const { world, oracle } = cluster;
  const findUnreported = (): CheckedServer | undefined =>
    servers.find(
      (server) =>
        server.levels > 0 &&
        oracle.hasImagesOfOtherLevels(server, servers) &&
        !problemsAt(cluster, server.host).includes(`num-levels of ${server.key}`),
    );
  if (findUnreported() === undefined) return;
  world.runUntil(world.timeline.now() + MISMATCH_GRACE_MICROS);
  const server = findUnreported();
  if (server !== undefined)
    throw new Violation(
      "problem_untold",
      `${server.host} receives no images because its num-levels differs, but reports no problem`,
    );
}

function problemsAt({ world }: SimulatedCluster, host: string): readonly string[] {
  const page = world.host(host)?.station.handler.page("/status/") ?? null;
  const { problems = [] } = JSON.parse((page === null ? null : utf8Decode(page)) ?? "{}") as {
    readonly problems?: readonly { readonly about: string }[];
  };
  return problems.map(({ about }) => about);
}
