/**
 * The requests that the kernel sends to storage. Requests name images and stages, never file
 * descriptors. Each request runs as one storage routine and produces one result (`disk-results.ts`).
 *
 * Request kinds and field names are frozen, so some use older terms:
 *
 *   place      location of an image            promise    upload record of a pending upload
 *   kept       retained version                comeback   restore of a retained version
 *   mark       hook state                      cacheFile      a client's scan cache
 *   sums       weak or section checksums       stamps     stat fingerprints
 *   descent    file ages of a tree             heritage   trees that a new stage can be built from
 */
import type { BuildRef } from "../core/model/origin.ts";
import type { OldCopy } from "../core/delta/recipes.ts";
import type { UploadMode } from "../reconciliation/version.ts";
import type { BlockHash, ImageId, UnixMs, VPath } from "../core/model/ids.ts";
import type { SummaryFormat } from "../core/delta/summaries.ts";
import type { IndexBody } from "../core/index/builder.ts";
import type { HashName, PackedIndex } from "../core/index/packed.ts";
import type { ParsedIndexText } from "../core/index/format/incremental-parse.ts";
import type { FileRange, HashedFileRanges } from "../core/index/blocks/file-ranges.ts";
import type { ReusableIndexText } from "../core/index/format/print.ts";
import type { ByteString } from "../core/base/text.ts";
import type { VersionRef } from "../core/wire/files/floor-file.ts";
import type { CanaryPlan } from "../core/model/canary-plan.ts";
import type { VoterState } from "../core/model/votes.ts";
import type { PersistedHookState } from "../core/wire/files/hook-file.ts";
import type { SignedState } from "../core/wire/signed-state.ts";
import type { Release } from "../core/model/release.ts";
import type { LogWrite } from "./database/record-files.ts";
import type { RootName } from "./io/syscall-types.ts";
import type { Tree } from "./io/trees.ts";
import type { BlockRun } from "../core/index/blocks/block-runs.ts";
import type {
  RecyclingInput,
  InheritedEntries,
  CurrentVersionAges,
  SpareTree,
} from "./reuse/file-generations.ts";
import type { VerifiedCacheMode } from "./reuse/verified-files.ts";
import type { DigestCacheLookup, ScanCacheLocation } from "./source/digest-cache.ts";
import type { AppliedExclusions, ExclusionRules } from "./source/exclusions.ts";
import type { Observations } from "./source/stat-fingerprints.ts";
import type { StartCheck } from "./recovery/startup-checks.ts";
import type { PersistedServices } from "../core/wire/files/services-file.ts";

/** The directory in which the trees of a configured directory have permanent real paths (`io/trees.ts`). */
export type VersionsDirectory = {
  readonly root: RootName;
  /** The relative path that leads there from the configured directory. */
  readonly link: string;
  /** Set if the configured directory has an `after` hook, whose trees must stay. */
  readonly isPinning?: true;
};

/** A configured directory. `requestDisk` adds its versions directory to every request. */
export type DirectoryLocation = { readonly root: RootName; readonly versions?: VersionsDirectory };

/** The location of an image: its virtual path, and the configured directory that contains it. */
export type ImageLocation = DirectoryLocation & {
  readonly path: VPath;
  /** If set, the request fails unless the volume that holds the path is still mounted. */
  readonly volume?: ExpectedVolume | "gone";
};
/** The root directory's last known identity, the mount point that contains it, and any between it and the path. */
export type ExpectedVolume = {
  readonly identity: string | null;
  readonly outer: ByteString;
  /** True if `outer` stays a mount point after an unmount, so that only the identity reveals it. */
  readonly isStacked?: boolean;
  readonly inner: ByteString | null;
};

/**
 * Where a rollback gets its files from. `kept` is the stage ID of the retained tree, and `hidden` lists the stage IDs
 * of all earlier trees of that path that are still on disk.
 */
export type RestoreSource = { readonly kept: string; readonly hidden: readonly string[] };

export function withVersions(request: DiskRequest, versions: VersionsDirectory): DiskRequest {
  const located = "place" in request ? { place: { ...request.place, versions } } : { versions };
  return { ...request, ...located };
}

export type DiskRequestKind = keyof DiskRequestFields;
export type DiskRequest<Kind extends DiskRequestKind = DiskRequestKind> = {
  [Each in Kind]: { readonly kind: Each } & Readonly<DiskRequestFields[Each]>;
}[Kind];

