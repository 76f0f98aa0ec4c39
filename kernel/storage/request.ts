/**
 * What the kernel asks of a disk: names of images and stages, never descriptors. Each request is one storage program,
 * and each answer one `DiskResult`.
 */
import type { UploadMode } from "../catalog/version.ts";
import type { BlockHash, ImageId, UnixMs, VPath } from "../ids.ts";
import type { IndexBody } from "../index/builder.ts";
import type { PackedIndex } from "../index/packed.ts";
import type { Older } from "../index/parse-alike.ts";
import type { Piece, Pieces } from "../index/pieces.ts";
import type { Printed } from "../index/print.ts";
import type { ByteString } from "../text.ts";
import type { Floor, RemovedFloor } from "../wire/floor-file.ts";
import type { CanaryPlan } from "../canary-plan.ts";
import type { HookMark, MarkAt } from "../wire/hook-file.ts";
import type { SignedState } from "../wire/signed-state.ts";
import type { FsCode, RootName } from "./call.ts";
import type { Descent, Heritage, Inherited, Present, Spare } from "./descent.ts";
import type { Known, Shelf } from "./known-digests.ts";
import type { Observations } from "./stamps.ts";
import type { CheckedProblem, StartCheck } from "./start-checks.ts";

/** Where an image lives: its base directory below the configured one, and its own name. */
export type Place = { readonly path: VPath; readonly root: RootName };

/** Of an image that comes back to its path: the stage of its kept tree, and of all trees of the path that no reader finds. */
export type Comeback = { readonly kept: string; readonly hidden: readonly string[] };

export type RequestKind = keyof Members;
export type DiskRequest<Kind extends RequestKind = RequestKind> = {
  [Each in Kind]: { readonly kind: Each } & Readonly<Members[Each]>;
}[Kind];

