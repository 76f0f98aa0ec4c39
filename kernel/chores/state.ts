/** What is to go from the disks of a server, the room on them, and what the server writes down of itself. */
import type { Rank } from "../catalog/version.ts";
import type { DirectoryConfig, Limits } from "../config.ts";
import type { Space } from "../event.ts";
import type { ImageId, MonoMs, Now, VPath } from "../ids.ts";
import type { PackedIndex } from "../index/packed.ts";
import type { Removal } from "../retention/state.ts";
import type { RootName } from "../storage/call.ts";
import type { Descent, Inherited, Spare } from "../storage/descent.ts";
import type { DiskRequest, Transfer } from "../storage/request.ts";

export type ChoresState = {
  readonly oldTrees: OldTree[];
  /** Of large images: `spares.ts`. The path that was updated longest ago comes first. */
  readonly lineages: Map<VPath, Lineage>;
  readonly heirs: Map<VPath, Heir>;
  readonly uncleaned: Uncleaned[];
  /** Removals that are decided and have failed on their way, and when each is tried again. */
  readonly unremoved: { readonly waiting: Removing; readonly at: MonoMs }[];
  /** Directories, and null for the database, whose disks have no room for more. */
  fullRoots: ReadonlySet<RootName | null>;
  readonly room: Grants;
  /** Of the directories of images, as they were seen last. */
  readonly identities: Map<RootName, string>;
  /** Null when a state could not be read: its image may need any index. */
  collect: CollectState | null;
  /** Images whose commit has failed and was not tried again: each may stand at its path until another one does. */
  readonly perhapsHere: Map<VPath, ImageId>;
  /** Directories with images that went while it runs, each with its levels: until they come back these may need any index. */
  readonly unservedKeys: Set<string>;
  transfer: Transfer;
  /** What earlier runs have moved. */
  transferBefore: Transfer;
  isTransferDirty: boolean;
};

export type OldTree = {
  readonly path: VPath;
  readonly directory: DirectoryConfig;
  readonly stage: string;
  readonly at: MonoMs;
};

/** The present version of a path, as this process has committed it, and the trees that it has displaced there. */
export type Lineage = {
  readonly image: ImageId;
  readonly directory: DirectoryConfig;
  readonly descent: Descent;
  /** Old trees and kept versions, by their stages. */
  readonly replaced: Map<string, Spare>;
  /** The next one to be taken comes first. It is deleted at `until`. */
  readonly spares: { spare: Spare; until: MonoMs | null }[];
};

/** The download of a large image. */
export type Heir = {
  readonly stage: string;
  /** From the answer to its first preparation until the request that completes it. */
  readonly inherited: Inherited | "awaited" | null;
  /** Of its complete tree. */
  readonly ready: Descent | null;
};

/** What is to go from a disk. */
export type Cleanup = Extract<DiskRequest, { kind: "delete_old" | "abort" }>;
/** A cleanup that has failed. It is tried again at `at`, which is infinite while the retry is in flight. */
export type Uncleaned = {
  readonly what: string;
  readonly request: Cleanup;
  readonly tries: number;
  readonly at: MonoMs;
  readonly failure: { readonly code: string; readonly detail: string };
};

/** The collection of unused indexes: `indexes.ts`. */
export type CollectState = {
  /** Folders that are still to be listed, the next one last, or null: no turn is running. */
  folders: string[] | null;
  readonly waiting: ImageId[];
  /** Answers of the disk that are still to come. */
  open: number;
  nextAt: MonoMs;
  /** Images that went since the last turn. */
  gone: number;
  /** Of the indexes that downloads have stored since the last turn: about as much may be unused now. */
  storedBytes: number;
};

export type Removing = Removal & {
  readonly kind: "remove";
  /** Names the tree until it is deleted. */
  readonly stage: string;
  /** How often it has failed. */
  readonly tries: number;
};

export type ChoresWaiting =
  | { readonly kind: "revert_records"; readonly path: VPath }
  | Removing
  | {
      readonly kind: "cleanup";
      readonly what: string;
      readonly path: VPath;
      readonly request: Cleanup;
      /** How often it has failed. */
      readonly tries: number;
    }
  | { readonly kind: "trim_spare"; readonly path: VPath; readonly stage: string }
  | { readonly kind: "list_index_folders" }
  | { readonly kind: "list_indexes" }
  | { readonly kind: "drop_index"; readonly image: ImageId }
  | { readonly kind: "save" };

