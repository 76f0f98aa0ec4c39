/**
 * A download takes the time that its lines need, and a known time more for each connection that breaks. Judged in scripts that have
 * no other faults: elsewhere the bound of convergence is the only one, and hides lost minutes.
 */
import { DEFAULT_LIMITS } from "../../kernel/config.ts";
import { Violation } from "../oracle/oracle.ts";
import { contentBytes } from "../disk/content.ts";
import { deedOf, type Verb } from "../script/script.ts";
import { MILLISECOND, SECOND } from "../world/timeline.ts";
import { contentAt, hasOnly, type Watched, type Watcher } from "./watcher.ts";

/** What each break may cost: the pause before the next attempt; a request without an answer; the supervisor and a round. */
const BREAKS: Readonly<Partial<Record<Verb["kind"], number>>> = {
  reset: 2 * DEFAULT_LIMITS.retryMs * MILLISECOND,
  halve: (DEFAULT_LIMITS.requestMs + 2 * DEFAULT_LIMITS.retryMs) * MILLISECOND,
  restart: 5 * SECOND,
};
/** For the index, the stage and the commit. */
const BEGIN_AND_END = 1.5 * SECOND;
/** Frames, repeated packets, and blocks that were on a line when it broke. */
const OVERHEAD = 1.3;

export function watchLostTime(cluster: Watched): Watcher {
  const { script, world, nodes } = cluster;
  const { hooks, clean, limits = {}, uploadRate = Infinity, downloadRate = Infinity } = script.cluster;
  const deeds = script.lines.map(({ verb }) => deedOf(verb));
  const uploads = deeds.filter((deed) => deed.kind === "upload");
  const isPlain =
    hasOnly(script, ["upload", "rate", "run", "look", "disable", "reset", "halve", "restart", "cut"]) &&
    // A client may reach only some servers.
    deeds.every(
      (deed) =>
        deed.kind !== "cut" ||
        (deed.from === uploads[0]?.client && !["*", ...uploads[0].to].includes(deed.to)),
    ) &&
    [hooks, clean].every((each) => each === undefined) &&
    Object.keys(limits).every((name) => name === "followBlocksMin") &&
    uploads.length === 1 &&
    uploads[0]?.canary === undefined;
  if (!isPlain) return {};
  const lost = deeds.reduce((sum, { kind }) => sum + (BREAKS[kind] ?? 0), 0);
  /** By server, its download. */
  const running = new Map<string, { readonly bytes: number; readonly since: number }>();
  /** In bytes a second, of all lines that there have been. */
  let [up, down] = [uploadRate, downloadRate];

  /** One slow line may have to give the image to every server. */
  function boundOf(bytes: number): number {
    for (const { station } of world.hosts()) {
      up = Math.min(up, station.up.bitsPerSecond / 8);
      down = Math.min(down, station.down.bitsPerSecond / 8);
    }
    return BEGIN_AND_END + lost + OVERHEAD * SECOND * bytes * Math.max(nodes.size / up, 1 / down);
  }

  function judge(name: string): void {
    const download = running.get(name);
    if (download === undefined) return;
    const [took, bound] = [world.timeline.now() - download.since, boundOf(download.bytes)];
    if (took <= bound) return;
    const seconds = (micros: number): string => (micros / SECOND).toFixed(1);
    throw new Violation(
      "time_lost",
      `${name} took ${seconds(took)} s for a download that should take at most ${seconds(bound)} s`,
    );
  }

  return {
    started: ({ name }) => void running.delete(name),
    said({ name }, { mark, path, image }) {
      if (mark === "download_started")
        running.set(name, {
          bytes: contentBytes(contentAt(cluster, path, image)),
          since: world.timeline.now(),
        });
      if (mark !== "download_done") return;
      judge(name);
      running.delete(name);
    },
    looked: ({ name }) => judge(name),
  };
}
