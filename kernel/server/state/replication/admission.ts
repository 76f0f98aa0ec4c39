/** State of admission: the uploads that a server has received but not yet accepted or rejected. */
import type { CanaryPlan } from "../../../core/model/canary-plan.ts";
import type { SignedRecord } from "../../../core/model/record.ts";
import type { PendingUpload } from "../../../reconciliation/catalog.ts";
import type { Version, VersionRank, UploadMode } from "../../../reconciliation/version.ts";
import type { DirectoryConfig } from "../../../boundary/config.ts";
import type { Address, ConnId, ImageId, MonoMs, VPath } from "../../../core/model/ids.ts";
import type { ChangeOptions, ReservationStatus } from "../../../core/wire/messages/vote-types.ts";
import type { PublicKey } from "../../../signatures/public-key.ts";
import type { ImageLocation } from "../../../storage/disk-requests.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";

/** The sender of an upload: a client's request, which needs a response, or an entry in a peer's listing. */
export type UploadSender =
  | {
      readonly kind: "client";
      readonly conn: ConnId;
      readonly request: number;
      readonly oldImage: ImageId | null;
      /** Absent if the client does not have the `votes` feature. */
      readonly change?: ChangeOptions;
      /** Set if the version is dated at the start of its command. */
      readonly isDated?: true;
      /** When a command that is dated after its scan has started, on this server's monotonic clock. */
      readonly startedAt?: number;
      /** Set if the client has recognised server code in the image. */
      readonly isCode?: true;
    }
  /** `address` is null for a pre-signed rollback, which arrives with its canary plan. */
  | { readonly kind: "peer"; readonly address: Address | null; readonly listing: string };

export type Upload = {
  readonly sender: UploadSender;
  readonly path: VPath;
  readonly mode: UploadMode;
  readonly version: Version;
  /** The canary plan, if the version is to be released to some servers first. */
  readonly canary?: CanaryPlan;
  /** The unverified record of the deployment. Peers send theirs to the log instead. */
  readonly record?: { readonly payload: Uint8Array; readonly signatures: readonly Uint8Array[] };
  /** For a conditional upload, the result of consulting the voters. Absent until then. */
  reservation?: ReservationResult;
};

export type ReservationResult =
  | ReservationStatus
  | { readonly kind: "stale_base" }
  | { readonly kind: "stale_time" }
  /** This server cannot store its own voter state. */
  | { readonly kind: "disk_failed"; readonly code: string };

/** Identifies an upload during admission, so that verification and disk results can be matched to it. */
export type UploadTicket = number;

export type IncomingUpload = Upload & {
  readonly ticket: UploadTicket;
  readonly directory: DirectoryConfig;
  /**
   * Public keys that may have signed the upload. They are tried in batches, and `tried` counts those already submitted
   * for verification.
   */
  readonly keys: readonly PublicKey[];
  tried: number;
  /** The batch of keys that is currently being verified. */
  currentKeys: readonly PublicKey[];
  /** The upload's valid signatures, each with the keys that verify it. */
  readonly verified: { readonly signature: Uint8Array; readonly by: readonly PublicKey[] }[];
  /** The upload's record, once for each key that has signed both it and the version. */
  attached: readonly SignedRecord[];
};

/** The change that is persisted when an upload is accepted. */
export type AcceptedChange =
  /** A new upload record. Its download replaces the download of `superseded`, if any. */
  | { readonly kind: "promised"; readonly promised: PendingUpload; readonly superseded: PendingUpload | null }
  /** The image is already committed or downloading, so at most its signatures change. */
  | { readonly kind: "signatures"; readonly version: Version; readonly at: "committed" | "pending" };

export type DiskFailure = Extract<DiskResult, { readonly ok: false }>;

/** A path whose database files may differ from the catalog after a failed write (see `admission/revert-failed-writes.ts`). */
export type PendingRevert = {
  /** Stages of rejected uploads whose upload records may have reached the disk. */
  readonly refusedStages: string[];
  /** Images for which a rejected signature may have reached the disk. */
  readonly resignedImages: ImageId[];
  /** The latest disk error at this path. Null if the write succeeded but the upload was rejected afterwards. */
  failure: DiskFailure | null;
  attempts: number;
  retryAt: MonoMs;
  isRunning: boolean;
  /**
   * True if another write at this path failed after the running revert started, so that the revert must be repeated.
   */
  isOutdated: boolean;
};

/** An upload record that is flushed under a temporary name before its upload is accepted (`admission/draft-records.ts`). */
export type DraftRecord = {
  readonly place: ImageLocation;
  readonly version: VersionRank;
  readonly stage: string;
  readonly expiresAt: MonoMs;
};

export type AdmissionState = {
  readonly uploads: Map<UploadTicket, IncomingUpload>;
  /** Queue of verified uploads for each path. Only the upload at the head is evaluated and stored. */
  readonly queues: Map<VPath, UploadTicket[]>;
  readonly storing: Map<UploadTicket, AcceptedChange>;
  readonly reverts: Map<VPath, PendingRevert>;
  readonly drafts: Map<VPath, DraftRecord>;
  /** Keys that recently signed uploads, most recent first. */
  signers: readonly PublicKey[];
  nextTicket: UploadTicket;
};

export function createAdmissionState(): AdmissionState {
  return {
    uploads: new Map(),
    queues: new Map(),
    storing: new Map(),
    reverts: new Map(),
    drafts: new Map(),
    signers: [],
    nextTicket: 1,
  };
}