/** The members of each kind of request. The table in `program.ts` says how each one runs. */
type Members = {
  /** Lock and database at a start, before anything else. `keys`: of the configured directories. */
  recover: { keys: readonly string[]; tag: string };
  /** Recovery and inventory of a directory, before it is served: nothing of its key is asked for meanwhile. */
  adopt: {
    key: string;
    root: RootName;
    numLevels: number;
    /** Never used before: names what is set aside, and the stage of a promise that 0.6.12 left. */
    tag: string;
    /** A tree that is left over and has so many entries is reported, and not deleted: that may take minutes. */
    leftEntriesMin?: number;
  };
  /** Succeeds if the cause of a start-up problem is gone. `tag`: as in `adopt`. */
  check_start: { check: StartCheck; tag: string };
  /** U3: makes an accepted upload durable. `stage` names the stage directory to be. */
  put_promise: {
    place: Place;
    state: SignedState;
    stage: string;
    mode: UploadMode;
    /** Stays beside the state until another state takes its place. */
    canary?: CanaryPlan;
  };
  /** New signatures of the image that is here already. `supersedes`: the stage of the promise that loses to them. */
  put_state: {
    place: Place;
    state: SignedState;
    supersedes: string | null;
    /** Of the same version, while it is tried. */
    canary?: CanaryPlan;
  };
  /** Undoes failed `put_promise` and `put_state` requests. `committed`, `pending` and `published` are what the catalog has. */
  revert_records: {
    place: Place;
    committed: { readonly state: SignedState; readonly canary?: CanaryPlan } | null;
    pending: Readonly<Omit<Members["put_promise"], "place">> | null;
    published: Floor | null;
    /** Stages of refused uploads, whose upload records are deleted. */
    refusedStages: readonly string[];
    /** Images whose signatures are reset if they are later than those in the catalog. */
    resignedImages: readonly ImageId[];
  };
  /** U4: checks an index against its id, parses it, and makes it durable. `like`: a stored one, to which only the difference is parsed. */
  store_index: { image: ImageId; text: Uint8Array; like?: ImageId };
  /** `orSumsOf`: where it is missing, answers with the `sums` of the sections of another one, if that has so many bytes. */
  load_index: { image: ImageId; orSumsOf?: { readonly like: ImageId; readonly bytesMin: number } };
  /**
   * `textOnly`: refuses an image with a file whose path is not UTF-8, as in `prepare_stage`. `sums`: answers with a `difference` to the
   * text that has them, if that is shorter.
   */
  read_index: { image: ImageId; textOnly?: true; sums?: Uint8Array };
  /** The same of a text in memory. */
  cut_index: { text: Uint8Array; sums: Uint8Array };
  /** Sums of the sections of a text. */
  sum_index: { text: Uint8Array };
  /** The text that a difference makes of a stored index or of a text, not verified yet. */
  join_index: { like: ImageId | Uint8Array; difference: Uint8Array };
  /** Folders of the indexes that there are, `00` to `ff`. */
  list_index_folders: object;
  /** Names of one folder of the indexes, `00` to `ff`. */
  list_indexes: { folder: string };
  /** An index that nothing refers to any more. */
  drop_index: { image: ImageId };
  /** U5, U6: creates or resumes a stage, links what is reusable, and says which blocks are there. */
  prepare_stage: Staged & {
    /** Committed images of the same base directory to link from, best first. */
    sources: readonly { readonly path: VPath; readonly image: ImageId }[];
    /** No block in the stage may be used: it was not made durable, and that cannot be verified any more. */
    afresh: boolean;
    /** Stage of a kept version that is this image: its files are linked. */
    kept?: string;
    /** That version is large: its files are not read before. */
    isKeptTrusted?: true;
    /** With `kept`: as in `Comeback`. */
    hidden?: Comeback["hidden"];
    /** As in `commit`, whose copies the preparation predicts. */
    wall?: UnixMs;
    /** Of a large image: the version that it replaces, and a tree whose unchanged parts are moved into a new stage. */
    heritage?: Heritage;
    /** Files that lack so many bytes are named if an older version is here: `find_moved` may help. */
    movedBytesMin?: number;
    /** Reserved space. Blocks are copied from other trees only if everything that the stage still needs fits into it. */
    copyBytesMax?: number;
    /** Some server of the cluster may be one that ends at a file whose path is not UTF-8: such an image is refused. */
    textOnly?: true;
  };
  /** U7: digests a received block and writes it where it belongs. */
  write_block: Block & Staged;
  /** Many of them at once: none is written when the bytes of one are wrong. */
  write_blocks: Blocks & {
    place: Place;
    stage: string;
    /** Of each block 32 bytes. */
    hashes: Uint8Array;
    /** The blocks, one after the other. */
    bytes: Uint8Array;
  };
  /** Blocks of a stage are copied to other places of it: of each block, `counts` says how many of `to` are its own. */
  repeat_blocks: Blocks & {
    place: Place;
    stage: string;
    /** Of each block 32 bytes. */
    hashes: Uint8Array;
    counts: readonly number[];
    to: Omit<Blocks, "lengths">;
  };
  /** Copies wanted blocks of a file into a stage from wherever an older version has them. */
  find_moved: Staged & {
    /** First block of the file. */
    block: number;
    older: OlderFile;
    /** Of each block of the file `SUM_BYTES`, and one bit that says whether it is looked for. */
    sums: Uint8Array;
    wanted: Uint8Array;
    /** After so many bytes of the older version without a find, only samples of it are searched. */
    sampledAfterBytes: number;
  };
  /** Weak sums of up to `SUMS_BLOCKS` blocks of a file, from this block of a committed image on. */
  sum_blocks: { place: Place; image: ImageId; block: number };
  /** The same of a range of a source's file. */
  sum_source: Piece & { root: RootName };
  /** When up to `TIMES_ENTRIES` entries of a committed image were changed, from this one on: `TIME_BYTES` each. */
  list_times: { place: Place; image: ImageId; from: number };
  /** U8 to U10 alone: a check looks at the complete tree, before `commit` gives that its name. */
  ready_stage: Staged & { wall: UnixMs; comeback?: Comeback; inherited?: Inherited; copyBytesMax?: number };
  /** U8 to U14: completes, verifies, syncs, publishes, and turns the promise into the state. */
  commit: Staged & {
    mode: UploadMode;
    /** Something failed before: the image may be at its name already, and what it displaced at the stage's. */
    again: boolean;
    /** What the clock shows: files are not dated far ahead of it. */
    wall: UnixMs;
    comeback?: Comeback;
    /** Of a large image: what its preparation has answered, or empty lists. The answer then has a descent. */
    inherited?: Inherited;
    /** Space that is reserved for replacing links with copies. */
    copyBytesMax?: number;
    /** After `ready_stage`, and nothing has been written since. */
    isReady?: true;
    /** Written before the image can be seen. */
    mark?: HookMark;
  };
  /** What a command has written into a tree since a time of the disk. `stage`: null for the visible image. */
  find_written: { place: Place; image: ImageId; stage: string | null; since: number };
  put_mark: { place: Place; mark: HookMark };
  /** All marks of a key. */
  read_marks: { key: string };
  /** Lines for a hook: `added`, `changed` or `removed`, and a path as an index spells it. `before`: null for nothing. */
  list_changes: { image: ImageId; before: ImageId | null };
  /** The tree that a commit displaced stays, also after a restart. `state`: of the version that it is. */
  keep_version: { place: Place; state: SignedState; stage: string; isTakenBack: boolean; hasFailed?: true };
  /** It does not stay: a start does not know it any more. Its tree goes with `delete_old`. */
  forget_version: { place: Place; stage: string };
  /** Estimates the space that deleting all of these hidden trees would free. */
  count_reclaimable: { root: RootName; trees: readonly { readonly path: VPath; readonly stage: string }[] };
  /** U15: deletes the tree that a commit displaced, with its record where it was kept. */
  delete_old: { place: Place; stage: string };
  /** U15 of a large image: deletes what that tree does not share with the present version, with its record where it was kept. */
  trim_spare: { place: Place; spare: Spare; present: Present };
  /** RM1 to RM4: an image that is not kept any more. `stage` names its tree until `delete_old`. */
  remove: { place: Place; floor: Floor; stage: string };
  /** Drops the promise, then the stage, unless that is a kept version. */
  abort: { place: Place; stage: string; isKept?: true };
  read_block: Piece & {
    place: Place;
    /** Null for the committed tree. */
    stage: string | null;
  };
  /** Many blocks of one tree, one after the other, up to the first that cannot be read. */
  read_blocks: Blocks & { place: Place; stage: string | null };
  /** Compares names, kinds, sizes, modes and links of a visible image with its index, which is part of the answer. */
  scrub_shape: { place: Place; image: ImageId };
  /** Reads some blocks of a visible image. */
  scrub_blocks: Pieces & { place: Place };
  /** Counters that survive a restart. */
  save_transfer: { transfer: Transfer };
  /** What a wall clock shows that can be trusted. */
  save_time: { time: UnixMs; listed: LastRun["listed"] };
  /** The server ends, and nothing that changes the disk is on its way. */
  mark_clean: object;
  /** A source tree of an uploader: lists it, with no digests but those on its shelf. */
  walk: { root: RootName; shelf?: Shelf };
  /** A tree has all of its digests, and this text: the next walk finds them. */
  keep_digests: { known: Known; tree: IndexBody; text: Uint8Array };
  /** Digests of the entries numbered `from` up to before `to` of a walked tree, block after block, without those where `found` has 1. */
  digest_files: {
    root: RootName;
    tree: IndexBody;
    from: number;
    to: number;
    found?: Uint8Array;
    /** From the walk: a file with another inode or mtime is refused. */
    stamps?: Uint32Array;
  };
  /** Fails with `source_changed` unless the source still equals this digested tree. */
  verify_source: {
    root: RootName;
    tree: IndexBody;
    observed: Observations;
    skipped: readonly ByteString[];
    /** Entries that matched the digest cache are not checked again. */
    skipsCached: boolean;
  };
  /** An index that a client or server sent: is it what its own footer says? */
  check_index: { text: Uint8Array; like?: ImageId | Older };
  /** Prints the index of a tree whose digests are all there, and gives it its id. */
  seal_index: { tree: IndexBody; older?: Printed };
  /** A block of a source, if it is still the one of its hash. */
  read_source: Piece & { root: RootName; hash: BlockHash };
  /** Many of them, one after the other, up to the first that is not there any more. `hashes`: of each 32 bytes. */
  read_sources: Blocks & {
    root: RootName;
    hashes: Uint8Array;
    /** They are not compared with their hashes here: the caller does that. */
    unchecked: boolean;
  };
  /** A tree that a client brings home: a block of it, its end, or that it is given up. */
  copy_block: Block & Copy;
  finish_copy: Copy & { index: PackedIndex };
  drop_copy: Copy;
};

