/** What readers learn from the modification times of visible files: other content of a path has a later one. */
import type { Subtree } from "../disk/trees.ts";
import { equalFileBytes, type FileBytes } from "../disk/file-bytes.ts";
import { placeOf } from "./ledger.ts";
import { Violation } from "./violation.ts";

const AHEAD_SECONDS_MAX = 60;
/** After a clock was set back further than this, a file that is later than the one before is ahead of the clock. */
const AHEAD_STEP_MS_MAX = 5_000;
/** And further than this, new files are near the clock, whatever was there. */
const STEP_MS_MAX = 500_000;

type Clocked = {
  readonly host: string;
  /** Its wall clock, in milliseconds since 1970. */
  readonly wall: () => number;
};

export type Times = {
  /** What a path shows after a change. `anew`: what it showed before does not count. */
  review(site: Clocked, path: string, now: Subtree | null, anew: boolean): void;
  clockSet(host: string, step: number): void;
  forget(host: string, path: string): void;
};

/** The content of a file when it was last there, the latest time that it ever had, and the latest before it had that content. */
type Seen = { readonly content: FileBytes; readonly latest: number; readonly other: number };
type Place = { subtree: Subtree | null; readonly files: Map<string, Seen> };

export function createTimes(): Times {
  const places = new Map<string, Place>();
  /** How far the clocks of servers were set back, in all. */
  const setBack = new Map<string, number>();

  function judge({ host, wall }: Clocked, path: string, before: Seen | undefined, modified: number): void {
    const step = setBack.get(host) ?? 0;
    if (step > STEP_MS_MAX) return;
    if (before !== undefined && modified <= before.latest)
      throw new Violation(
        "time_not_later",
        `${host} ${path} has new content, but its mtime ${modified} is not later than ${before.latest}`,
      );
    const ahead = modified - Math.floor(wall() / 1_000);
    if (ahead > AHEAD_SECONDS_MAX && step <= AHEAD_STEP_MS_MAX)
      throw new Violation("time_not_later", `${host} ${path} has an mtime ${ahead} s in the future`);
  }

  return {
    review(site, path, subtree, anew) {
      const name = placeOf(site.host, path);
      if (anew) places.delete(name);
      const place = places.get(name) ?? { subtree: null, files: new Map<string, Seen>() };
      places.set(name, place);
      if (place.subtree === subtree) return;
      place.subtree = subtree;
      for (const [file, entry] of subtree?.entries ?? []) {
        if (entry.kind !== "file") continue;
        const { content } = entry;
        const modified = Math.floor(entry.modified); // as web servers compare it
        const before = place.files.get(file);
        const isSame = before !== undefined && equalFileBytes(before.content, content);
        if (!isSame && !anew) judge(site, `${path}/${file}`, before, modified);
        // From A to B and back: the first A must not return with its time.
        const other = (isSame ? before.other : before?.latest) ?? -1;
        if (isSame && modified <= other) judge(site, `${path}/${file}`, before, modified);
        place.files.set(file, { content, latest: Math.max(before?.latest ?? 0, modified), other });
      }
    },
    clockSet(host, step) {
      setBack.set(host, (setBack.get(host) ?? 0) + Math.max(0, -step));
    },
    forget: (host, path) => void places.delete(placeOf(host, path)),
  };
}
