/** Versions that stay on the disk after they were replaced, so that a rollback needs no bytes of other servers. */
import type { Version } from "../catalog/version.ts";
import type { DirectoryConfig } from "../config.ts";
import type { ImageId, MonoMs, Now, VPath } from "../ids.ts";

export type HistoryState = {
  /** Of each path the greatest version first; a path without any is not here. */
  readonly kept: Map<VPath, readonly KeptVersion[]>;
  /** Of how many paths each image is a kept version: their indexes are needed. */
  readonly uses: Map<ImageId, number>;
  /** Before this time a lower `keep-versions` deletes nothing: the file that has it may be missing for a moment. */
  lowerFrom: MonoMs;
  /** By the stage of a download that waits for space: see `eviction.ts`. */
  readonly estimates: Map<string, ReclaimEstimate>;
};

/** Space that deleting the retained versions with these stages would free. */
type ReclaimEstimate = {
  readonly stages: ReadonlySet<string>;
  /** Null while the disk request is in flight, and infinite if it has failed. */
  bytes: number | null;
};

const LOWER_MS = 60_000;

export function versionsWait({ history }: { readonly history: HistoryState }, now: Now): void {
  history.lowerFrom = (now.mono + LOWER_MS) as MonoMs;
}

export type KeptVersion = {
  readonly version: Version;
  readonly directory: DirectoryConfig;
  /** Its tree has the name of this stage. */
  readonly stage: string;
  /** A failed canary release or its user has taken it back: it is not the version before, until it is uploaded again. */
  readonly isTakenBack: boolean;
  /** The command `after` of this server had failed for it. */
  readonly hasFailed?: true;
};

export type HistoryWaiting =
  | { readonly kind: "keep_version"; readonly path: VPath; readonly stage: string }
  | { readonly kind: "count_reclaimable"; readonly estimate: ReclaimEstimate }
  | { readonly kind: "forget_version" };

export function createHistory(): HistoryState {
  return { kept: new Map(), uses: new Map(), lowerFrom: 0 as MonoMs, estimates: new Map() };
}

export function keptAt({ kept }: HistoryState, path: VPath): readonly KeptVersion[] {
  return kept.get(path) ?? [];
}

export function isKept(state: HistoryState, path: VPath, stage: string): boolean {
  return keptAt(state, path).some((each) => each.stage === stage);
}

export function putKept(state: HistoryState, path: VPath, versions: readonly KeptVersion[]): void {
  for (const { version } of keptAt(state, path)) count(state, version.image, -1);
  for (const { version } of versions) count(state, version.image, 1);
  if (versions.length === 0) state.kept.delete(path);
  else state.kept.set(path, versions);
}

function count({ uses }: HistoryState, image: ImageId, by: number): void {
  const left = (uses.get(image) ?? 0) + by;
  if (left === 0) uses.delete(image);
  else uses.set(image, left);
}
