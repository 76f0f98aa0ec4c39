/** State of the voting protocol. A server has none for a directory until it takes part in a conditional change there. */
import type { Address, ConnId, MachineId, MonoMs, VPath } from "../../../core/model/ids.ts";
import type {
  Ballot,
  Epoch,
  Grant,
  Member,
  MissingMajority,
  UnguardedReason,
  VersionId,
  VoteRecord,
  VoterState,
} from "../../../core/model/votes.ts";
import type {
  OutcomeRequest,
  VoteOperation,
  VoteRequest,
  VoteResponse,
} from "../../../core/wire/messages/vote-types.ts";
import type { UploadTicket } from "./admission.ts";
import type { Requester } from "./serving.ts";

/** The address of another server, or null for this server. */
export type VoteTarget = Address | null;

export type RoundReply =
  | { readonly kind: "dialling"; readonly conn: ConnId }
  | { readonly kind: "pending" }
  | { readonly kind: "failed" }
  /** The server does not have the `votes` feature. */
  | { readonly kind: "unsupported" }
  /** The server does not have the directory, or refuses the path, key or timestamp of a reservation. */
  | { readonly kind: "not_served" }
  | { readonly kind: "response"; readonly response: VoteResponse };

/** One request, sent to several servers, and their replies so far. */
export type Round = {
  readonly id: number;
  readonly request: VoteRequest;
  readonly startedAt: MonoMs;
  readonly replies: Map<VoteTarget, RoundReply>;
};

export type VoteTag = {
  readonly kind: "vote";
  readonly key: string;
  readonly round: number;
  readonly to: Address;
};

/** A request that this server answers as a voter. It comes from a connection, or from one of our own rounds. */
export type VoterRequest = {
  readonly request: VoteRequest;
  readonly from: { readonly requester: Requester; readonly isListed: boolean } | { readonly round: number };
  /** True once the signature of a `reserve` operation has been verified. */
  readonly isVerified: boolean;
};

/** A response that may be sent only after the state that it reports is durable. */
export type DeferredResponse = { readonly to: VoterRequest["from"]; readonly response: VoteResponse };

/** A client's request for which this server, as the entry server, needs a majority of the voters. */
export type Consultation = {
  readonly path: VPath;
  readonly purpose:
    | {
        readonly kind: "reserve";
        readonly ticket: UploadTicket;
        readonly operation: Extract<VoteOperation, { kind: "reserve" }>;
      }
    | { readonly kind: "outcome"; readonly requester: Requester; readonly request: OutcomeRequest };
  readonly startedAt: MonoMs;
  readonly deadline: MonoMs;
  round: Round | null;
  retryAt: MonoMs;
  /** When the current round first had responses from a majority. */
  majorityAt: MonoMs | null;
  /** When a majority last responded, or null if none has. */
  reachedAt: MonoMs | null;
  /** The last round that ended without a majority. Unlike a poll, it shows the voters that refuse only this request. */
  failedRound: Round | null;
};

/** The current step of finding, changing or joining the epoch. */
export type EpochTask =
  | { readonly kind: "poll"; readonly round: Round }
  | {
      readonly kind: "prepare" | "accept";
      readonly round: Round;
      readonly ballot: Ballot;
      readonly epoch: Epoch;
      readonly isForced: boolean;
      readonly electorate: number;
    }
  | { readonly kind: "copy"; readonly round: Round; readonly sources: readonly RecordSource[] };

/** A server from which to inherit records, and the token of the database that has them. */
export type RecordSource = { readonly address: Address; readonly token: string };

/** The conclusion of a poll of the voters. */
export type PollResult = {
  readonly startedAt: MonoMs;
  /** Why a derived list cannot provide the guarantee, if the current epoch has no majority either. */
  readonly obstacle: UnguardedReason | null;
  readonly noMajority: MissingMajority | null;
  /** The servers that should be active voters, but were not. */
  readonly laggards: readonly Address[];
};

/** A voter's volatile state for one path. */
export type PathActivity = {
  /** The versions that were committed while nothing later was reserved, in the current epoch. */
  counted: readonly VersionId[];
  /** The last grant, for which other changes wait, and when it was made. */
  hold: { readonly grant: Grant; readonly since: MonoMs } | null;
  /** For each recent attempt whose outcome was read, the timestamp up to which it is granted nothing more. */
  readonly fences: Map<string, number>;
};

