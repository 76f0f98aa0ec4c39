/** The uploads that a server has received and not yet answered. */
import type { CanaryPlan } from "../canary-plan.ts";
import type { Promised } from "../catalog/catalog.ts";
import type { Version, UploadMode } from "../catalog/version.ts";
import type { DirectoryConfig } from "../config.ts";
import type { Address, ConnId, ImageId, MonoMs, VPath } from "../ids.ts";
import type { PublicKey } from "../signature/public-key.ts";
import type { DiskResult } from "../storage/request.ts";

/** The sender of an upload: a client, which gets an answer, or reconciliation, which goes on with its listing. */
export type Origin =
  | {
      readonly kind: "client";
      readonly conn: ConnId;
      readonly request: number;
      readonly oldImage: ImageId | null;
    }
  | { readonly kind: "peer"; readonly address: Address; readonly listing: string };

export type Upload = {
  readonly origin: Origin;
  readonly path: VPath;
  readonly mode: UploadMode;
  readonly version: Version;
  /** Some servers try it first. */
  readonly canary?: CanaryPlan;
};

/** The number of a pending upload, by which verifications and the disk answer. */
export type Ticket = number;

export type PendingUpload = Upload & {
  readonly ticket: Ticket;
  readonly directory: DirectoryConfig;
  /** Its signatures are checked with these, some at a time; the checks with the first `tried` have begun. */
  readonly keys: readonly PublicKey[];
  tried: number;
  /** Keys of the checks that run. */
  trying: readonly PublicKey[];
  /** Its valid signatures, each with the keys that it is valid for. */
  readonly verified: { readonly signature: Uint8Array; readonly by: readonly PublicKey[] }[];
};

/** The change that an accepted upload makes. */
export type Storing =
  /** A new upload record: its download takes the place of that of `superseded`. */
  | { readonly kind: "promised"; readonly promised: Promised; readonly superseded: Promised | null }
  /** The image is here or on its way: at most its signatures change. */
  | { readonly kind: "signatures"; readonly version: Version; readonly at: "committed" | "promised" };

export type DiskFailure = Extract<DiskResult, { readonly ok: false }>;

/** A path whose files in the database may differ from the catalog after a failed write: see `record-revert.ts`. */
export type PendingRevert = {
  /** Stages of refused uploads, whose upload records may be on the disk. */
  readonly refusedStages: string[];
  /** Images for which a refused signature may be on the disk. */
  readonly resignedImages: ImageId[];
  /** The latest disk error at this path; null if the write succeeded and the upload was refused afterwards. */
  failure: DiskFailure | null;
  attempts: number;
  retryAt: MonoMs;
  isRunning: boolean;
  /** Another write has failed since the running attempt was built. */
  isOutdated: boolean;
};

export type PublishState = {
  readonly uploads: Map<Ticket, PendingUpload>;
  /** The verified uploads of each path; only the first is judged and stored. */
  readonly turns: Map<VPath, Ticket[]>;
  readonly storing: Map<Ticket, Storing>;
  readonly reverts: Map<VPath, PendingRevert>;
  /** Keys that have signed uploads, the last one first. */
  signers: readonly PublicKey[];
  nextTicket: Ticket;
};

export function createPublish(): PublishState {
  return {
    uploads: new Map(),
    turns: new Map(),
    storing: new Map(),
    reverts: new Map(),
    signers: [],
    nextTicket: 1,
  };
}
