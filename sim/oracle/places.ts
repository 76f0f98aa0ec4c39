/**
 * What a server fetches at once of what others have told it: a few images of each base directory, so that a new server has some
 * of them soon, and not parts of all.
 */
import { MILLISECOND } from "../world/timeline.ts";
import type { Judge } from "./judge.ts";
import { Violation } from "./violation.ts";

export type PlaceLimits = {
  /** Images of one base directory at once. */
  readonly ofBaseMax: number;
  /** After so many milliseconds without a block a download keeps no place. */
  readonly idleMs: number;
};

export type Places = Judge<"started" | "said">;

const ENDS = ["download_done", "download_aborted", "download_superseded"];
/** Of the time after which a download counts as idle: clocks may be fast. */
const SHARE = 0.9;
/** A slow disk takes so long for an upload record, in virtual microseconds. */
const STORING = 2_000 * MILLISECOND;

export function createPlaces({ ofBaseMax, idleMs }: PlaceLimits): Places {
  /** By server, when each path was taken from others. */
  const taken = new Map<string, Map<string, number>>();
  const news = new Set<string>();
  /**
   * When a path was taken for a download that a newer version has replaced: that version has its place. Null: the upload of a client,
   * which needs none.
   */
  const replaced = new Map<string, number | null>();
  /** When the last upload of a client at a path was complete. */
  const endedAt = new Map<string, number>();
  const ofHost = (host: string): Map<string, number> => {
    const known = taken.get(host) ?? new Map<string, number>();
    taken.set(host, known);
    return known;
  };
  return {
    started: (host) => void taken.delete(host),
    said({ host, mark, path, time }) {
      const paths = ofHost(host);
      const learnt = `${host} ${path}`;
      const before = paths.get(path);
      if (mark === "download_superseded") replaced.set(learnt, before ?? null);
      // It may end while the newer version, which was let in for it, is still being stored.
      if (mark === "download_done" && before === undefined) endedAt.set(learnt, time);
      if (ENDS.includes(mark)) paths.delete(path);
      if (mark === "upload_learnt") news.add(learnt);
      // Of an image that is here only a signature may be new.
      if (mark !== "download_started") return;
      const isLate = time - (endedAt.get(learnt) ?? -Infinity) < STORING;
      const place = replaced.get(learnt) ?? (replaced.has(learnt) || isLate ? null : undefined);
      replaced.delete(learnt);
      if (!news.delete(learnt) || place === null) return;
      paths.set(path, place ?? time);
      const base = path.slice(0, path.lastIndexOf("/") + 1);
      const since = time - idleMs * SHARE * MILLISECOND;
      const alike = [...paths].filter(
        ([each, at]) => each.startsWith(base) && !each.slice(base.length).includes("/") && at > since,
      );
      if (alike.length > ofBaseMax)
        throw new Violation("too_many", `${host} downloads ${alike.length} images of ${base} at once`);
    },
  };
}
