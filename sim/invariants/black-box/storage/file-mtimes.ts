/**
 * Checks that a published file gets a later mtime whenever its content changes, because readers use the mtime to detect
 * changes.
 */
import type { Subtree } from "../../../world/disk/state/subtree-cache.ts";
import { equalFileBytes, type FileBytes } from "../../../world/disk/state/file-bytes.ts";
import { Violation } from "../../violation.ts";
import { locationKey, getOrCreate } from "../../tables.ts";

const AHEAD_SECONDS_MAX = 60;
/** If the clock was stepped back by more than this, increasing mtimes may legitimately be ahead of the clock. */
const AHEAD_STEP_MS_MAX = 5_000;
/** If the clock was stepped back by more than this, new files get the current time regardless of earlier mtimes. */
const STEP_MS_MAX = 500_000;

type HostClock = { readonly host: string; readonly wall: () => number };

export type MtimeChecker = {
  /** Checks the mtimes in the tree at a path after a change. If `reset` is true, earlier versions are disregarded. */
  review(server: HostClock, path: string, now: Subtree | null, reset: boolean): void;
  clockSet(host: string, step: number): void;
  forget(host: string, path: string): void;
};

/**
 * The history of one file: its current content, its highest mtime so far (`latest`), and its highest mtime with any
 * earlier content (`other`).
 */
type FileHistory = { readonly content: FileBytes; readonly latest: number; readonly other: number };
type PathHistory = { subtree: Subtree | null; readonly files: Map<string, FileHistory> };

export function createMtimeChecker(): MtimeChecker {
  const histories = new Map<string, PathHistory>();
  /** Total milliseconds by which each server's clock has been stepped back. */
  const setBack = new Map<string, number>();

  function checkMtime(
    { host, wall }: HostClock,
    path: string,
    before: FileHistory | undefined,
    modified: number,
  ): void {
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
    review(server, path, subtree, reset) {
      const name = locationKey(server.host, path);
      if (reset) histories.delete(name);
      const history = getOrCreate(histories, name, () => ({ subtree: null, files: new Map() }));
      if (history.subtree === subtree) return;
      history.subtree = subtree;
      for (const [file, entry] of subtree?.entries ?? []) {
        if (entry.kind !== "file") continue;
        const { content } = entry;
        const modified = Math.floor(entry.modified); // web servers compare mtimes in whole seconds
        const before = history.files.get(file);
        const isSame = before !== undefined && equalFileBytes(before.content, content);
        if (!isSame && !reset) checkMtime(server, `${path}/${file}`, before, modified);
        // If the content changes from A to B and back to A, the file must not regain its original mtime.
        const other = (isSame ? before.other : before?.latest) ?? -1;
        if (isSame && modified <= other) checkMtime(server, `${path}/${file}`, before, modified);
        history.files.set(file, { content, latest: Math.max(before?.latest ?? 0, modified), other });
      }
    },
    clockSet(host, step) {
      setBack.set(host, (setBack.get(host) ?? 0) + Math.max(0, -step));
    },
    forget: (host, path) => void histories.delete(locationKey(host, path)),
  };
}
