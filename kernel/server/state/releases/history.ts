/** State of the retained versions: replaced versions that stay on the disk, so that a rollback needs no download. */
import { setNewest } from "../../../core/base/bounded-map.ts";
import type { Version } from "../../../reconciliation/version.ts";
import type { DirectoryConfig } from "../../../boundary/config.ts";
import type { CanaryPlan } from "../../../core/model/canary-plan.ts";
import type { BuildRef } from "../../../core/model/origin.ts";
import type { ImageId, MonoMs, Now, VPath } from "../../../core/model/ids.ts";

export type HistoryState = {
  /** Retained versions of each path, newest first. Paths without retained versions have no entry. */
  readonly retained: Map<VPath, readonly RetainedVersion[]>;
  /** When this process switched each path to its live image. Only images with a manifest have an entry. */
  readonly switchedAt: Map<VPath, MonoMs>;
  /** When this process last committed, re-signed or removed each path, oldest first. Only recent paths have an entry. */
  readonly changedAt: Map<VPath, MonoMs>;
  /** Number of paths that retain each image. Index garbage collection must keep these images' indexes. */
  readonly uses: Map<ImageId, number>;
  /**
   * A lowered `keep-versions` takes effect only after this time, so that a briefly missing `server.yaml` does not
   * delete retained versions.
   */
  enforceLimitsFrom: MonoMs;
  /** Estimates of reclaimable space, keyed by the stage of the download that needs it (see `history/eviction.ts`). */
  readonly estimates: Map<string, ReclaimEstimate>;
};

/** Estimate of the disk space that deleting the retained versions in `stages` would free. */
type ReclaimEstimate = {
  readonly stages: ReadonlySet<string>;
  /**
   * Bytes that deleting the versions would free. Null while the estimate is being computed, and infinite if computing
   * it failed.
   */
  bytes: number | null;
  inodes?: number;
};

const LIMIT_DECREASE_DELAY_MS = 60_000;

export function delayVersionLimits({ history }: { readonly history: HistoryState }, now: Now): void {
  history.enforceLimitsFrom = (now.mono + LIMIT_DECREASE_DELAY_MS) as MonoMs;
}

export type RetainedVersion = {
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
  /** If that hook failed or was skipped, whether it has succeeded for the same build before. */
  readonly passed?: boolean;
  /** Set if this server's `check` hook rejected the version, so that it was never live here. */
  readonly isRejected?: true;
  /** The steps of the canary release that the version did not pass, because it was rolled back or superseded. */
  readonly canarySteps?: CanaryPlan["steps"];
  /** The build behind a change that states no root, if its parents have shown one. */
  readonly root?: BuildRef;
};

export type HistoryOperation =
  | { readonly kind: "keep_version"; readonly path: VPath; readonly stage: string }
  | { readonly kind: "count_reclaimable"; readonly estimate: ReclaimEstimate }
  | { readonly kind: "forget_version" };

export function createHistoryState(): HistoryState {
  return {
    retained: new Map(),
    switchedAt: new Map(),
    changedAt: new Map(),
    uses: new Map(),
    enforceLimitsFrom: 0 as MonoMs,
    estimates: new Map(),
  };
}

export const CHANGED_PATHS_MAX = 4_096;

export function recordPathChange({ changedAt }: HistoryState, path: VPath, now: Now): void {
  setNewest(changedAt, path, now.mono, CHANGED_PATHS_MAX);
}

/** Returns a time since which the path has not changed, or undefined if this process has never changed it. */
export function unchangedSince({ changedAt }: HistoryState, path: VPath): MonoMs | undefined {
  return (
    changedAt.get(path) ?? (changedAt.size < CHANGED_PATHS_MAX ? undefined : changedAt.values().next().value)
  );
}

export function retainedAt({ retained }: HistoryState, path: VPath): readonly RetainedVersion[] {
  return retained.get(path) ?? [];
}

export function isRetainedStage(state: HistoryState, path: VPath, stage: string): boolean {
  return retainedAt(state, path).some((each) => each.stage === stage);
}

export function setRetainedVersions(
  state: HistoryState,
  path: VPath,
  versions: readonly RetainedVersion[],
): void {
  for (const { version } of retainedAt(state, path)) adjustUseCount(state, version.image, -1);
  for (const { version } of versions) adjustUseCount(state, version.image, 1);
  if (versions.length === 0) state.retained.delete(path);
  else state.retained.set(path, versions);
}

function adjustUseCount({ uses }: HistoryState, image: ImageId, delta: number): void {
  const remaining = (uses.get(image) ?? 0) + delta;
  if (remaining === 0) uses.delete(image);
  else uses.set(image, remaining);
}
