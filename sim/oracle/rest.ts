/**
 * Checks that a converged cluster is quiescent: servers request nothing from each other, send only routine gossip, and
 * leave no temporary files.
 */
import type { RootName } from "../../kernel/storage/call.ts";
import { holdsForeign } from "../disk/foreign.ts";
import { SECOND } from "../world/timeline.ts";
import type { Judge } from "./judge.ts";
import { type Ledger, placeOf } from "./ledger.ts";
import type { Questions } from "./questions.ts";
import type { Spares } from "./spares.ts";
import type { Traffic } from "./traffic.ts";
import type { Site, Trees } from "./trees.ts";
import { keptTrees } from "./versions.ts";
import { Violation } from "./violation.ts";

export type Rest = Judge<"started" | "claimed" | "disturbed"> & {
  /** Starts the period during which the servers must be idle. */
  begin(sites: readonly Site[], time: number): void;
  end(end: RestEnd): void;
};

export type RestEnd = {
  readonly checkedServers: readonly Site[];
  readonly time: number;
  /** The gossip interval in virtual microseconds, and the number of peers that a server gossips to in each round. */
  readonly round: number;
  readonly fanout: number;
  /** Number of servers that ever existed. A listed server that never responds is sent a packet in every round. */
  readonly servers: number;
  /** Number of paths that a client is waiting for. Each causes extra packets, which are all acknowledged. */
  readonly awaited: number;
  /**
   * Number of paths that any client has ever waited for. A returning server is notified of all of them, and
   * acknowledges each packet.
   */
  readonly paths: number;
  /**
   * Returns the number of listed peers that never respond because their own peer files omit this server. It keeps
   * sending greetings to them.
   */
  readonly unresponsivePeers: (host: string) => number;
};

/** Number of listing requests allowed in an idle cluster, because delayed gossip can still trigger some. */
const QUESTIONS_MAX = 2;
const ANSWERS_EACH = 3; // packets per awaited path, peer and round
const ANSWERS_MAX = 4; // packets per path in response to delayed gossip
const ANSWERED_WITHIN = 12 * SECOND;
const MENDED_WITHIN = 30 * SECOND;
const SPREAD_WITHIN = 15 * SECOND; // a lost request is retried after ten seconds

export type RestOptions = {
  readonly ledger: Ledger;
  readonly traffic: Traffic;
  readonly listingRequests: Questions;
  readonly trees: Pick<Trees, "hasLost" | "isDamaged" | "isReadable" | "shownAt">;
  readonly spares: Pick<Spares, "staying">;
  readonly db: RootName;
  /** Returns the number of replaced versions that a server retains per path. */
  readonly versionsOf: (host: string) => number;
};