/** An image, and the stage in which it is put together. */
type Staged = { readonly place: Place; readonly image: ImageId; readonly stage: string };

/** A received block, and where it belongs in its tree. */
export type Block = {
  readonly file: ByteString;
  readonly offset: number;
  readonly hash: BlockHash;
  readonly bytes: Uint8Array;
};

/** Where each of some blocks is: blocks of one file, and files of one directory, stand together. */
export type Blocks = {
  readonly files: readonly ByteString[];
  readonly offsets: readonly number[];
  readonly lengths: readonly number[];
};

/** `name` in `root`, beside which it is written as `stage` says. */
export type Copy = { readonly root: RootName; readonly name: string; readonly stage: string };

/** Block payload only, since the database exists. */
export type Transfer = {
  readonly fetched: Amount;
  readonly reused: Amount;
  readonly linked: Amount;
  readonly served: Amount;
};
export type Amount = { readonly bytes: number; readonly blocks: number };

export type DiskValue =
  | ({ readonly kind: "recovered" } & LastRun)
  | ({ readonly kind: "adopted" } & Inventory)
  /** Sorted. */
  | { readonly kind: "folders"; readonly folders: readonly string[] }
  | { readonly kind: "images"; readonly images: readonly ImageId[] }
  | {
      readonly kind: "tree";
      readonly tree: IndexBody;
      readonly skipped: readonly ByteString[];
      readonly closed: readonly ByteString[];
      readonly privileged?: readonly ByteString[];
      readonly observed: Observations;
      readonly known?: Known;
    }
  | { readonly kind: "digests"; readonly hashes: Uint8Array }
  | { readonly kind: "sealed"; readonly index: PackedIndex; readonly text: Uint8Array }
  | { readonly kind: "done" }
  /**
   * `isThere`: an earlier try has given the image its name already. Else `at` says when the tree was complete, in milliseconds as the
   * file system counts them.
   */
  | { readonly kind: "ready"; readonly isThere: boolean; readonly at?: number; readonly descent?: Descent }
  | { readonly kind: "committed"; readonly descent: Descent }
  | { readonly kind: "reclaimable"; readonly bytes: number }
  | { readonly kind: "trimmed"; readonly stamps: Float64Array }
  | ({ readonly kind: "written" } & Written)
  | { readonly kind: "marks"; readonly marks: readonly MarkAt[] }
  | { readonly kind: "index"; readonly index: PackedIndex }
  | { readonly kind: "bytes"; readonly bytes: Uint8Array }
  | { readonly kind: "difference"; readonly bytes: Uint8Array }
  /** `wrong`: what is not as the index says. */
  | { readonly kind: "shape"; readonly wrong: string | null; readonly index: PackedIndex }
  | { readonly kind: "scrubbed"; readonly wrong: string | null }
  /** `SUM_BYTES` a block, or those of the sections of an index. */
  | { readonly kind: "sums"; readonly sums: Uint8Array }
  /** One bit for each block of the file: it was found, and is in the stage. */
  | { readonly kind: "found"; readonly found: Uint8Array }
  /** One bit a block, least significant first: set when the block is in the stage and verified. */
  | {
      readonly kind: "stage";
      readonly stored: Uint8Array;
      /** `ringsOf` its index; without it no block is known to equal another. */
      readonly rings?: Uint32Array;
      /** As asked for by `movedBytesMin`. */
      readonly movable?: readonly Movable[];
      readonly linkedBlocks: number;
      readonly linkedBytes: number;
      readonly reusedBlocks: number;
      readonly reusedBytes: number;
      /** Size of the image that is at the path, if it is among the sources. */
      readonly replacedBytes?: number;
      /** For the commit of a new stage with a `heritage`. */
      readonly inherited?: Inherited;
      /** Links that the commit will replace with copies. They are neither in `linkedBytes` nor in `reusedBytes`. */
      readonly pendingCopies?: Amount & { readonly diskBytes: number };
      /** Space for the directories that the stage did not have before this preparation. */
      readonly directoryBytes?: number;
      /** Other trees may have some of the missing blocks, but `copyBytesMax` was too low to copy them. */
      readonly hasDeferredCopies?: true;
    };

