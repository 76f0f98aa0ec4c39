/** The results of disk requests. Their field names are frozen; `disk-requests.ts` explains the older terms. */
import type { ImageId, UnixMs, VPath } from "../core/model/ids.ts";
import type { Basis } from "../core/delta/basis.ts";
import type { IndexBody } from "../core/index/builder.ts";
import type { PackedIndex } from "../core/index/packed.ts";
import type { ByteString } from "../core/base/text.ts";
import type { VersionRef, Tombstone } from "../core/wire/files/floor-file.ts";
import type { CanaryPlan } from "../core/model/canary-plan.ts";
import type { VoteRecord, VoterState } from "../core/model/votes.ts";
import type { PathHookState } from "../core/wire/files/hook-file.ts";
import type { SignedState } from "../core/wire/signed-state.ts";
import type { Release } from "../core/model/release.ts";
import type { StoredLog } from "./database/record-files.ts";
import type { FsCode } from "./io/syscall-types.ts";
import type { FileGenerations, InheritedEntries } from "./reuse/file-generations.ts";
import type { DigestCacheLookup } from "./source/digest-cache.ts";
import type { AppliedExclusions } from "./source/exclusions.ts";
import type { Observations } from "./source/stat-fingerprints.ts";
import type { CheckedProblem } from "./recovery/startup-checks.ts";
import type { BlockRun } from "../core/index/blocks/block-runs.ts";
import type {
  DiskRequest,
  PieceMatches,
  TransferCounters,
  DataAmount,
  RetainedTree,
  RunCopy,
} from "./disk-requests.ts";
import type { PersistedServices } from "../core/wire/files/services-file.ts";

/**
 * The result of a disk request. On failure, `code` is an operating system error (`FsCode`) or a storage error
 * (`StorageCode`).
 */
export type DiskResult =
  | { readonly ok: true; readonly value: DiskValue }
  | {
      readonly ok: false;
      readonly code: FsCode | StorageCode;
      readonly detail: string;
      /** Set if a commit failed without having tried its atomic switch. */
      readonly isBeforeSwitch?: true;
    };

export type StorageCode =
  | "already_exists" // A foreign tree occupies the destination of an append.
  | "block_hash_mismatch"
  | "clock_behind" // The previous version's files are dated ahead of the clock, so the commit must wait.
  | "copy_unreserved" // A hard link must be replaced with a copy, but no space is reserved for it.
  | "ignore_file" // A `.ciruelaignore` file of the source cannot be used; the detail has the cause and the remedy.
  | "ignore_pattern" // An exclusion of the source is mistaken; the detail has the cause and the remedy.
  | "images_of_other_levels" // The request would modify or delete images stored under another `num-levels`.
  | "index_conflict" // The destination file system would merge two names of the image, or cannot store one.
  | "index_invalid" // The index failed to parse or verify; the detail has the parser's error code.
  | "index_missing"
  | "index_too_large" // The uploader's tree has more blocks than an index can list.
  | "index_large_blocks" // The image has large blocks, which the requester does not support.
  | "index_not_text" // The image has a non-UTF-8 path, which not every server supports.
  | "index_name_too_long" // A name in the image is too long for the destination file system.
  | "older_than_present" // The disk has a newer version, whose state file or upload record startup could not read.
  | "state_changed" // The image to be removed has been signed again, or is about to be replaced.
  | "removal_begun" // The removal hid the tree, but a later step failed.
  | "stage_incomplete" // Verification before the atomic switch found a mismatch with the index.
  | "stage_linked" // Another process has created a hard link to an incomplete file.
  | "stage_unsynced" // The stage could be neither synced nor deleted; a second sync would falsely report success.
  | "sensitive_file" // The source has a secret; the detail has the files and the remedy.
  | "broken_source" // The source has an entry that would be broken on the servers; the detail has the remedy.
  | "source_changed" // A source file has changed since it was listed or hashed.
  | "exchange_unsupported" // The file system of a configured directory cannot swap two names atomically.
  | "tree_in_use" // A program holds a lock on the tree.
  | "tree_pinned" // The `after` hook has received the tree, and has not succeeded for a later one.
  | "queue_full"
  | "locked"; // Another server process holds the lock on this database.

/** The location of the previous version's tree after a commit or removal. If no field is set, the tree has the stage's name. */
type OldTreeReport = {
  /** The name under which the tree was preserved, because it may belong to the operator. */
  readonly foreign?: ByteString;
  readonly hadNoTree?: true;
  /** Set if a forced deletion has overridden the lock of a program. */
  readonly wasInUse?: true;
};
export const NO_OLD_TREE: OldTreeReport = { hadNoTree: true };

/** Only a `hidden` tree has the name of the stage, and can be kept or recycled. */
export type OldTreeFate = "hidden" | "preserved" | "none";

export function oldTreeFateOf(value: DiskValue): OldTreeFate {
  if ((value.kind !== "done" && value.kind !== "committed") || value.hadNoTree === true) return "none";
  return value.foreign === undefined ? "hidden" : "preserved";
}

