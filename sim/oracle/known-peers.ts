/**
 * Compares each server's `/peers/` status page with the real cluster membership, and checks that a `num-levels`
 * mismatch is reported.
 */
import { utf8Decode } from "../../kernel/text.ts";
import type { Cluster } from "../run/cluster.ts";
import { type Site, Violation } from "./oracle.ts";
import { type KnownPeer, type Member, wrongIn } from "./views.ts";
import { SECOND } from "../world/timeline.ts";

/**
 * Grace period for learning new machine IDs. A server queries an address at most every ten seconds, and two IDs may
 * have changed.
 */
const ASKED = 30 * SECOND;

export function judgeViews(cluster: Cluster, sites: readonly Site[]): void {
  const { world } = cluster;
  if (wrongView(cluster, sites) === null) return;
  world.runUntil(world.timeline.now() + ASKED);
  const wrong = wrongView(cluster, sites);
  if (wrong !== null) throw new Violation("wrong_view", wrong);
}

function wrongView({ nodes, left, world }: Cluster, sites: readonly Site[]): string | null {
  const members: readonly Member[] = sites.flatMap(({ host }) => {
    const node = nodes.get(host);
    if (node === undefined || left.has(host)) return [];
    return [{ ...node, host, peers: node.peers.map(({ address }) => address) }];
  });
  for (const member of members) {
    const page = world.host(member.host)?.station.handler.page("/peers/") ?? null;
    const wrong = page === null ? null : wrongIn(member, peersOn(page), members);
    if (wrong !== null) return wrong;
  }
  return null;
}

function peersOn(page: Uint8Array): readonly KnownPeer[] {
  const peers = JSON.parse(utf8Decode(page) ?? "{}") as Record<string, { readonly addr: string }>;
  return Object.entries(peers).map(([machine, { addr }]) => ({ machine, address: addr }));
}

/**
 * Grace period for reporting a `num-levels` mismatch. The problem is listed for as long as peers advertise the
 * incompatible images.
 */
const NAMED = 15 * SECOND;

/**
 * Checks that a server reports a problem if it gets no images because its `num-levels` differs from that of its peers.
 */
export function judgeLevels(cluster: Cluster, sites: readonly Site[]): void {
  const { world, oracle } = cluster;
  const silent = (): Site | undefined =>
    sites.find(
      (site) =>
        site.levels > 0 &&
        oracle.hasImagesOfOtherLevels(site, sites) &&
        !problemsAt(cluster, site.host).includes(`num-levels of ${site.key}`),
    );
  if (silent() === undefined) return;
  world.runUntil(world.timeline.now() + NAMED);
  const site = silent();
  if (site !== undefined)
    throw new Violation(
      "problem_untold",
      `${site.host} receives no images because its num-levels differs, but reports no problem`,
    );
}

function problemsAt({ world }: Cluster, host: string): readonly string[] {
  const page = world.host(host)?.station.handler.page("/status/") ?? null;
  const { problems = [] } = JSON.parse((page === null ? null : utf8Decode(page)) ?? "{}") as {
    readonly problems?: readonly { readonly about: string }[];
  };
  return problems.map(({ about }) => about);
}
