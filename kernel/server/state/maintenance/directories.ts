/**
 * State of the configured directories. A directory that is served and completely known has no entry in `states`.
 *
 *   unscanned -> retrying -> (served)
 *     |  ^           `-----> partly_read <-> rescanning -> (served)
 *   unusable
 */
import { type Digest, type MonoMs, type VPath, keyOf } from "../../../core/model/ids.ts";
import type { StartCheck } from "../../../storage/recovery/startup-checks.ts";
import { digestOfConfigList } from "../../../core/wire/files/state-file.ts";
import type { DirectoryInventory } from "../../../storage/disk-results.ts";
import { type DiskRequest, withVersions } from "../../../storage/disk-requests.ts";
import type { RootName } from "../../../storage/io/syscall-types.ts";
import { type DirectoryConfig, type ServerSettings, settingsOf } from "../../../boundary/config.ts";

export type DirectoriesState = {
  /** Virtual paths (`/key`) of the configured directories. `digest` is their hash, which peers compare in gossip. */
  paths: ReadonlySet<VPath>;
  digest: Digest;
  /** True if the names in `upload-keys` have been checked against the available keys. */
  areKeysChecked: boolean;
  /** True if the previous process shut down cleanly. Null until startup has read the database. */
  wasClean: boolean | null;
  /** The directories of a reloaded configuration, until all of them are served. Null if no reload is in progress. */
  wanted: readonly DirectoryConfig[] | null;
  /** By directory key. */
  readonly states: Map<string, DirectoryState>;
  /** By root, the directories as they were last scanned, if that was with a versions directory. */
  readonly linked: Map<RootName, DirectoryConfig>;
  /** True while a disk request is checking whether the cause of a startup problem has been fixed. */
  isChecking: boolean;
};

export type DirectoryState = Unscanned | Retrying | Unusable | PartlyRead | Rescanning;

type Unscanned = { readonly kind: "unscanned" };

/** The directory waits for another attempt at `dueAt` or, with `SCAN_FINISHED`, for the others during startup. */
type Retrying = {
  readonly kind: "retrying";
  readonly directory: DirectoryConfig;
  readonly inventory: DirectoryInventory;
  readonly attempts: number;
  readonly dueAt: MonoMs;
};

/** Its scans have failed since `since`, so the directory is not served. */
type Unusable = ScanFailure & { readonly kind: "unusable"; readonly since: MonoMs; readonly dueAt: MonoMs };

/** When the read errors of a served directory began, and a description of the first. */
export type IncompleteScan = { readonly since: MonoMs; readonly unread: string };

/** The directory may have paths that are missing from the catalog. */
type PartlyRead = IncompleteScan & {
  readonly kind: "partly_read";
  readonly dueAt: MonoMs;
  /** True once a check has read all of it. */
  readonly isReadable: boolean;
};

/** The directory stays in the catalog and serves reads. Whatever would change one of its paths waits. */
type Rescanning = IncompleteScan & {
  readonly kind: "rescanning";
  /** The stages of the kept versions that were known when the rescan began. */
  readonly knownStages: ReadonlySet<string>;
};

export const SCAN_FINISHED = Infinity as MonoMs;

export type ScanFailure = { readonly code: string; readonly detail: string };

export type DirectoriesOperation =
  | { readonly kind: "recover" }
  | { readonly kind: "check_start"; readonly check: StartCheck }
  | { readonly kind: "adopt"; readonly directory: DirectoryConfig };

export function createDirectoriesState(directories: readonly DirectoryConfig[]): DirectoriesState {
  const paths = directoryPathsOf(directories);
  return {
    paths: new Set(paths),
    digest: digestOfConfigList(paths),
    areKeysChecked: false,
    wasClean: null,
    wanted: null,
    states: new Map(directories.map(({ key }) => [key, { kind: "unscanned" }])),
    linked: new Map(),
    isChecking: false,
  };
}

/** Returns true if the directory will be served once its scan ends. */
export function awaitsScan({ states }: DirectoriesState, key: string): boolean {
  const kind = states.get(key)?.kind;
  return kind === "unscanned" || kind === "retrying";
}

export function isRescanning({ states }: DirectoriesState, key: string): boolean {
  return states.get(key)?.kind === "rescanning";
}

export function incompleteScanAt({ states }: DirectoriesState, path: VPath): IncompleteScan | null {
  const state = states.size === 0 ? undefined : states.get(keyOf(path));
  return state?.kind === "partly_read" || state?.kind === "rescanning" ? state : null;
}

/** Returns the field of `put_promise` that keeps it from overwriting a newer upload record which the scan could not read. */
export function scanFieldOf(
  directories: DirectoriesState,
  path: VPath,
): { readonly isScanIncomplete?: true } {
  return incompleteScanAt(directories, path) === null ? {} : { isScanIncomplete: true };
}

/** Returns the earliest time of the directory's next scan. A partly read one must enter `rescanning` first. */
export function scanDueAt(state: DirectoryState | undefined): MonoMs {
  if (state === undefined || state.kind === "partly_read") return SCAN_FINISHED;
  return state.kind === "retrying" || state.kind === "unusable" ? state.dueAt : (0 as MonoMs);
}

export function directoryPathsOf(directories: readonly DirectoryConfig[]): readonly VPath[] {
  return directories.map(({ key }) => `/${key}` as VPath);
}

/** Adds the versions directory to a request. A directory that is no longer served keeps it, for its last deletions. */
export function withVersionsDirectory(
  { linked }: DirectoriesState,
  settings: ServerSettings,
  request: DiskRequest,
): DiskRequest {
  if (linked.size === 0) return request;
  const root = "place" in request ? request.place.root : "root" in request ? request.root : null;
  const directory = root === null ? undefined : linked.get(root);
  if (directory?.versions === undefined) return request;
  const hasHook = settingsOf(settings, directory.key).after !== null;
  return withVersions(request, { ...directory.versions, ...(hasHook && { isPinning: true }) });
}