/** The entries that programs have added to a tree. An added directory counts as one. */
export type AddedFiles = { readonly first: ByteString; readonly count: number };

/** The fields of one kind of result, as a routine returns them. */
export type DiskValueFields<Kind extends DiskValue["kind"]> = Omit<
  Extract<DiskValue, { kind: Kind }>,
  "kind"
>;

export type DiskValue =
  | ({ readonly kind: "recovered" } & PreviousRunState)
  | ({ readonly kind: "adopted" } & DirectoryInventory)
  /** The names of the index subdirectories, sorted. */
  | { readonly kind: "folders"; readonly folders: readonly string[] }
  | { readonly kind: "images"; readonly images: readonly ImageId[] }
  | {
      readonly kind: "tree";
      readonly tree: IndexBody;
      readonly skipped: readonly ByteString[];
      /** Entries that are not world-readable. If a directory is in this list, its contents are not added too. */
      readonly closed: readonly ByteString[];
      /** Executables with the setuid or setgid bit in the source, which an index cannot represent. */
      readonly privileged?: readonly ByteString[];
      readonly exclusions?: AppliedExclusions;
      readonly observed: Observations;
      readonly known?: DigestCacheLookup;
    }
  /** The name of a tree in the versions directory, or null if it is at its deployed path. */
  | { readonly kind: "located"; readonly entry: ByteString | null }
  | { readonly kind: "digests"; readonly hashes: Uint8Array }
  | { readonly kind: "sealed"; readonly index: PackedIndex; readonly text: Uint8Array }
  /** `isOther` is set if the recovery of a commit has found it recorded, but its tree deleted or replaced since. */
  | ({ readonly kind: "done"; readonly isOther?: true } & OldTreeReport)
  /** A finalised stage. `at` is the file system time, in milliseconds, at which the tree was complete. */
  | { readonly kind: "ready"; readonly at?: number; readonly descent?: FileGenerations }
  | ({ readonly kind: "committed"; readonly descent: FileGenerations } & OldTreeReport)
  /** A failed commit or removal has not taken effect. `isOther` has the same meaning as in `FoundImage`. */
  | { readonly kind: "unswitched"; readonly isOther: boolean }
  /** The examined path has a tree without a state file. */
  | { readonly kind: "unrecorded" }
  | { readonly kind: "reclaimable"; readonly bytes: number; readonly inodes: number }
  | { readonly kind: "trimmed"; readonly stamps: Float64Array }
  | ({ readonly kind: "written" } & ModifiedPaths)
  | { readonly kind: "votes"; readonly state: VoterState; readonly records: readonly VoteRecord[] }
  | { readonly kind: "marks"; readonly marks: readonly PathHookState[] }
  | { readonly kind: "index"; readonly index: PackedIndex }
  | { readonly kind: "bytes"; readonly bytes: Uint8Array }
  | { readonly kind: "difference"; readonly bytes: Uint8Array }
  /** The result of a scrub step. `wrong` describes the first mismatch with the index, or is null if there is none. */
  | {
      readonly kind: "shape";
      /** Set if the tree differs, and has a file that other users cannot read. */
      readonly privateFile?: string;
      readonly wrong: string | null;
      readonly otherRoot?: OtherRoot;
      readonly index: PackedIndex;
    }
  | { readonly kind: "scrubbed"; readonly wrong: string | null; readonly otherRoot?: OtherRoot }
  | { readonly kind: "deleted"; readonly paths: readonly VPath[] }
  /** Weak checksums (`SUM_BYTES` per block), or the section checksums of an index. */
  | { readonly kind: "sums"; readonly sums: Uint8Array }
  | ({ readonly kind: "basis" } & Basis)
  | ({ readonly kind: "matches" } & PieceMatches)
  /** Bitmap of the blocks that a search found, or that were rebuilt, and that are now in the stage. */
  | { readonly kind: "found"; readonly found: Uint8Array }
  /** The runs of a `copy_runs` request that are now in the stage. */
  | { readonly kind: "copied"; readonly runs: readonly BlockRun[] }
  /**
   * A prepared stage. `stored` is a bitmap, least significant bit first, of the blocks that are present and verified.
   */
  | {
      readonly kind: "stage";
      readonly stored: Uint8Array;
      /**
       * Groups the image's identical blocks into circular linked lists (see `duplicateBlockRings`). If absent, all
       * blocks are treated as distinct.
       */
      readonly rings?: Uint32Array;
      readonly linkedBlocks: number;
      readonly linkedBytes: number;
      readonly reusedBlocks: number;
      readonly reusedBytes: number;
      /** The part of `reusedBytes` that was cloned, and so took no space. */
      readonly clonedBytes?: number;
      /** Local blocks of large files, which are not `stored` until a `copy_runs` request has verified them. */
      readonly runCopies?: readonly RunCopy[];
      /** The part of `runCopies` that is cloned already, and so needs no space. */
      readonly unverifiedBytes?: number;
      /**
       * The size in bytes of the image that this stage will replace. Only set if that image was among the request's
       * `sources`.
       */
      readonly replacedBytes?: number;
      /** The number of that image's files that the stage does not have. Absent if there are none. */
      readonly removedFiles?: number;
      /** The entries that a program has added to the live tree, and that the stage does not have. */
      readonly addedFiles?: AddedFiles;
      /**
       * The ages and recycled entries to pass to the commit. Set only for a new stage that was prepared with a
       * `heritage`.
       */
      readonly inherited?: InheritedEntries;
      /**
       * Hard links that the commit will replace with copies. They are counted in neither `linkedBytes` nor
       * `reusedBytes`.
       */
      readonly pendingCopies?: DataAmount & { readonly diskBytes: number };
      /** The number of files in `pendingCopies`. */
      readonly pendingInodes?: number;
      /** The entries that the stage did not have before this preparation, split by whether they are hard links. */
      readonly newInodes?: number;
      readonly newLinks?: number;
      /** Disk space needed for the directories that the stage did not have before this preparation. */
      readonly directoryBytes?: number;
      /**
       * Set if other local images may have some of the stage's missing blocks, but the request's `copyBytesMax` did not
       * allow copying them.
       */
      readonly hasDeferredCopies?: true;
      /** The size of the request's `pushed` block, if it was written. */
      pushedBytes?: number;
      /** Set if the image has a manifest. */
      readonly release?: Release;
    };