/** The fields of each kind of disk request. The table in `request-table.ts` defines how each kind runs. */
type DiskRequestFields = {
  /** Locks and reads the database at startup, before any other request. `keys` lists the configured directories. */
  recover: { keys: readonly string[]; tag: string };
  /**
   * Recovers a configured directory and lists its images before it is served. No other request for its key may run at
   * the same time.
   */
  adopt: DirectoryLocation & {
    key: string;
    numLevels: number;
    /** A unique tag, used to name backups of corrupt files and the stage of an upload record written by 0.6.12. */
    tag: string;
    /**
     * Leftover trees with at least this many entries are reported instead of deleted, because deleting them may take
     * minutes.
     */
    leftEntriesMin?: number;
    mtimeStepMs?: number;
  };
  /** Succeeds if the cause of a startup problem is gone. `tag` is a unique tag for temporary names. */
  check_start: { check: StartCheck; tag: string };
  /**
   * Writes the upload record, which makes an accepted upload durable. `stage` is the ID of the stage that will be
   * created.
   */
  put_promise: {
    place: ImageLocation;
    state: SignedState;
    stage: string;
    mode: UploadMode;
    /**
     * The canary plan, which is stored on disk with the version until a later state file replaces the one that holds
     * it.
     */
    canary?: CanaryPlan;
    /** Set if `draft_record` was requested for this upload. */
    isDrafted?: true;
    /** Set if the directory's scan was incomplete, so the path may have an upload record that the catalog is missing. */
    isScanIncomplete?: true;
  };
  /** Prepares the file of a later `put_promise`, which then needs one flush instead of two. Null deletes the draft. */
  draft_record: {
    place: ImageLocation;
    record: { readonly state: SignedState; readonly stage: string; readonly mode: UploadMode } | null;
  };
  /**
   * Stores new signatures for the committed image. `supersedes` is the stage ID of a pending upload that they make
   * obsolete.
   */
  put_state: {
    place: ImageLocation;
    state: SignedState;
    supersedes: string | null;
    /** The canary plan of this version, while its canary release is in progress. */
    canary?: CanaryPlan;
  };
  /**
   * Undoes failed `put_promise` and `put_state` requests, restoring the catalog's values of `committed`, `pending` and
   * `published`.
   */
  revert_records: {
    place: ImageLocation;
    committed: { readonly state: SignedState; readonly canary?: CanaryPlan } | null;
    pending: Readonly<Omit<DiskRequestFields["put_promise"], "place">> | null;
    published: VersionRef | null;
    /** The stage IDs of refused uploads, whose upload records are deleted. */
    refusedStages: readonly string[];
    /**
     * Images that the failed write may have re-signed. If their signatures on disk are newer than those in the catalog,
     * the catalog's are restored.
     */
    resignedImages: readonly ImageId[];
  };
  /**
   * Verifies an index against its image ID, parses it and stores it. `like` names a similar stored index for
   * incremental parsing.
   */
  store_index: { image: ImageId; text: Uint8Array; like?: ImageId };
  /**
   * Loads an index. If it is missing and `orSumsOf` names another index of at least `bytesMin` bytes, returns that
   * index's section checksums instead.
   */
  load_index: { image: ImageId; orSumsOf?: { readonly like: ImageId; readonly bytesMin: number } };
  /**
   * Reads the text of an index for a peer. `textOnly` rejects an image with a non-UTF-8 path, as in `prepare_stage`.
   * Given the peer's section checksums in `sums`, it returns a delta if that is shorter.
   */
  read_index: { image: ImageId; textOnly?: true; smallBlocksOnly?: true; sums?: Uint8Array };
  /**
   * Computes an index delta: the parts of `text` that the receiver is missing, according to the section checksums
   * (`sums`) of its older index.
   */
  cut_index: { text: Uint8Array; sums: Uint8Array };
  /** Computes the section checksums of an index text. */
  sum_index: { text: Uint8Array };
  /**
   * Rebuilds an index text by applying a delta (`difference`) to an older index (`like`), given as an image ID or as
   * text. The result is not verified.
   */
  join_index: { like: ImageId | Uint8Array; difference: Uint8Array };
  /** Lists the index subdirectories that exist, from `00` to `ff`. */
  list_index_folders: object;
  /** Lists the indexes in one index subdirectory (`00` to `ff`). */
  list_indexes: { folder: string };
  /** Deletes an index that is no longer referenced. */
  drop_index: { image: ImageId };
  /** Creates or resumes a stage, links reusable files into it, and returns which blocks it contains. */
  prepare_stage: StagedImage & {
    /** Committed images in the same base directory whose files may be linked, best match first. */
    sources: readonly { readonly path: VPath; readonly image: ImageId }[];
    /**
     * If true, the existing stage is discarded, because its sync failed and its blocks can no longer be verified as
     * durable.
     */
    afresh: boolean;
    /** The stage ID of a retained version of this same image, whose files are linked into the new stage. */
    kept?: string;
    /**
     * When restoring a retained version: the stage IDs of all earlier trees of this path that are still on disk under
     * temporary names.
     */
    hidden?: RestoreSource["hidden"];
    /**
     * The current wall-clock time. Used to predict which hard links the commit must replace with copies in order to
     * give them a new modification time.
     */
    wall?: UnixMs;
    /** The step that the commit will use. */
    mtimeStepMs?: number;
    /**
     * For a large image: the version being replaced, and a spare tree whose unchanged parts are moved into the new
     * stage.
     */
    heritage?: RecyclingInput;
    /** How to use the verified-file cache. If this is absent, every linked file is read and the cache is not updated. */
    verifiedCache?: VerifiedCacheMode;
    /** If set, the unchanged blocks of large files are cloned where the file system supports that. */
    clones?: CloneMode;
    /** If set, the end of a file whose size has changed is copied from its shifted position in the older version. */
    shiftedTails?: true;
    /**
     * Reserved disk space. Blocks are copied from other trees only if everything that the stage still needs fits into
     * it.
     */
    copyBytesMax?: number;
    copyInodesMax?: number;
    /**
     * Rejects an image with a non-UTF-8 path. Set if the cluster may contain a server that would crash on such a path.
     */
    textOnly?: true;
    /** The block that came with the offer. If it completes the stage, it is written here, which saves a request. */
    pushed?: { readonly block: number; readonly bytes: Uint8Array };
  };
  /** Executes one of the `runCopies` that `prepare_stage` has returned. */
  copy_runs: StagedImage & { copy: RunCopy };
  /** Verifies a received block against its hash, and writes it to its position in the stage. */
  write_block: BlockData & StagedImage;
  /** Verifies and writes a batch of blocks. If any block is wrong, none is written. */
  write_blocks: HashedBlocks & { place: ImageLocation; stage: string };
  /**
   * Copies blocks to the positions of their duplicates within a stage. `counts` gives the number of destinations in
   * `to` for each block.
   */
  repeat_blocks: BlockRanges & {
    place: ImageLocation;
    stage: string;
    /** The expected hash of each block, 32 bytes each. */
    hashes: Uint8Array;
    counts: readonly number[];
    to: Omit<BlockRanges, "lengths">;
  };
  /** Computes the weak checksums of up to `CHECKSUMS_PER_RESPONSE` blocks of a committed file, starting at `block`. */
  sum_blocks: { place: ImageLocation; image: ImageId; block: number };
  /** Computes the weak checksums of a range of a file in a client's source directory. */
  sum_source: FileRange & { root: RootName };
  /**
   * Selects the data of the `older` image in which block deltas look for pieces, up to `bytesMax`, and computes its
   * anchors. `stored` is the bitmap of the blocks that the stage already has.
   */
  build_basis: {
    place: ImageLocation;
    image: ImageId;
    older: { readonly path: VPath; readonly image: ImageId };
    stored: Uint8Array;
    bytesMax: number;
    /** If true, a sample of the data is enough. */
    maySample?: boolean;
  };
  /**
   * Searches the tree at `older` for pieces of `size` bytes. Each search takes the next `pieces` checksums of `sums`, and
   * reads only its `windows`.
   */
  match_pieces: {
    place: ImageLocation;
    older: VPath;
    size: number;
    sums: Uint8Array;
    searches: readonly { readonly pieces: number; readonly windows: readonly FileRange[] }[];
  };
  /** Rebuilds blocks from the tree at `older`, and writes those that match their hashes to the stage. */
  rebuild_blocks: {
    place: ImageLocation;
    stage: string;
    older: VPath;
    recipes: readonly BlockRecipe[];
    hashName: HashName;
    /** The expected hash of each block, 32 bytes each. */
    hashes: Uint8Array;
    /** The literal bytes that fill the gaps between the copies of all blocks, concatenated. */
    bytes: Uint8Array;
  };
  /** Computes the anchors or checksums of ranges in a stage, or in the committed tree if `stage` is null. */
  summarise_blocks: BlockRanges & { place: ImageLocation; stage: string | null; format: SummaryFormat };
  /** Computes the anchors or checksums of ranges in a client's source directory. */
  summarise_sources: BlockRanges & { root: RootName; format: SummaryFormat };
  /**
   * Returns the modification times of up to `MTIMES_PER_RESPONSE` entries of a committed image, starting at `from`, as
   * `MTIME_BYTES` bytes each.
   */
  list_times: { place: ImageLocation; image: ImageId; from: number };
  /**
   * Finalises, syncs and verifies a stage without making it visible, so that a check hook can inspect it before
   * `commit`.
   */
  ready_stage: StageToFinalise;
  /** Finalises, syncs and verifies a stage, switches it into place, and renames the upload record to the state file. */
  commit: StageToFinalise & {
    mode: UploadMode;
    /** Set if `ready_stage` has finalised the stage and nothing has modified it since. */
    isReady?: true;
    /** The hook state to persist before the image becomes visible. */
    mark?: PersistedHookState;
    /** The image's release, which the upload record could not name, because it was written before the index arrived. */
    release?: Release;
  };
  /** Finds out whether a failed commit of `image`, or a failed removal if that is null, has taken effect, and completes it if so. */
  recover_path: { place: ImageLocation; image: ImageId | null; stage: string };
  /**
   * Finds the files that a hook has modified in a tree since a file system timestamp. `stage` is null for the visible
   * image.
   */
  find_written: { place: ImageLocation; image: ImageId; stage: string | null; since: number };
  /** Returns the name that a stage or the live tree has in the versions directory, for a hook. It pins a live tree. */
  locate_tree: { place: ImageLocation; stage: string | null };
  /** Records that the `after` hook has succeeded for the tree that was last pinned, which releases the earlier one. */
  confirm_pin: { place: ImageLocation };
  put_mark: { place: ImageLocation; mark: PersistedHookState };
  /** Reads the hook state of every path under one configured directory. */
  read_marks: { key: string };
  /** Reads the voter state of a configured directory. `random` seeds the token if the state has to be created. */
  load_votes: { key: string; random: string };
  /** Durably writes and deletes vote records, and then writes the voter state unless it is null. */
  save_votes: {
    key: string;
    records: readonly { readonly path: VPath; readonly bytes: Uint8Array }[];
    deleted?: readonly VPath[];
    state: VoterState | null;
  };
  /** Durably replaces files of a directory's log. */
  save_log: LogWrite;
  /**
   * Lists changed files for a hook, one per line: `added`, `changed` or `removed`, then the escaped path. `before` is
   * null if there is no previous image.
   */
  list_changes: { image: ImageId; before: ImageId | null };
  /** Durably retains the tree that a commit replaced. `state` holds the signatures of that version. */
  keep_version: Omit<RetainedTree, "path"> & { place: ImageLocation };
  /** Deletes the record of a retained version, so that a restart no longer finds it. `delete_old` deletes its tree. */
  forget_version: { place: ImageLocation; stage: string };
  /** Estimates the space that deleting all of these hidden trees would free. */
  count_reclaimable: DirectoryLocation & {
    countsLinks?: boolean;
    trees: readonly { readonly path: VPath; readonly stage: string }[];
  };
  /**
   * Deletes the tree that a commit replaced, and its retained-version record if it has one. `needsSync` first makes the
   * exchange of an interrupted commit durable, because a power cut could otherwise put the half-deleted tree back at the path.
   * `isForced` overrides the lock of a program that uses the tree.
   */
  delete_old: { place: ImageLocation; stage: string; needsSync?: true; isForced?: true };
  /**
   * Turns a large replaced tree into a spare tree, by deleting everything that it does not share with the current
   * version, and its retained-version record.
   */
  trim_spare: { place: ImageLocation; spare: SpareTree; present: CurrentVersionAges };
  /**
   * Removes an expired image and writes its tombstone. The tree is only renamed to a temporary name derived from
   * `stage`; a later `delete_old` request deletes it.
   */
  remove: { place: ImageLocation; floor: VersionRef; stage: string };
  /**
   * Looks for a tree at a path that has no version. With a `deletion` or expiry, it sets the tree aside as a foreign tree. Unless the
   * deletion has just arrived, it spares a tree that was put there after its `time`. `wasLive` is false if the log may
   * name the path only because of an upload that failed.
   */
  examine_path: { place: ImageLocation; wasLive: boolean; deletion: { time: number; isNew: boolean } | null };
  /**
   * Aborts an upload by deleting its upload record and then its stage. If `isKept` is set, the stage stays on disk as a
   * retained version.
   */
  abort: { place: ImageLocation; stage: string; isKept?: true; needsSync?: true; isForced?: true };
  read_block: FileRange & {
    place: ImageLocation;
    /** The ID of the stage to read from, or null for the committed tree. */
    stage: string | null;
  };
  /** Reads and concatenates several blocks of one tree, stopping at the first block that cannot be read. */
  read_blocks: BlockRanges & { place: ImageLocation; stage: string | null };
  /**
   * Compares the names, types, sizes, modes and symbolic links of a visible image with its index. The result includes
   * the index.
   */
  scrub_shape: { place: ImageLocation; image: ImageId };
  /** Verifies a batch of blocks of a visible image against their hashes. */
  scrub_blocks: HashedFileRanges & { place: ImageLocation };
  /**
   * Finds the trees that are missing, or are missing a top-level entry. Entries are compared only in trees that were
   * modified after the wall-clock time `changedSince`, or in all trees if it is null.
   */
  find_deleted: DirectoryLocation & { trees: readonly LiveTree[]; changedSince: number | null };
  /** Persists the transfer counters, so that they survive a restart. */
  save_transfer: { transfer: TransferCounters };
  /** Persists a trusted wall-clock reading, so that the next startup can detect a clock change. */
  save_time: { time: UnixMs; listed: readonly string[] };
  /** Saves the paths that keep lists protect. */
  save_protected: { paths: readonly VPath[] };
  /** Saves the units that the server owes a start, and whether it is joining. */
  save_services: { state: PersistedServices };
  /** Saves the verified-file cache and writes the clean-shutdown marker. Sent at shutdown, once no other write is in progress. */
  mark_clean: object;
  /**
   * Lists an uploader's source directory without hashing any files. Hashes are filled in only from the scan cache
   * (`cacheFile`).
   */
  walk: { root: RootName; blockBytes?: number; cacheFile?: ScanCacheLocation; rules?: ExclusionRules };
  /**
   * Saves a fully hashed tree and its index text to the scan cache, to speed up the next scan of the same source
   * directory.
   */
  keep_digests: { known: DigestCacheLookup; tree: IndexBody; text: Uint8Array };
  /**
   * Hashes the blocks of the entries [`from`, `to`) of a walked tree, skipping entries that are set to 1 in `found`.
   */
  digest_files: {
    root: RootName;
    tree: IndexBody;
    from: number;
    to: number;
    found?: Uint8Array;
    /**
     * The stat fingerprints recorded when the directory was listed. Hashing fails for a file whose inode or mtime has
     * changed since then.
     */
    stamps?: Uint32Array;
    /** Limits the request to these bytes of its only entry. The offset is a block boundary. */
    part?: { offset: number; length: number };
    /** The bytes that the whole scan has yet to hash, from which the adapter chooses its number of threads. */
    backlogBytes?: number;
  };
  /** Fails with `source_changed` unless the source directory still matches this hashed tree. */
  verify_source: {
    root: RootName;
    tree: IndexBody;
    observed: Observations;
    skipped: readonly ByteString[];
    exclusions?: AppliedExclusions;
    /** If true, files whose hashes were taken from the scan cache are not checked for changes again. */
    skipsCached: boolean;
  };
  /** Parses an index received from a client or server, and verifies it against the image ID in its own footer. */
  check_index: { text: Uint8Array; like?: ImageId | ParsedIndexText };
  /** Serialises the index of a fully hashed tree, and computes its image ID. */
  seal_index: { tree: IndexBody; older?: ReusableIndexText };
  /** Reads a block from a client's source directory. Fails if it no longer matches its hash. */
  read_source: FileRange & { root: RootName; hash: BlockHash };
  /**
   * Reads and concatenates several source blocks, stopping at the first that is missing or changed. `hashes` has 32
   * bytes per block.
   */
  read_sources: BlockRanges & {
    root: RootName;
    hashes: Uint8Array;
    /** If true, the blocks are not verified here, because the caller checks their hashes. */
    unchecked: boolean;
  };
  /** The requests for a client's local copy of an image: test its names, write a block, finish the copy, or discard it. */
  check_copy: LocalCopyTarget & { index: PackedIndex };
  copy_block: BlockData & LocalCopyTarget;
  /**
   * Writes those of several blocks that match their hashes. `backlogBytes` is the data that the download has yet to write,
   * from which the adapter chooses its number of threads.
   */
  copy_blocks: HashedBlocks & LocalCopyTarget & { backlogBytes: number };
  finish_copy: LocalCopyTarget & { index: PackedIndex };
  drop_copy: LocalCopyTarget;
};

