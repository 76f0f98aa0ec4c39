/** The messages of the `votes` feature. `docs/dev/votes.md` describes how they are used. */
import type { Address, MachineId, VPath } from "../../model/ids.ts";
import type {
  Ballot,
  Epoch,
  EpochProposal,
  Grant,
  MissingMajority,
  UnguardedReason,
  VersionId,
  VoteRecord,
  VoterList,
} from "../../model/votes.ts";

/** Maximum number of records in the response to a `copy` operation. */
export const RECORDS_PER_COPY = 32;
export const LISTED_ADDRESSES_MAX = 16;
/** Maximum numbers of machines and versions about which a `status` operation asks. */
export const STATUS_MACHINES_MAX = 32;
export const STATUS_VERSIONS_MAX = 256;

/** Stands for this or a later version of the path. A null `version` stands for any. */
export type PathVersion = { readonly path: VPath; readonly version: VersionId | null };

/** The part of the response to `status` that the `membership` feature adds. */
export type MemberStatus = {
  readonly hostname: string;
  readonly isFetching: boolean;
  /** The size up to which the responder supports automatic changes, or 0 if it supports none. */
  readonly voterCount: number;
  /** The requested machines that the responder lists, and the paths of the requested versions that it holds. */
  readonly listed: readonly MachineId[];
  readonly held: readonly VPath[];
};

/** The signatures of one change that may have been published. Their timestamps lie between `first` and `last`. */
export type ChangeAttempt = { readonly id: string; readonly first: number; readonly last: number };

/** A request from one server to another. `path` is a configured directory, or an image path for operations on one. */
export type VoteRequest = {
  readonly path: VPath;
  readonly epoch: Epoch | null;
  readonly operation: VoteOperation;
};

export type VoteOperation =
  | {
      readonly kind: "status";
      readonly sender: MachineId;
      readonly machines: readonly MachineId[];
      readonly versions: readonly PathVersion[];
    }
  /** `key` is the hex public key that made the signature, which spares the voter a search. */
  | { readonly kind: "reserve"; readonly grant: Grant; readonly key: string; readonly signature: Uint8Array }
  /** The proposer will not publish this version for now, so other changes need not wait for it. */
  | { readonly kind: "release"; readonly version: VersionId }
  /** Reads the path's state. The voter grants nothing more to `attempt` up to its last timestamp. */
  | { readonly kind: "read"; readonly attempt: ChangeAttempt | null }
  | { readonly kind: "prepare"; readonly ballot: Ballot; readonly isForced: boolean }
  | { readonly kind: "accept"; readonly proposal: EpochProposal; readonly isForced: boolean }
  /** Reads the records of the paths that sort after `after`. */
  | { readonly kind: "copy"; readonly after: VPath | null };

export type VoteResponse = {
  readonly machine: MachineId;
  readonly token: string;
  /** The responder's epoch if it is greater than the one in the request. */
  readonly newerEpoch: Epoch | null;
  /** The IDs of the responder's epoch, and of the last one in which it was active. */
  readonly epochId: string | null;
  readonly activeIn: string | null;
  /** The responder's cluster ID, if the epoch in the request belongs to another cluster. */
  readonly otherCluster: string | null;
  /** The responder's pinned list, or else its current one. It is set at least in the response to `status`. */
  readonly wanted: VoterList | null;
  /** False if the requester is not one of the responder's peers, and so may not change its epoch. */
  readonly isListed: boolean;
  readonly result: VoteResult;
};

export const RESERVATION_VERDICTS = [
  "granted",
  "wait", // the version of an earlier grant is still being replicated
  "stale_time", // a later timestamp is reserved
  "stale_base", // the voter has a version that is greater than the base
] as const;
export type ReservationVerdict = (typeof RESERVATION_VERDICTS)[number];

export type PathReading = {
  /** `base` includes the committed version, and `grants` is limited to those that concern the attempt. */
  readonly record: VoteRecord;
  readonly counted: readonly VersionId[];
  /** The version that the voter is downloading, if a client or peer can supply it. */
  readonly arriving: VersionId | null;
  /** True if the voter is holding the path for a granted version. */
  readonly isHeld: boolean;
};

export type VoteResult =
  /** The operation has no result, or the responder abstains from it. */
  | { readonly kind: "none" }
  /** Older releases rank themselves by `listedAs`, the addresses under which the responder lists the sender. */
  | { readonly kind: "status"; readonly listedAs: readonly Address[]; readonly member: MemberStatus | null }
  | { readonly kind: "reservation"; readonly verdict: ReservationVerdict }
  | ({ readonly kind: "reading" } & PathReading)
  /** The acceptor's state after a `prepare` or `accept`. The request succeeded if `promised` is its ballot. */
  | { readonly kind: "ballot"; readonly promised: Ballot; readonly accepted: EpochProposal | null }
  | { readonly kind: "records"; readonly records: readonly VoteRecord[] };

/** The extra field with which a client sends a conditional `ReplaceDir`. */
export type ChangeOptions = {
  readonly attempt: string;
  /** If set, the version of `old_image` must have exactly this timestamp. */
  readonly oldTimestamp: number | null;
  /** How long the server waits for a majority before it responds. */
  readonly waitMs: number;
  /** True if the client has accepted that the change gets no reservation. */
  readonly isUnguarded: boolean;
};

/** The extra field in the response to a `ReplaceDir` that had `ChangeOptions`. */
export type ReservationStatus =
  /** Only older releases set `isDisputed`, if the servers disagree on the next voter list. */
  | { readonly kind: "reserved"; readonly isDisputed: boolean }
  | { readonly kind: "unguarded"; readonly reason: UnguardedReason }
  | ({ readonly kind: "no_majority" } & MissingMajority)
  /** Nothing was stored, and the same signature may succeed later. */
  | { readonly kind: "busy" };

/** A client's request for the newest version among the voters, and for the outcome of its change. */
export type OutcomeRequest = {
  readonly path: VPath;
  readonly attempt: ChangeAttempt | null;
  readonly waitMs: number;
};

export const CHANGE_VERDICTS = [
  "made", // a decided version descends from the change
  "lost", // no signature of the attempt is in the result, or ever will be
  "open",
  "blocked", // open, and a later reservation prevents the voters from counting the change
  "unknown", // the voters have forgotten the grants, or cannot tell them from those of an equal change
] as const;
export type ChangeVerdict = (typeof CHANGE_VERDICTS)[number];

export type LocatedVersion = VersionId & {
  /** A listed server that has the version, or null if the client should stay with the responding server. */
  readonly address: Address | null;
  /** True if the version was reserved by the attempt in the request. */
  readonly isOwn: boolean;
};

export type OutcomeResponse =
  | {
      readonly kind: "read";
      /** `lost` if the request named no attempt. */
      readonly verdict: ChangeVerdict;
      readonly newest: LocatedVersion | null;
      /** A version greater than `newest` that is being downloaded. */
      readonly arriving: LocatedVersion | null;
      readonly reserved: number;
      readonly isHeld: boolean;
    }
  | Exclude<ReservationStatus, { kind: "reserved" }>;
