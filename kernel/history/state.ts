/** State of the retained versions: replaced versions that stay on the disk, so that a rollback needs no download. */
import type { Version } from "../catalog/version.ts";
import type { DirectoryConfig } from "../config.ts";
import type { ImageId, MonoMs, Now, VPath } from "../ids.ts";

export type HistoryState = {
  /** Retained versions of each path, newest first. Paths without retained versions have no entry. */
  readonly retained: Map<VPath, readonly KeptVersion[]>;
  /** Number of paths that retain each image. Index garbage collection must keep these images' indexes. */
  readonly uses: Map<ImageId, number>;
  /** A lowered `keep-versions` takes effect only after this time, since the settings file may be missing briefly. */
  enforceLimitsFrom: MonoMs;
  /** Estimates of reclaimable space, keyed by the stage of the download that needs it (see `eviction.ts`). */
  readonly estimates: Map<string, ReclaimEstimate>;
};

/** Estimate of the disk space that deleting the retained versions in `stages` would free. */
type ReclaimEstimate = {
  readonly stages: ReadonlySet<string>;
  /** Reclaimable bytes. Null while the disk request is in flight, and infinite if it failed. */
  bytes: number | null;
};

const LOWER_MS = 60_000;

export function versionsWait({ history }: { readonly history: HistoryState }, now: Now): void {
  history.enforceLimitsFrom = (now.mono + LOWER_MS) as MonoMs;
}

export type KeptVersion = {
  readonly version: Version;
  readonly directory: DirectoryConfig;
  /** The stage name under which the retained tree is stored. */
  readonly stage: string;
  /**
   * True if a user or a failed canary release rolled this version back. It is not a rollback target until it is
   * uploaded again.
   */
  readonly isTakenBack: boolean;
  /** Set if this server's `after` hook failed for the version. */
  readonly hasFailed?: true;
};

export type HistoryWaiting =
  | { readonly kind: "keep_version"; readonly path: VPath; readonly stage: string }
  | { readonly kind: "count_reclaimable"; readonly estimate: ReclaimEstimate }
  | { readonly kind: "forget_version" };

export function createHistory(): HistoryState {
  return { retained: new Map(), uses: new Map(), enforceLimitsFrom: 0 as MonoMs, estimates: new Map() };
}

export function keptAt({ retained: kept }: HistoryState, path: VPath): readonly KeptVersion[] {
  return kept.get(path) ?? [];
}

export function isKept(state: HistoryState, path: VPath, stage: string): boolean {
  return keptAt(state, path).some((each) => each.stage === stage);
}

export function putKept(state: HistoryState, path: VPath, versions: readonly KeptVersion[]): void {
  for (const { version } of keptAt(state, path)) count(state, version.image, -1);
  for (const { version } of versions) count(state, version.image, 1);
  if (versions.length === 0) state.retained.delete(path);
  else state.retained.set(path, versions);
}

function count({ uses }: HistoryState, image: ImageId, by: number): void {
  const left = (uses.get(image) ?? 0) + by;
  if (left === 0) uses.delete(image);
  else uses.set(image, left);
}