/** Identifies an image and the stage in which it is assembled. */
type StagedImage = { readonly place: ImageLocation; readonly image: ImageId; readonly stage: string };

type StageToFinalise = StagedImage & {
  /** The current wall-clock time. The commit never sets a file's modification time far beyond it. */
  wall: UnixMs;
  /** The `mtime-step` setting. The default is one second. */
  mtimeStepMs?: number;
  /** The modification times of the entries on a peer, as `list_times` returns them. Zero stands for an unknown time. */
  peerTimes?: Uint8Array;
  comeback?: RestoreSource;
  /**
   * For a large image: the value that `prepare_stage` returned, or empty lists. If set, the result includes the file
   * ages (`descent`).
   */
  inherited?: InheritedEntries;
  /** How to use the verified-file cache for linked files. If this is set, new files get a record. */
  verifiedCache?: VerifiedCacheMode;
  /** Disk space in bytes that is reserved for replacing hard links with copies. */
  copyBytesMax?: number;
};

/** A received block, with its hash and its position in the tree. */
export type BlockData = {
  readonly file: ByteString;
  readonly offset: number;
  readonly hash: BlockHash;
  readonly bytes: Uint8Array;
};

/**
 * The positions of several blocks, as parallel arrays. Blocks of one file, and files of one directory, must be
 * adjacent.
 */
