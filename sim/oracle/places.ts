/**
 * Checks the limit on concurrent downloads from peers in each base directory.
 *
 * The limit lets a new server complete a few images quickly, instead of holding parts of all of them.
 */
import { MILLISECOND } from "../world/timeline.ts";
import type { Judge } from "./judge.ts";
import { Violation } from "./violation.ts";

export type PlaceLimits = {
  /** Maximum number of concurrent downloads per base directory. */
  readonly perBaseMax: number;
  /** A download releases its slot after this many milliseconds without receiving a block. */
  readonly idleMs: number;
};

export type Places = Judge<"started" | "said">;

const ENDS = ["download_done", "download_aborted", "download_superseded"];
/** Fraction of the idle timeout that the checker relies on, because a server's clock may run fast. */
const SHARE = 0.9;
/** Time that a slow disk needs to write an upload record, in virtual microseconds. */
const STORING = 2_000 * MILLISECOND;

export function createPlaces({ perBaseMax: ofBaseMax, idleMs }: PlaceLimits): Places {
  /** By server and path: the time at which a download from peers took its slot. */
  const taken = new Map<string, Map<string, number>>();
  const news = new Set<string>();
  /**
   * For each superseded download, the time at which it took the slot that the newer version inherits. The value is null
   * for a client's upload, which needs no slot.
   */
  const replaced = new Map<string, number | null>();
  /** By host and path: the time at which the last client upload completed. */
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
      // A client's upload may complete while the upload record of the newer version that was admitted to supersede it
      // is still being written.
      if (mark === "download_done" && before === undefined) endedAt.set(learnt, time);
      if (ENDS.includes(mark)) paths.delete(path);
      if (mark === "upload_learnt") news.add(learnt);
      // A version that only adds a signature to an existing image starts no download, and so takes no slot.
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
