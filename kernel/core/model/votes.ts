/**
 * Data types of the voting protocol, which makes a conditional change a compare-and-swap across the cluster.
 *
 * The protocol is CASPaxos. The ballot is the timestamp of the signature, and the accept phase is the ordinary
 * replication of the version. `docs/dev/votes.md` explains the rules and why they are safe.
 */
import type { Address, ImageId, MachineId, VPath } from "./ids.ts";

export type VersionId = { readonly timestamp: number; readonly image: ImageId };

/** A reservation: a voter's permission to publish `version` as the successor of `base`. */
export type Grant = {
  readonly version: VersionId;
  readonly base: VersionId;
  /** The client's ID for the change, which stays the same when it signs again. Null for an older client. */
  readonly attempt: string | null;
};

/** A voter's durable state for one path. */
export type VoteRecord = {
  readonly path: VPath;
  /** The greatest timestamp that was granted. */
  readonly reserved: number;
  /** A lower bound on acceptable bases, in addition to the voter's committed version. */
  readonly base: VersionId | null;
  /** The most recent grants, oldest first. Grants up to the timestamp `forgotten` may be missing. */
  readonly grants: readonly Grant[];
  readonly forgotten: number;
};

/** Number of grants that a voter keeps per path. The outcome of an older change is unknown. */
export const GRANTS_MAX = 64;
/** Default size up to which an automatic voter list grows. */
export const AUTOMATIC_VOTERS_MAX = 5;
/** Maximum size of any voter list. */
export const VOTERS_MAX = 9;

/** A seat in a voter list. Older releases stored a null `machine` for a peer that had never responded. */
export type Member = {
  readonly machine: MachineId | null;
  /** Identifies the voter's database. A server whose token differs from this one, or from null, cannot vote. */
  readonly token: string | null;
  /** The name for messages, and the address at which to try the voter if it is no longer a peer. */
  readonly name: string;
  readonly address: Address | null;
  /** Lets an operator name a voter that is down. Null if an older release wrote the seat. */
  readonly hostname: string | null;
};

/**
 * An agreed voter list of one configured directory. The epochs of a cluster are ordered by `number`, and then by `id`.
 * An epoch without members has dissolved its cluster, and its `id` is the cluster ID.
 */
export type Epoch = {
  readonly number: number;
  readonly id: string;
  readonly members: readonly Member[];
  /** The epoch that this one replaces, or null for the first. */
  readonly previous: { readonly id: string; readonly members: readonly Member[] } | null;
  /** True if the new members chose this epoch themselves, without a majority of the previous one. */
  readonly isForced: boolean;
  /** The random ID that all successors inherit. Null if a server without the `membership` feature wrote the epoch. */
  readonly cluster: string | null;
  /** The cluster IDs that resets have given up, most recent first. */
  readonly replaces: readonly string[];
  /** True if an operator chose the members with `ciruela voters`. */
  readonly isManual: boolean;
  /** True if `ciruela voters reset` created this epoch. Older releases omit it, but their resets are manual. */
  readonly isReset?: boolean;
};

export function isDissolved(epoch: Epoch | null | undefined): boolean {
  return epoch?.members.length === 0;
}

/** Returns the epoch unless it is dissolved. A directory without one follows the rules for creating a first list. */
export function unlessDissolved(epoch: Epoch | null | undefined): Epoch | null {
  return isDissolved(epoch) ? null : (epoch ?? null);
}

export const REPLACED_CLUSTERS_MAX = 32;

/** Who changes a voter list: its members, `ciruela voters`, or `voters` in `server.yaml`. The names are frozen. */
export const VOTER_LIST_MODES = ["automatic", "manual", "pinned"] as const;
export type VoterListMode = (typeof VOTER_LIST_MODES)[number];

/** The voter list that a server supports. `size` also counts the entries that have never responded. */
export type VoterList = { readonly machines: readonly MachineId[]; readonly size: number };

/** A Paxos ballot for choosing the next epoch. */
export type Ballot = { readonly round: number; readonly machine: MachineId };
export type EpochProposal = { readonly ballot: Ballot; readonly epoch: Epoch };

/** A server's durable state for one configured directory. */
export type VoterState = {
  /** The token under which this state was written. */
  readonly token: string;
  /** The greatest epoch that the server knows. It grants and counts nothing under an earlier one. */
  readonly epoch: Epoch | null;
  /** The ID of the last epoch whose inherited records the server has copied. It votes only if that is `epoch`. */
  readonly activeIn: string | null;
  /** True from the activation until the server has every image that its records name and another server has. */
  readonly needsImages: boolean;
  /** True if the server's own peer list has named it during `epoch`, so that an omission means its removal. */
  readonly wasSelfListed: boolean;
  readonly promised: Ballot | null;
  readonly accepted: EpochProposal | null;
};

/** Why a conditional change proceeds without a reservation. The names are frozen: `--json` prints them. */
export const UNGUARDED_REASONS = [
  "older_server", // the feature is missing on the entry server, or on a peer while there is no epoch
  "two_voters", // a list of two has no majority when one server is down
  "voters_disagree", // only older releases report this
  "duplicate_machine_id",
  "no_majority", // the user allowed it
] as const;
export type UnguardedReason = (typeof UNGUARDED_REASONS)[number];

/** Explains why no majority of the voters is available. */
export type MissingMajority = {
  /** The number of the current epoch, or 0 if there is none. */
  readonly epoch: number;
  readonly size: number;
  readonly missing: readonly MissingVoter[];
};
export const VOTER_ABSENCES = [
  "unreachable",
  "never_seen", // the entry has not been identified as a server
  "abstains", // the server responds, but cannot vote
] as const;
export type MissingVoter = Pick<Member, "name" | "address"> & {
  readonly cause: (typeof VOTER_ABSENCES)[number];
  /** Set if an `unreachable` voter is running and has our request. It is not a cause, because older clients reject new ones. */
  readonly isSlow?: boolean;
};

export function majorityOf(size: number): number {
  return Math.floor(size / 2) + 1;
}
