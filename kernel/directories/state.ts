/** Which directories a server serves, and those that are on their way to be served. */
import type { DirectoryConfig } from "../config.ts";
import type { Digest, MonoMs, VPath } from "../ids.ts";
import type { Inventory } from "../storage/request.ts";
import type { StartCheck } from "../storage/start-checks.ts";
import { digestOfConfigList } from "../wire/state-file.ts";

export type DirectoriesState = {
  /** Virtual paths `/key` of our own configuration, and the digest that others are to know it by. */
  paths: ReadonlySet<VPath>;
  digest: Digest;
  /** The names in `upload-keys` were compared with the keys that there are. */
  areKeysChecked: boolean;
  /** The last run has ended in order; null until the start has read the database. */
  wasClean: boolean | null;
  /** All directories of a changed configuration, until each is served; null when there is nothing to change. */
  wanted: readonly DirectoryConfig[] | null;
  /** By key: why the disk does not let us serve a directory. */
  readonly refused: Map<string, Failure>;
  /** By key: what was found in directories that are not served yet. */
  readonly scans: Map<string, Scan>;
  /** Keys of which the disk did not show everything: their images may be at paths that count as empty. */
  readonly partlyRead: Map<string, PartlyRead>;
  /** A check of a start-up problem is in flight. */
  isChecking: boolean;
};

export type Scan = {
  readonly directory: DirectoryConfig;
  readonly inventory: Inventory;
  /** How often it was looked at. */
  readonly scans: number;
  /** When it is looked at again; `SEEN` if it is not. */
  readonly at: MonoMs;
};
/** Since when, and when the disk is asked again if no image of that key is known. */
export type PartlyRead = {
  readonly since: MonoMs;
  readonly againAt: MonoMs;
  readonly unread: Inventory["unread"];
  /** A check has succeeded since, so the directory is scanned again even if some of its images are known. */
  readonly isReadable?: true;
};
export const SEEN = Infinity as MonoMs;

export type Failure = { readonly code: string; readonly detail: string };

export type DirectoriesWaiting =
  | { readonly kind: "recover" }
  | { readonly kind: "check_start"; readonly check: StartCheck }
  | { readonly kind: "adopt"; readonly directory: DirectoryConfig };

export function createDirectories(directories: readonly DirectoryConfig[]): DirectoriesState {
  const paths = pathsOf(directories);
  return {
    paths: new Set(paths),
    digest: digestOfConfigList(paths),
    areKeysChecked: false,
    wasClean: null,
    wanted: null,
    refused: new Map(),
    scans: new Map(),
    partlyRead: new Map(),
    isChecking: false,
  };
}

export function pathsOf(directories: readonly DirectoryConfig[]): readonly VPath[] {
  return directories.map(({ key }) => `/${key}` as VPath);
}
