/** State of the voting protocol. A server has none for a directory until some server has requested a vote there. */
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
import type { VotersRequest } from "../../../core/wire/messages/membership-types.ts";

/** The address of another server, or null for this server. */
export type VoteTarget = Address | null;

export type RoundReply =
  /** `conn` is null while the limit on the rate of new connections delays the dial. */
  | { readonly kind: "dialling"; readonly conn: ConnId | null }
  | { readonly kind: "pending" }
  | { readonly kind: "failed" }
  /** The server does not have the `votes` feature. */
  | { readonly kind: "unsupported" }
  /** The server does not have the directory, or refuses the path, key or timestamp of a reservation. */
  | { readonly kind: "not_served" }
  | { readonly kind: "foreign"; readonly response: VoteResponse }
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

/** A request of `ciruela voters`, which waits for a poll whose ID is at least `firstRound`. */
export type Inquiry = {
  readonly requester: Requester;
  readonly request: VotersRequest;
  readonly firstRound: number;
  /** Whether a master key has signed the command. Null until that has been verified. */
  readonly isAuthorised: boolean | null;
};

/** An epoch that a peer has announced. `hasVersion` is set once a validly signed version has followed it. */
export type Announcement = { readonly epoch: Epoch; readonly isMutual: boolean; hasVersion: boolean };

/** The current step of finding, changing or joining the epoch. */
export type EpochTask =
  | { readonly kind: "poll"; readonly round: Round; readonly isOfAllPeers: boolean }
  | {
      readonly kind: "prepare" | "accept";
      readonly round: Round;
      readonly ballot: Ballot;
      readonly epoch: Epoch;
      readonly isForced: boolean;
      readonly quorum: number;
    }
  | { readonly kind: "copy"; readonly round: Round; readonly sources: readonly RecordSource[] };

/** A server from which to inherit records, and the token of the database that has them. */
export type RecordSource = { readonly address: Address; readonly token: string };

/** The conclusion of a poll of the voters. */
export type PollResult = {
  readonly startedAt: MonoMs;
  /** Why no first epoch will be created. */
  readonly obstacle: UnguardedReason | null;
  readonly noMajority: MissingMajority | null;
  /** The members that did not vote. */
  readonly laggards: readonly Member[];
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
  /** When to read the files, or when they were read. */
  loadAt: MonoMs;
  hasDurableEpoch: boolean;
  /** The error of the latest read or write, or null if it succeeded. */
  diskError: { readonly code: string; readonly at: MonoMs } | null;
  readonly records: Map<VPath, VoteRecord>;
  /** The sorted keys of `records`, or null if they must be sorted again. */
  sortedPaths: readonly VPath[] | null;
  readonly activity: Map<VPath, PathActivity>;
  /** Changes that have not been written, and the responses that wait for them. */
  unsaved: UnsavedVotes;
  saving: UnsavedVotes | null;
  readonly inbox: VoterRequest[];
  readonly rounds: Map<number, Round>;
  consultations: Consultation[];
  inquiries: Inquiry[];
  /** The random value that the next command must sign. */
  challenge: string | null;
  /** The announcements that the planner has not used yet, by the sender's IP address. */
  readonly announcements: Map<string, Announcement>;
  /** The connections on which we have announced our epoch. */
  readonly announcedOn: Set<ConnId>;
  /** The machine that last responded at each listed address, which gossip may not have shown yet. */
  readonly machines: Map<Address, MachineId>;
  /** The address at which each current or previous member last responded. */
  readonly voterAddresses: Map<MachineId | null, Address>;
  /** When each member last responded. */
  readonly respondedAt: Map<MachineId, MonoMs>;
  /** The listed addresses at which a server of another cluster has responded. */
  readonly foreign: Set<Address>;
  /** True once an active voter that we list has confirmed that it lists us. */
  isAttached: boolean;
  /** True once a voter that we do not list has polled us, because it may need us to take over its seat. */
  isInvited: boolean;
  /** True once we have requested the logs of the previous voters, because none of them has a version that we are missing. */
  hasRequestedLogs: boolean;
  /** True if the next poll of all peers may create the first epoch, although no client is waiting. */
  isFounding: boolean;
  /** When the directory's first version stops waiting for a silent server, or null if it is not waiting. */
  firstSwitchAt: number | null;
  /** Since when the missing voters have left no majority to spare. */
  endangeredSince: MonoMs | null;
  task: EpochTask | null;
  pollAt: MonoMs | null;
  /** True if the next poll includes every peer. */
  pollsAllPeers: boolean;
  lastPoll: PollResult | null;
  /** When to check whether the list needs a poll, and since when it has needed one. */
  reviewAt: MonoMs;
  unsettledSince: MonoMs | null;
  /** When to look for records that can be deleted. */
  sweepAt: MonoMs;
  /** The greatest ballot round seen in the current epoch. */
  ballotRound: number;
};