export function createRest({ ledger, traffic, listingRequests: questions, trees, spares, db, versionsOf }: RestOptions): Rest {
  const untidy = new Set<string>();
  /**
   * Servers on which a disk call has ever failed. A tree that a failed commit left without a state file is preserved as
   * a foreign directory.
   */
  const everFailed = new Set<string>();
  const asked = new Map<string, number>();
  const fetched = new Map<string, number>();
  /** Number of damaged images that each server has detected. Each of them justifies one more download. */
  const damaged = new Map<string, number>();
  /** Damaged images that were detected but not yet downloaded again, with the time of detection, by host and path. */
  const foundAt = new Map<string, { readonly host: string; readonly path: string; readonly time: number }>();
  const sentBefore = new Map<string, number>();
  let began = 0;

  function checkNames(site: Site): void {
    const { host, disk, root, key } = site;
    if (untidy.has(host)) return;
    // An image whose state file was lost looks like a directory that another program created.
    const hasLost = ledger.pathsBelow(key).some((path) => trees.hasLost(host, path));
    const { isDamaged } = trees;
    const presentAt = (each: string, path: string): readonly string[] =>
      trees.shownAt(each, path).ids.flatMap((id) => ledger.signed.get(id)?.image ?? []);
    const kept = keptTrees(site, { ledger, db, limit: versionsOf(host), presentAt, isDamaged });
    const spared = spares.staying(site, kept);
    for (const each of [root, db]) {
      const tree = disk.tree(each);
      for (const name of tree.keys()) {
        const own = name.split("/").at(-1) ?? "";
        const isKept =
          own.startsWith(".tmp.foreign.") &&
          (hasLost || everFailed.has(host) || holdsForeign(tree.keys(), name));
        if (own.startsWith(".tmp.") && !isKept && !kept.has(own) && !spared.has(name))
          throw new Violation("not_at_rest", `${host} left the temporary entry ${name} in ${each}`);
      }
    }
  }

  /**
   * Checks that all servers gossip the same digests, because otherwise they would keep requesting each other's
   * listings. Recent changes get a grace period: if only a signature is new, no server checks that its peers have
   * received it.
   */
  function checkSaid(sites: readonly Site[], now: number): void {
    const paths = sites.flatMap(({ key }) => ledger.pathsBelow(key));
    for (const base of new Set(paths.map((path) => path.slice(0, path.lastIndexOf("/"))))) {
      const said = new Map<string, string>();
      let since = 0;
      for (const { host } of sites) {
        const last = questions.lastDigest(host, base);
        if (last === null) continue;
        said.set(last.digest, host);
        since = Math.max(since, last.since);
      }
      const [one, other] = said.values();
      if (other !== undefined && now - since >= SPREAD_WITHIN)
        throw new Violation("not_at_rest", `${one} and ${other} have different listings of ${base}`);
    }
  }

  /** Checks that a server has repaired each damaged image that it detected, if a peer has an intact copy. */
  function checkMended(sites: readonly Site[], now: number): void {
    for (const { host, path, time } of foundAt.values()) {
      const { ids, isCorrupted: spoilt } = trees.shownAt(host, path);
      if (!spoilt || now - time < MENDED_WITHIN || !sites.some((site) => site.host === host)) continue;
      const isWhole = sites.some((site) => {
        const there = trees.shownAt(site.host, path);
        return !there.isCorrupted && trees.isReadable(site.host) && there.ids.some((id) => ids.includes(id));
      });
      if (isWhole)
        throw new Violation("not_converged", `${host} detected damage in ${path}, but did not repair it`);
    }
  }

  return {
    started(host) {
      untidy.delete(host);
      // A restart cancels any repair in progress, and the server must detect the damage again.
      for (const [place, found] of foundAt) if (found.host === host) foundAt.delete(place);
    },
    claimed({ host, mark, path, time }) {
      if (mark === "disk_failed" || mark === "problem") untidy.add(host);
      if (mark === "image_damaged") {
        damaged.set(host, (damaged.get(host) ?? 0) + 1);
        const place = placeOf(host, path);
        if (!foundAt.has(place)) foundAt.set(place, { host, path, time });
      }
      // Damage after this download has not been detected yet.
      if (mark === "download_done") foundAt.delete(placeOf(host, path));
      if (mark === "listing_asked") asked.set(host, (asked.get(host) ?? 0) + 1);
      if (mark === "download_started") fetched.set(host, (fetched.get(host) ?? 0) + 1);
    },
    // After a disk fault, temporary files may remain until the next start removes them.
    disturbed(host) {
      untidy.add(host);
      everFailed.add(host);
    },
    begin(sites, time) {
      began = time;
      asked.clear();
      fetched.clear();
      for (const { host } of sites) sentBefore.set(host, traffic.datagrams(host));
    },
    end({ checkedServers: sites, time, round, fanout: peers, servers, awaited, paths, unresponsivePeers: unheard }) {
      checkSaid(
        sites.filter(({ host }) => unheard(host) === 0),
        time,
      );
      checkMended(sites, time);
      const rounds = Math.ceil((time - began) / round) + 1;
      for (const site of sites) {
        const { host } = site;
        const questions = asked.get(host) ?? 0;
        if (questions > QUESTIONS_MAX)
          throw new Violation("not_at_rest", `${host} requested ${questions} listings in ${rounds} rounds`);
        if ((fetched.get(host) ?? 0) > (damaged.get(host) ?? 0))
          throw new Violation("not_at_rest", `${host} is still downloading although all servers agree`);
        const packets = traffic.datagrams(host) - (sentBefore.get(host) ?? 0);
        // In a large cluster, gossip needs more rounds to notify every server that no client is waiting any more.
        const toTellAll = servers * Math.ceil(Math.log2(servers));
        const waits = toTellAll > peers * rounds ? paths : awaited;
        const fanout = Math.min(peers, servers - 1) * (1 + ANSWERS_EACH * waits);
        const most =
          (fanout + 2 * unheard(host) + servers - sites.length + questions) * rounds +
          ANSWERS_MAX * Math.max(1, paths);
        if (packets > most)
          throw new Violation("not_at_rest", `${host} sent ${packets} datagrams in ${rounds} rounds`);
        const waiting = traffic.oldestPendingRequest(host);
        if (waiting !== null && time - waiting.since > ANSWERED_WITHIN)
          throw new Violation(
            "wrong_answer",
            `${host} has not responded to ${waiting.type} for ${time - waiting.since} us`,
          );
        checkNames(site);
      }
    },
  };
}
