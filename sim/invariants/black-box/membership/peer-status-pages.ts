/**
 * Compares each server's `/peers/` status page with the real cluster membership, and checks that a `num-levels`
 * mismatch is reported.
 */
import { type LiveServer, findPeerViewError } from "./peer-views.ts";
import { SECOND } from "../../../world/hosts/timeline.ts";
import type { SimulatedCluster } from "../../../runner/cluster/cluster-state.ts";
import type { CheckedServer } from "../storage/published-trees.ts";
import { Violation, type ViolationCode } from "../../violation.ts";
import type { World } from "../../../world/hosts/world.ts";
import { pathDepthOf } from "../upload-ledger.ts";
import { problemsAt, readStatusPage } from "../../white-box/checker.ts";

/**
 * Grace period for learning new machine IDs. A server queries an address at most every ten seconds, and two IDs may
 * have changed.
 */
const MACHINE_ID_GRACE_MICROS = 30 * SECOND;

type PeersPage = Readonly<Record<string, { readonly addr: string }>>;

export function checkPeerViews(cluster: SimulatedCluster, servers: readonly CheckedServer[]): void {
  checkWithin(cluster.world, MACHINE_ID_GRACE_MICROS, "wrong_view", () => findWrongView(cluster, servers));
}

/** If `find` describes an error, runs the world for a grace period, and fails if it still does. */
function checkWithin(world: World, micros: number, code: ViolationCode, find: () => string | null): void {
  if (find() === null) return;
  world.runUntil(world.timeline.now() + micros);
  const error = find();
  if (error !== null) throw new Violation(code, error);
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
    const page = readStatusPage(world.host(member.host), "/peers/") as PeersPage | null;
    const known = Object.entries(page ?? {}).map(([machine, { addr }]) => ({ machine, address: addr }));
    const wrong = page === null ? null : findPeerViewError(member, known, members);
    if (wrong !== null) return wrong;
  }
  return null;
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
  const { ledger, trees } = cluster.oracle;
  const isHeld = (path: string): boolean =>
    servers.some(
      ({ host, levels }) => levels === pathDepthOf(path) && trees.shownAt(host, path).ids.length > 0,
    );
  function isUnreported({ host, key, levels }: CheckedServer): boolean {
    const isMismatched = ledger.pathsBelow(key).some((path) => pathDepthOf(path) !== levels && isHeld(path));
    return (
      levels > 0 && isMismatched && !problemsAt(cluster.world.host(host)).includes(`num-levels of ${key}`)
    );
  }
  checkWithin(cluster.world, MISMATCH_GRACE_MICROS, "problem_untold", () => {
    const host = servers.find(isUnreported)?.host;
    return host === undefined
      ? null
      : `${host} receives no images because its num-levels differs, but reports no problem`;
  });
}