/** The first of each: files of the image that are not as its index says, and names that it does not have. */
export type Written = { readonly files: readonly ByteString[]; readonly others: readonly ByteString[] };

/** The first block of a file, and where an older version of it is. */
export type Movable = { readonly block: number; readonly older: OlderFile };
/** In a committed image of the same base directory. */
export type OlderFile = { readonly path: VPath; readonly image: ImageId; readonly file: ByteString };

/** What the server that ran before has left of itself. */
export type LastRun = {
  readonly transfer: Transfer;
  /** It has ended in order. */
  readonly wasClean: boolean;
  /** What its clock showed at the end, or not long before; null where none has run, "unknown" where the disk does not say. */
  readonly ranUntil: UnixMs | "unknown" | null;
  /** Directories whose keep list has had names. */
  readonly listed: readonly string[];
} & Pick<Inventory, "problems" | "complete" | "checks">;

/** A replaced version that stays: its tree has the name of this stage. */
export type KeptTree = {
  readonly path: VPath;
  readonly state: SignedState;
  readonly stage: string;
  readonly isTakenBack: boolean;
  /** The command `after` had failed for it. */
  readonly hasFailed?: true;
};

export type LeftTree = { readonly path: VPath; readonly stage: string };

/** What a look through the disk has found. */
export type Inventory = {
  readonly found: readonly FoundImage[];
  readonly kept: readonly KeptTree[];
  /** Large trees that are still to be deleted. */
  readonly left?: readonly LeftTree[];
  readonly problems: readonly string[];
  /** Parts that could not be read now, in words: the inventory of that directory is incomplete. */
  readonly unread: readonly { readonly key: string; readonly what: string }[];
  /** For entries of `problems` and `unread`: how to detect that the cause is gone. */
  readonly checks?: readonly CheckedProblem[];
  /** Apart from that, all states of the database are known: no index is needed by one that could not be read. */
  readonly complete: boolean;
};