/**
 * Examples of what a hook modified: `files` that no longer match the index, and `others` that are not in the index at
 * all.
 */
export type ModifiedPaths = { readonly files: readonly ByteString[]; readonly others: readonly ByteString[] };

/** The state that the previous server process left in the database. */
export type PreviousRunState = {
  readonly transfer: TransferCounters;
  /** True if the previous process shut down cleanly. */
  readonly wasClean: boolean;
  /**
   * The previous process's last saved clock reading. Null if no server has run here, and "unknown" if the file is
   * unreadable.
   */
  readonly ranUntil: UnixMs | "unknown" | null;
  /** The directories whose keep list has ever been non-empty. */
  readonly listed: readonly string[];
  /** The paths that keep lists protected. Absent if there were none. */
  readonly protectedPaths?: readonly VPath[];
  /** The file `services`, if there is one. */
  readonly services?: PersistedServices;
  /** Set if a disk error has hidden whether there is one. */
  readonly hasUnreadServices?: true;
  /** The directories that have voter state. Absent if there are none. */
  readonly voting?: readonly string[];
} & Pick<DirectoryInventory, "problems" | "complete" | "checks">;

export type LeftoverTree = { readonly path: VPath; readonly stage: string };

/** The images, retained versions and problems that recovery found in one configured directory. */
export type DirectoryInventory = {
  readonly found: readonly FoundImage[];
  readonly kept: readonly RetainedTree[];
  /** The directory's log, or null if it is unreadable. Absent if there is none. */
  readonly log?: StoredLog | null;
  /** Large leftover trees that still have to be deleted. */
  readonly left?: readonly LeftoverTree[];
  readonly problems: readonly string[];
  /**
   * Descriptions of the parts that a possibly transient error made unreadable. If there are any, the directory's
   * inventory is incomplete.
   */
  readonly unread: readonly { readonly key: string; readonly what: string }[];
  /** Checks that the server repeats to detect when a problem listed in `problems` or `unread` has been resolved. */
  readonly checks?: readonly CheckedProblem[];
  /**
   * True if recovery has accounted for every state file, apart from `unread`, so that unreferenced indexes are safe to
   * delete.
   */
  readonly complete: boolean;
};

export type FoundImage = {
  readonly path: VPath;
  readonly committed: SignedState | null;
  /** True if the state file names a committed image but its tree is missing, so that it must be fetched again. */
  readonly missing: boolean;
  /**
   * True if the tree is not the one last committed, for example after a backup was restored, so that it may hold
   * another image.
   */
  readonly isOther: boolean;
  /** With `isOther`: the modification time of the tree's directory (Unix time in ms). */
  readonly rootMs?: number;
  /** Set if an error has kept recovery from finding out whether the pending upload was switched in. */
  readonly isUnrecovered?: true;
  readonly promised: Omit<DiskRequest<"put_promise">, "kind" | "place"> | null;
  /** The canary plan of the committed version, if its release had not finished. */
  readonly canary?: CanaryPlan;
  /**
   * The tombstone of the last version removed here. If `removing` is set, recovery could not finish removing the
   * committed image.
   */
  readonly floor: Tombstone | null;
  /** The high-water mark: the newest version ever committed here, or null if no floor file records one. */
  readonly published: VersionRef | null;
};

/** The directory of a tree that differs from its index, if it does not have the modification time that its commit recorded. */
export type OtherRoot = {
  /** Its modification time (Unix time in ms), or null if it has gone. */
  readonly modifiedMs: number | null;
};