export type BlockRanges = {
  readonly files: readonly ByteString[];
  readonly offsets: readonly number[];
  readonly lengths: readonly number[];
};

export type HashedBlocks = BlockRanges & {
  /** The expected hash of each block, 32 bytes each. */
  readonly hashes: Uint8Array;
  /** The contents of the blocks, concatenated. */
  readonly bytes: Uint8Array;
};

/** A file in any tree of the stage's base directory. */
export type LocalFile = { readonly tree: Tree; readonly file: ByteString };

/**
 * The work of one `copy_runs` request. Without a `source`, the staged file already has the runs as clones, which only
 * need to be verified.
 */
export type RunCopy = {
  readonly entry: number;
  readonly source: LocalFile | null;
  readonly runs: readonly BlockRun[];
};

/** With `verify`, every cloned block is read, whatever the verified-file cache knows. */
export type CloneMode = "trust" | "verify";

/** The position of a block in the stage, and the ranges of it that an old version supplies, in ascending order. */
export type BlockRecipe = FileRange & { readonly copies: readonly OldCopy[] };
/** For each piece: the number of the window in which it was found, counted from 1 (or 0), and its offset there. */
export type PieceMatches = { readonly windows: Uint8Array; readonly offsets: Uint32Array };

/**
 * The destination of a client's local copy: `name` in the directory `root`. It is assembled next to that name, in the
 * stage `stage`.
 */
export type LocalCopyTarget = { readonly root: RootName; readonly name: string; readonly stage: string };

/** Cumulative transfer counters since the database was created. They count only block payload. */
export type TransferCounters = Readonly<Record<"fetched" | "reused" | "linked" | "served", DataAmount>>;
export type DataAmount = { readonly bytes: number; readonly blocks: number };

/** A retained version. Its tree is stored under the temporary name derived from `stage`. */
export type RetainedTree = {
  readonly path: VPath;
  readonly state: SignedState;
  readonly stage: string;
  readonly isTakenBack: boolean;
  /** Set if the `after` hook failed for this version. */
  readonly hasFailed?: true;
  /** If that hook failed or was skipped, whether it has succeeded for the same build before. */
  readonly passed?: boolean;
  readonly isRejected?: true;
  readonly canarySteps?: CanaryPlan["steps"];
  /** The build behind a change that states no root, if its parents have shown one. */
  readonly root?: BuildRef;
};

/** A tree for the presence check. `stage` selects a retained version, and `isMissing` is the last known result. */
export type LiveTree = {
  readonly path: VPath;
  readonly image: ImageId;
  readonly stage?: string;
  readonly isMissing?: boolean;
};