/** Space that is set aside for one stage, in bytes. */
export type Reservation = {
  /** For missing blocks and directories. */
  blockBytes: number;
  /** For links that the commit replaces with copies. */
  copyBytes: number;
  /** For the copies of a preparation that is running. Returned when it ends. */
  advanceBytes: number;
};

/** Space accounting for downloads: `grants.ts`. */
type Grants = {
  /** What the last look at the disks has found. */
  places: ReadonlyMap<Space["root"], Space>;
  lookedAt: MonoMs;
  /** By disk: bytes that were written since the last measurement, or that are reserved for downloads. */
  readonly granted: Map<string, number>;
  /** By stage. */
  readonly reservations: Map<string, Reservation>;
  /** Stages that did not fit, and wait for a measurement after this time. */
  readonly awaited: Map<string, MonoMs>;
  /** Versions that were given up, and the bytes that they need. */
  readonly unfit: Map<
    VPath,
    { readonly version: Rank; readonly root: RootName; readonly bytes: number; readonly at: MonoMs }
  >;
};

const NOTHING_MOVED: Transfer = {
  fetched: { bytes: 0, blocks: 0 },
  reused: { bytes: 0, blocks: 0 },
  linked: { bytes: 0, blocks: 0 },
  served: { bytes: 0, blocks: 0 },
};

export function createChores(now: Now, { indexCollectMs, indexCollectBytes }: Limits): ChoresState {
  return {
    oldTrees: [],
    lineages: new Map(),
    heirs: new Map(),
    uncleaned: [],
    unremoved: [],
    fullRoots: new Set(),
    room: {
      places: new Map(),
      lookedAt: now.mono,
      granted: new Map(),
      reservations: new Map(),
      awaited: new Map(),
      unfit: new Map(),
    },
    identities: new Map(),
    collect: {
      folders: null,
      waiting: [],
      open: 0,
      nextAt: (now.mono + indexCollectMs) as MonoMs,
      gone: 0,
      // The last run may have left nearly as many.
      storedBytes: indexCollectBytes - (indexCollectBytes >> 3),
    },
    perhapsHere: new Map(),
    unservedKeys: new Set(),
    transfer: NOTHING_MOVED,
    transferBefore: NOTHING_MOVED,
    isTransferDirty: false,
  };
}

export function removeLater({ unremoved }: ChoresState, waiting: Removing, at: MonoMs): void {
  unremoved.push({ waiting, at });
}

export function takeUnremoved({ unremoved }: ChoresState): ChoresState["unremoved"] {
  return unremoved.splice(0);
}

/** An image was removed: its index may be unused. */
export function indexUnused({ collect }: ChoresState): void {
  if (collect !== null) collect.gone += 1;
}

/** A download has ended: its own index may be unused, or that of the version before. */
export function indexStored({ collect }: ChoresState, { textBytes }: PackedIndex): void {
  if (collect !== null) collect.storedBytes += Math.max(FILE_BYTES_MIN, textBytes);
}
const FILE_BYTES_MIN = 4_096; // a file takes at least one block of its disk

/** Images of a directory that is not served keep their indexes: which these are is not known. */
export function leaveIndexes({ unservedKeys }: ChoresState, directory: DirectoryConfig): void {
  unservedKeys.add(levelsOf(directory));
}

export function indexesKnown({ unservedKeys }: ChoresState, directory: DirectoryConfig): void {
  unservedKeys.delete(levelsOf(directory));
}

/** The states of a directory are found again where its paths have as many levels as before. */
function levelsOf({ key, numLevels }: DirectoryConfig): string {
  return `${key} ${numLevels}`;
}

/** A state could not be read: its image may need any index. */
export function keepAllIndexes(chores: ChoresState): void {
  chores.collect = null;
}

/** @param image  what a failed commit may have left at the path; null: nothing new is known */
export function perhapsHere(
  { perhapsHere: images }: ChoresState,
  path: VPath,
  image: ImageId | null,
  isReplaced: boolean,
): void {
  if (isReplaced) images.delete(path);
  else if (image !== null) images.set(path, image);
}