export type UnsavedVotes = {
  /** The paths whose records have changed or been deleted. */
  readonly paths: Set<VPath>;
  hasState: boolean;
  hasEpoch: boolean;
  readonly responses: DeferredResponse[];
};

export type VotesState = {
  readonly directories: Map<string, DirectoryVotes>;
  /** True while the first lookup of an entry of `peers.txt` is running. */
  isResolving: boolean;
  /** By directory without an epoch, when to try to create one, and the number of attempts so far. */
  readonly foundings: Map<string, { at: number; attempts: number }>;
  /** The directories in which a download has started since the planner last ran. */
  readonly deployed: Set<string>;
  /** When this server last followed a `ciruela voters reset`. */
  resetAt: number;
  nextRound: number;
  /** True if the planner has new input. */
  isDirty: boolean;
  wakeAt: MonoMs | null;
};

export type VotesOperation =
  | { readonly kind: "load_votes" | "save_votes"; readonly key: string }
  | { readonly kind: "verify_command"; readonly key: string; readonly inquiry: Inquiry }
  | { readonly kind: "verify_vote"; readonly key: string; readonly request: VoterRequest };

export function createVotesState(): VotesState {
  return {
    directories: new Map(),
    foundings: new Map(),
    deployed: new Set(),
    isResolving: true,
    resetAt: -Infinity,
    nextRound: 1,
    isDirty: false,
    wakeAt: null,
  };
}

export function noUnsavedVotes(): UnsavedVotes {
  return { paths: new Set(), hasState: false, hasEpoch: false, responses: [] };
}

/** Returns the state of a configured directory, which the planner loads from the database on first use. */
export function openDirectoryVotes(votes: VotesState, key: string): DirectoryVotes {
  votes.isDirty = true;
  const directory = votes.directories.get(key) ?? {
    key,
    stored: null,
    isLoading: false,
    loadAt: 0 as MonoMs,
    hasDurableEpoch: false,
    diskError: null,
    records: new Map(),
    sortedPaths: null,
    activity: new Map(),
    unsaved: noUnsavedVotes(),
    saving: null,
    inbox: [],
    rounds: new Map(),
    consultations: [],
    inquiries: [],
    challenge: null,
    announcements: new Map(),
    announcedOn: new Set(),
    machines: new Map(),
    voterAddresses: new Map(),
    respondedAt: new Map(),
    foreign: new Set(),
    isAttached: false,
    isInvited: false,
    hasRequestedLogs: false,
    isFounding: false,
    firstSwitchAt: null,
    endangeredSince: null,
    task: null,
    pollAt: null,
    pollsAllPeers: false,
    lastPoll: null,
    reviewAt: 0 as MonoMs,
    unsettledSince: null,
    sweepAt: 0 as MonoMs,
    ballotRound: 0,
  };
  votes.directories.set(key, directory);
  return directory;
}

export function awaitsFirstVoters({ directories }: VotesState, key: string): boolean {
  return (directories.get(key)?.firstSwitchAt ?? null) !== null;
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

/** Limits the rate at which waiting clients make a server poll. */
export const POLL_INTERVAL_MS = 250;

export function schedulePollForClient(
  { votes }: { readonly votes: VotesState },
  directory: DirectoryVotes,
): void {
  schedulePollOfVoters(
    votes,
    directory,
    (directory.lastPoll?.startedAt ?? -POLL_INTERVAL_MS) + POLL_INTERVAL_MS,
  );
}
