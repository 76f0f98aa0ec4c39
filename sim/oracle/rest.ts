/**
 * Servers that agree are at rest: they ask each other for nothing, send what a round takes, and keep nothing that was
 * only on the way.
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
  /** From here on all is expected to be quiet. */
  begin(sites: readonly Site[], time: number): void;
  end(end: RestEnd): void;
};

export type RestEnd = {
  readonly sites: readonly Site[];
  readonly time: number;
  /** Between two rounds of gossip, in virtual microseconds; and peers that each tells its news in one. */
  readonly round: number;
  readonly fanout: number;
  /** Servers that there were at any time: one that is in a peer file and never answers gets packets in every round. */
  readonly servers: number;
  /** Paths that some client waits for: it is told by packets of its own, each with an answer. */
  readonly awaited: number;
  /** Paths that any client has waited for: a server that was away is told of them all, and each packet is answered. */
  readonly paths: number;
  /** How many peers a server lists that answer it never, because no peer file names it: it greets them all. */
  readonly unheard: (host: string) => number;
};

/** Old news that were long on their way may still be asked about. */
const QUESTIONS_MAX = 2;
const ANSWERS_EACH = 3; // of one path, to one peer, in one round
const ANSWERS_MAX = 4; // packets of one path that answer what was long on its way
const ANSWERED_WITHIN = 12 * SECOND;
const MENDED_WITHIN = 30 * SECOND;
const SPREAD_WITHIN = 15 * SECOND; // a question that was lost is asked again after ten

export type RestOptions = {
  readonly ledger: Ledger;
  readonly traffic: Traffic;
  readonly questions: Questions;
  readonly trees: Pick<Trees, "hasLost" | "isDamaged" | "isReadable" | "shownAt">;
  readonly spares: Pick<Spares, "staying">;
  readonly db: RootName;
  /** Replaced versions of a path that a server keeps. */
  readonly versionsOf: (host: string) => number;
};

export function createRest({ ledger, traffic, questions, trees, spares, db, versionsOf }: RestOptions): Rest {
  const untidy = new Set<string>();
  /** Where a call of the disk has ever failed: what a commit has left without its state is kept like a directory of others. */
  const everFailed = new Set<string>();
  const asked = new Map<string, number>();
  const fetched = new Map<string, number>();
  /** How often each has found an image damaged, at any time: it fetches that again. */
  const damaged = new Map<string, number>();
  /** What each has found damaged and not fetched again since, by server and path, and when it has. */
  const foundAt = new Map<string, { readonly host: string; readonly path: string; readonly time: number }>();
  const sentBefore = new Map<string, number>();
  let began = 0;

  function checkNames(site: Site): void {
    const { host, disk, root, key } = site;
    if (untidy.has(host)) return;
    // Without their states, images look like directories of others.
    const hasLost = ledger.pathsBelow(key).some((path) => trees.hasLost(host, path));
    const { isDamaged } = trees;
    const presentAt = (each: string, path: string): readonly string[] =>
      trees.shownAt(each, path).ids.flatMap((id) => ledger.signed.get(id)?.image ?? []);
    const kept = keptTrees(site, { ledger, db, most: versionsOf(host), presentAt, isDamaged });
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
   * Otherwise they would ask each other for their listings again as soon as they have forgotten those. What was news a
   * moment ago may not be everywhere: if only a signature is new, no other server asks whether it has come.
   */
  function checkSaid(sites: readonly Site[], now: number): void {
    const paths = sites.flatMap(({ key }) => ledger.pathsBelow(key));
    for (const base of new Set(paths.map((path) => path.slice(0, path.lastIndexOf("/"))))) {
      const said = new Map<string, string>();
      let since = 0;
      for (const { host } of sites) {
        const last = questions.lastSaid(host, base);
        if (last === null) continue;
        said.set(last.digest, host);
        since = Math.max(since, last.since);
      }
      const [one, other] = said.values();
      if (other !== undefined && now - since >= SPREAD_WITHIN)
        throw new Violation("not_at_rest", `${one} and ${other} have different listings of ${base}`);
    }
  }

  /** A server that has found an image damaged fetches it from a server that has it whole. */
  function checkMended(sites: readonly Site[], now: number): void {
    for (const { host, path, time } of foundAt.values()) {
      const { ids, spoilt } = trees.shownAt(host, path);
      if (!spoilt || now - time < MENDED_WITHIN || !sites.some((site) => site.host === host)) continue;
      const isWhole = sites.some((site) => {
        const there = trees.shownAt(site.host, path);
        return !there.spoilt && trees.isReadable(site.host) && there.ids.some((id) => ids.includes(id));
      });
      if (isWhole)
        throw new Violation("not_converged", `${host} detected damage in ${path}, but did not repair it`);
    }
  }

  return {
    started(host) {
      untidy.delete(host);
      // A start ends what a repair has begun, and looks for itself.
      for (const [place, found] of foundAt) if (found.host === host) foundAt.delete(place);
    },
    claimed({ host, mark, path, time }) {
      if (mark === "disk_failed" || mark === "problem") untidy.add(host);
      if (mark === "image_damaged") {
        damaged.set(host, (damaged.get(host) ?? 0) + 1);
        const place = placeOf(host, path);
        if (!foundAt.has(place)) foundAt.set(place, { host, path, time });
      }
      if (mark === "download_done") foundAt.delete(placeOf(host, path)); // what is changed after that it has not seen
      if (mark === "listing_asked") asked.set(host, (asked.get(host) ?? 0) + 1);
      if (mark === "download_started") fetched.set(host, (fetched.get(host) ?? 0) + 1);
    },
    // What could not be removed is removed by the next start.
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
    end({ sites, time, round, fanout: peers, servers, awaited, paths, unheard }) {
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
        // In a large cluster it takes more rounds until all servers have heard that no client waits any more.
        const toTellAll = servers * Math.ceil(Math.log2(servers));
        const waits = toTellAll > peers * rounds ? paths : awaited;
        const fanout = Math.min(peers, servers - 1) * (1 + ANSWERS_EACH * waits);
        const most =
          (fanout + 2 * unheard(host) + servers - sites.length + questions) * rounds +
          ANSWERS_MAX * Math.max(1, paths);
        if (packets > most)
          throw new Violation("not_at_rest", `${host} sent ${packets} datagrams in ${rounds} rounds`);
        const waiting = traffic.unanswered(host);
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
