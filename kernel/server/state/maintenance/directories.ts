/** State of the directories that the server serves or is scanning in order to serve. */
import type { DirectoryConfig } from "../../../boundary/config.ts";
import type { Digest, MonoMs, VPath } from "../../../core/model/ids.ts";
import type { StartCheck } from "../../../storage/recovery/startup-checks.ts";
import { digestOfConfigList } from "../../../core/wire/files/state-file.ts";
import type { DirectoryInventory } from "../../../storage/disk-results.ts";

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
  /** The disk error that prevents each directory from being served, by directory key. */
  readonly failures: Map<string, FailedScan>;
  /** Scan results of directories that are not served yet, by directory key. */
  readonly scans: Map<string, DirectoryScan>;
  /**
   * Directories that could not be scanned completely, by directory key. They may hold images that are missing from the
   * catalog.
   */
  readonly partlyRead: Map<string, PartlyReadDirectory>;
  /** True while a disk request is checking whether the cause of a startup problem has been fixed. */
  isChecking: boolean;
};

export type DirectoryScan = {
  readonly directory: DirectoryConfig;
  readonly inventory: DirectoryInventory;
  /** Number of scan attempts so far. */
  readonly scans: number;
  /** Time of the next attempt to scan the directory, or `SCAN_FINISHED` if there will be no more attempts. */
  readonly at: MonoMs;
};
/**
 * A directory whose scan had read errors. Records when the errors began, and when to rescan it if the scan found no
 * images.
 */
export type PartlyReadDirectory = {
  readonly since: MonoMs;
  readonly rescanAt: MonoMs;
  readonly unread: DirectoryInventory["unread"];
  /**
   * Set once a readability check succeeds. The directory is then rescanned even if some of its images are being served.
   */
  readonly isReadable?: true;
};
export const SCAN_FINISHED = Infinity as MonoMs;

export type ScanFailure = { readonly code: string; readonly detail: string };
/** The latest error of a directory's scan, when the errors began, and when to scan it again. */
type FailedScan = ScanFailure & { readonly since: MonoMs; readonly rescanAt: MonoMs };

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
    failures: new Map(),
    scans: new Map(),
    partlyRead: new Map(),
    isChecking: false,
  };
}

/** Returns true if a reload or a rescan has taken the directory out of service only until its scan ends. */
export function awaitsScan({ wanted, paths, failures }: DirectoriesState, key: string): boolean {
  return (
    wanted?.some((each) => each.key === key) === true && !paths.has(`/${key}` as VPath) && !failures.has(key)
  );
}

export function directoryPathsOf(directories: readonly DirectoryConfig[]): readonly VPath[] {
  return directories.map(({ key }) => `/${key}` as VPath);
}