export type FoundImage = {
  readonly path: VPath;
  readonly committed: SignedState | null;
  /** `committed` is promised, but nothing stands at its name: it has to be fetched again. */
  readonly missing: boolean;
  /** Another tree stands there than was committed last, as after a backup was put back: it may be another image. */
  readonly isOther: boolean;
  readonly promised: {
    readonly state: SignedState;
    readonly stage: string;
    readonly mode: UploadMode;
    readonly canary?: CanaryPlan;
  } | null;
  /** Of `committed`: its plan, if that was not over. */
  readonly canary?: CanaryPlan;
  /** What was removed here last. `removing`, and it is committed: the start could not end its removal. */
  readonly floor: RemovedFloor | null;
  /** The greatest that was committed here; null where nothing was since floors say so. */
  readonly published: Floor | null;
};

/** `code` is an `FsCode`, an index refusal, or one of the codes of `storage/`. */
export type DiskResult =
  | { readonly ok: true; readonly value: DiskValue }
  | { readonly ok: false; readonly code: FsCode | StorageCode; readonly detail: string };

export type StorageCode =
  | "already_exists" // a foreign tree stands where an append wants to go
  | "block_hash_mismatch"
  | "clock_behind" // files of the version before are dated ahead of the clock: later ones have to wait for it
  | "copy_unreserved" // a link has to be replaced with a copy for which no space is reserved
  | "images_of_other_levels" // they are kept, and would be written into, or taken away with what is replaced or removed
  | "index_conflict" // the file system of the destination takes two names of the image for one
  | "index_invalid" // detail has the code of the index parser
  | "index_missing"
  | "index_too_large" // the uploader's tree has more blocks than an index can name
  | "index_not_text" // a file of the image has a path that is not UTF-8, and not every server can ask for it
  | "index_name_too_long" // the file system of the destination does not take a name of the image
  | "older_than_present" // a greater version has its state there, which the start could not read
  | "state_changed" // an image that was to be removed has been signed again, or is about to be replaced
  | "removal_begun" // the tree is out of sight, and what comes after that has failed
  | "stage_incomplete" // the re-read before publishing found a difference
  | "stage_linked" // another program has made a hard link to an incomplete file
  | "stage_unsynced" // a sync of it failed, and it could not be deleted: another sync would promise what is lost
  | "source_changed" // a file of the uploader's tree is not what it was when it was listed, or digested
  | "exchange_unsupported" // the file system of a configured directory cannot swap two names
  | "queue_full"
  | "locked"; // another daemon has this database