export type DirectoryVotes = {
  readonly key: string;
  /** Null until the directory's files have been read. */
  stored: VoterState | null;
  isLoading: boolean;
  loadAt: MonoMs;
  /** The error of the latest read or write, or null if it succeeded. */
  diskError: { readonly code: string; readonly at: MonoMs } | null;
  readonly records: Map<VPath, VoteRecord>;
  readonly activity: Map<VPath, PathActivity>;
  /** Changes that have not been written, and the responses that wait for them. */
  unsaved: UnsavedVotes;
  saving: UnsavedVotes | null;
  readonly inbox: VoterRequest[];
  readonly rounds: Map<number, Round>;
  consultations: Consultation[];
  /** The machine at each address according to our polls, or null if that server does not serve the directory. */
  readonly identities: Map<Address, MachineId | null>;
  /** The addresses under which the polled servers list this one. */
  listedAs: readonly Address[];
  task: EpochTask | null;
  pollAt: MonoMs | null;
  /** True once a poll has had time to identify the listed servers. */
  hasPolled: boolean;
  lastPoll: PollResult | null;
  /** When to check again whether the epoch matches the configuration, and the delay after that. */
  reviewAt: MonoMs;
  reviewDelayMs: number;
  /** The greatest ballot round seen in the current epoch. */
  ballotRound: number;
  /** The list that the configuration calls for, as of the last poll or review. */
  wanted: WantedVoters | null;
};

export type UnsavedVotes = {
  readonly paths: Set<VPath>;
  hasState: boolean;
  readonly responses: DeferredResponse[];
};

/** A seat in the list that the configuration calls for, with every address at which the server may respond. */
export type WantedVoter = Pick<Member, "machine" | "name"> & { readonly addresses: readonly Address[] };
export type WantedVoters = { readonly isPinned: boolean; readonly voters: readonly WantedVoter[] };

export type VotesState = {
  readonly directories: Map<string, DirectoryVotes>;
  /** The entries of `peers.txt` that do not resolve. Null while the first lookup of an entry is running. */
  unresolved: readonly string[] | null;
  nextRound: number;
  /** True if the planner has new input. */
  isDirty: boolean;
  wakeAt: MonoMs | null;
};

export type VotesOperation =
  | { readonly kind: "load_votes" | "save_votes"; readonly key: string }
  | { readonly kind: "verify_vote"; readonly key: string; readonly request: VoterRequest };

export function createVotesState(): VotesState {
  return { directories: new Map(), unresolved: null, nextRound: 1, isDirty: false, wakeAt: null };
}

export function noUnsavedVotes(): UnsavedVotes {
  return { paths: new Set(), hasState: false, responses: [] };
}

/** Returns the state of a configured directory, which the planner loads from the database on first use. */
export function openDirectoryVotes(votes: VotesState, key: string): DirectoryVotes {
  votes.isDirty = true;
  const directory = votes.directories.get(key) ?? {
    key,
    stored: null,
    isLoading: false,
    loadAt: 0 as MonoMs,
    diskError: null,
    records: new Map(),
    activity: new Map(),
    unsaved: noUnsavedVotes(),
    saving: null,
    inbox: [],
    rounds: new Map(),
    consultations: [],
    identities: new Map(),
    listedAs: [],
    task: null,
    pollAt: null,
    hasPolled: false,
    lastPoll: null,
    reviewAt: 0 as MonoMs,
    reviewDelayMs: 0,
    ballotRound: 0,
    wanted: null,
  };
  votes.directories.set(key, directory);
  return directory;
}

/** Maximum time for which an entry server waits for the voters before it responds to a client. */
export const CONSULTATION_MS_MAX = 20_000;

/** Queues a client's request for the planner. */
export function consultVoters(
  directory: DirectoryVotes,
  { path, purpose }: Pick<Consultation, "path" | "purpose">,
  waitMs: number,
  now: MonoMs,
): void {
  const deadline = (now + Math.min(waitMs, CONSULTATION_MS_MAX)) as MonoMs;
  directory.consultations.push({
    path,
    purpose,
    startedAt: now,
    deadline,
    round: null,
    retryAt: now,
    majorityAt: null,
    reachedAt: null,
    failedRound: null,
  });
}

/** Returns true if the time has come. Otherwise makes sure that the planner runs again at that time. */
export function isDue(
  node: { readonly votes: VotesState; readonly now: { readonly mono: MonoMs } },
  at: number,
): boolean {
  if (node.now.mono >= at) return true;
  node.votes.wakeAt = Math.min(node.votes.wakeAt ?? at, at) as MonoMs;
  return false;
}

/** Makes sure that the voters are polled no later than `at`. */
export function schedulePollOfVoters(votes: VotesState, directory: DirectoryVotes, at: number): void {
  if (directory.pollAt !== null && directory.pollAt <= at) return;
  directory.pollAt = at as MonoMs;
  votes.isDirty = true;
}
