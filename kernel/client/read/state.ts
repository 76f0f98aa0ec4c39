/**
 * The reader's configuration, state and result types, its requests, and the transitions that abandon a server or end
 * the read.
 */
import { DEFAULT_LIMITS, type Limits } from "../../boundary/config.ts";
import type { PublicKey } from "../../signatures/public-key.ts";
import type { TrustedSigners } from "../../signatures/signers.ts";
import type { Effect } from "../../boundary/effect.ts";
import type { Features } from "../../core/features/feature.ts";
import type { Address, ConnId, ImageId, MonoMs, Now, OpId, VPath } from "../../core/model/ids.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import { type Prng, keyedPrng } from "../../core/base/prng.ts";
import { createConnectionTable, type ConnectionTable, sendRpcRequest } from "../../rpc/connections.ts";
import type { RootName } from "../../storage/io/syscall-types.ts";
import type { ByteString } from "../../core/base/text.ts";
import type { ReportedPeerName } from "../peer-names.ts";
import type { VersionRank } from "../../reconciliation/version.ts";
import type { Hosts, Request, Response } from "../../core/wire/messages/message-types.ts";
import { registerOperation } from "../../boundary/pending-operations.ts";
import type { ChangeAttempt, ChangeVerdict, LocatedVersion } from "../../core/wire/messages/vote-types.ts";
import type { ServerMemory, WrittenVersion, SmallFile } from "../pool/server-memory.ts";
import { type ReaderFetchState, requeueConnectionBlocks, type BlockLookupMethod } from "./block-queue.ts";
import type { DiskRequest } from "../../storage/disk-requests.ts";
import type { BuildRef } from "../../core/model/origin.ts";

/** The parameters of a read, including the keys whose signatures the reader checks. */
export type ReaderConfig = TrustedSigners & {
  readonly path: VPath;
  /** The retained version to read. If null or absent, the current version is read. */
  readonly version?: ImageId | null;
  readonly wanted: ReadTarget;
  /** An earlier, unverified index of the path, which lets servers send a delta instead of the full index. */
  readonly last?: Uint8Array;
  readonly entryPoints: readonly string[];
  readonly deadlineMs: number;
  /** If true, an image is rejected unless one of the trusted keys has signed it. */
  readonly mustBeSigned: boolean;
  /** Whether to fall back on peers that the entry points report. Set it to false to query specific servers only. */
  readonly asksOthers: boolean;
  /** If true, the server also asks a majority of the voters whether its version is the newest. */
  readonly wantsNewest?: boolean;
  /** With `wantsNewest`, when the user made the call. A version that has been the newest at any time since then suffices. */
  readonly calledAt?: number | undefined;
  /** With `wantsNewest`, an earlier change whose outcome the voters should report as well. */
  readonly attempt?: ChangeAttempt;
  /** The protocol extensions beyond 0.6.12 that this client offers. */
  readonly features: Features;
  readonly memory?: ServerMemory;
};

export type ReadTarget =
  | { readonly kind: "index" }
  /** Reads one file. Without `mustExist` or `needsContent`, only checks whether the file exists or could be created. */
  | {
      readonly kind: "file";
      readonly file: ByteString;
      readonly mustExist: boolean;
      readonly needsContent?: boolean;
    }
  /** Downloads the whole image into a new directory `name` inside `root`. That directory must not exist yet. */
  | { readonly kind: "tree"; readonly root: RootName; readonly name: string; readonly stage: string }
  /** Keeps the reader running for a mount: it fetches blocks on `want_blocks` events until it receives `stop`. */
  | {
      readonly kind: "blocks";
      /** Timeout for each block, after which the reader delivers an error instead. */
      readonly blockMs: number;
      /**
       * Whether to fetch modification times. A version means: fetch them unless it is this version, whose times the
       * caller has.
       */
      readonly times: boolean | VersionRank;
      /** The index of `version`, if the caller already has it. Servers are then needed only for blocks. */
      readonly text?: Uint8Array;
    };

/** The result of a read: the verified data, or the reason for the failure. */
export type ReadResult =
  | {
      readonly ok: true;
      readonly index: PackedIndex;
      /** The raw index text. */
      readonly text: Uint8Array;
      /** The requested file. Null if it does not exist, or if no file was requested. */
      readonly file: { readonly bytes: Uint8Array; readonly executable: boolean } | null;
      readonly provenance: IndexProvenance & { readonly address: Address };
    }
  | {
      readonly ok: false;
      readonly code: ReadErrorCode;
      readonly detail: string;
      /** For the error `index_invalid`, the invalid index text that the server sent, if there was any. */
      readonly text?: Uint8Array;
    };

/** The server that sent the index, and the signatures that it lists for the image. */
export type IndexProvenance = {
  /** The server's address, or null if the caller supplied the index. */
  readonly address: Address | null;
  /** Time of the newest signature in Unix milliseconds, or null if the server does not list the image. */
  readonly timestamp: number | null;
  /** The signatures that the server lists for `timestamp`. They may be invalid. */
  readonly signatures: readonly Uint8Array[];
  /** The trusted keys that made a valid signature of the image at `timestamp`. */
  readonly signers: readonly PublicKey[];
  /** The peers that the server reports as configured for the path. */
  readonly hosts: Hosts;
  /** A newer version that the server is downloading, or null if there is none. */
  readonly arriving: IncomingVersion | null;
  /** Present if the server lists a canary plan for the path, so that a rollout may be in progress. */
  readonly hasCanaryPlan?: true;
  /** Present if this client has deployed the version itself, without a rollout or an expiry. */
  readonly isOwn?: true;
  /** The build at the root of such a version. */
  readonly root?: BuildRef;
  /** Present if a majority of the voters was asked. A non-null `address` is a server that has a newer version. */
  readonly newest?: { readonly address: Address | null };
  /** The outcome of the configured `attempt`. Absent unless a majority of the voters was asked. */
  readonly verdict?: ChangeVerdict;
};

export type QuorumRead =
  /** `verified` is the index that is waiting for the response, if any. */
  | { readonly kind: "pending"; verified: VerifiedIndex | null; readonly written: WrittenVersion | undefined }
  | { readonly kind: "read"; readonly newest: LocatedVersion; readonly verdict: ChangeVerdict };

/** A newer version that is being downloaded. `hasSource` is true if a client or peer can supply its missing blocks. */
export type IncomingVersion = VersionRank & { readonly hasSource: boolean };

export type ReadErrorCode =
  | "unreachable" // no server responded
  | "may_not_read" // none of the user's keys may read the path
  | "nothing_there" // no server has an image at the path
  | "index_invalid" // the index is malformed or does not match its hash
  | "not_as_listed" // the listing names another image, which is not being downloaded
  | "not_signed" // no trusted key has signed the image
  | "no_such_file"
  | "is_a_directory"
  | "not_a_directory" // a parent in the file's path is a file or a symlink
  | "is_a_link"
  | "unsupported" // the index uses an unsupported hash algorithm
  | "gone" // the version was replaced before all blocks arrived
  | "incomplete" // no server supplies all blocks of the image that it lists
  | "local_disk"
  | "unsupported_name" // the local file system would reject, alter or merge a name in the image
  | "deadline"
  | "stopped"; // the caller cancelled the read

/**
 * Identifies a request in flight. In `what`, a number is a block, and `refusal` marks a listing request after a block
 * error.
 */
export type ReaderRequestTag = {
  readonly conn: ConnId;
  /** The blocks of a request by block number. Absent for a request by hash. */
  readonly blocks?: readonly number[];
  readonly what:
    | "index"
    | "listing"
    | "early_listing"
    | "times"
    | "newest"
    | number
    | { readonly refusal: string };
};
export type ReaderOperation =
  /** A DNS lookup of either an entry point or a peer name that a server has reported. */
  | { readonly kind: "resolve"; readonly isDiscovered: boolean }
  | { readonly kind: "sum" }
  | { readonly kind: "join"; readonly conn: ConnId; readonly hosts: Hosts }
  /**
   * Verifies an index. If it was rebuilt from a delta (`isJoined`), a failure is not necessarily the server's fault.
   */
  | {
      readonly kind: "check";
      readonly conn: ConnId;
      readonly text: Uint8Array;
      readonly hosts: Hosts;
      readonly isJoined?: true;
    }
  /** Verifies the index that the caller supplied. */
  | { readonly kind: "check_own"; readonly text: Uint8Array }
  /**
   * A request for the `/downloading/` status page, sent when a server's listing names a different version than the
   * index that it returned.
   */
  | { readonly kind: "arriving"; readonly conn: ConnId; readonly listed: VersionRank }
  | {
      readonly kind: "verify";
      readonly conn: ConnId;
      readonly timestamp: number;
      readonly signatures: readonly Uint8Array[];
      readonly arriving: IncomingVersion | null;
    }
  | { readonly kind: "block"; readonly conn: ConnId; readonly block: number; readonly bytes: Uint8Array }
  | { readonly kind: "blocks"; readonly conn: ConnId; readonly blocks: readonly number[] }
  | { readonly kind: "check_names" | "finish" | "drop" };

export type OperationOf<Kind extends ReaderOperation["kind"]> = Extract<ReaderOperation, { kind: Kind }>;

/** An index that matches its hash, but whose signatures have not been checked yet. */
export type CandidateIndex = {
  readonly index: PackedIndex;
  readonly text: Uint8Array;
  readonly hosts: Hosts;
  readonly hasCanaryPlan?: true;
  /** Present if this client has deployed the version: the file that it changed, and the build at its root. */
  readonly content?: SmallFile;
  readonly root?: BuildRef | undefined;
};

export type VerifiedIndex = CandidateIndex & { readonly provenance: IndexProvenance };

/** A fetch of the image's modification times that is in progress. */
export type MtimeFetch = {
  readonly conn: ConnId;
  readonly image: ImageId;
  readonly times: Float64Array;
  /** The number of the first index entry whose modification time has not arrived yet. */
  from: number;
  /** The deadline after which the reader continues without modification times. */
  readonly until: MonoMs;
};

/**
 * The servers from which a long-lived reader fetches blocks. A server may have a block even if it has another version.
 */
export type ReaderBlockSources = {
  /** Server addresses in order of preference. */
  readonly known: Address[];
  readonly connections: Map<ConnId, BlockSourceConnection>;
  /** Servers that sent corrupt data, each with the time until which it is used only as a last resort. */
  readonly penalisedUntil: Map<Address, MonoMs>;
  /** The earliest time for the next DNS lookup of the entry points. */
  resolveAt: MonoMs;
};

export type BlockSourceConnection = {
  readonly address: Address;
  /** Whether the last successful block request on this connection identified its block by number or by hash. */
  method: BlockLookupMethod;
  /**
   * The start of the current wait on this connection: when data last arrived, or when we last sent a request while it
   * was idle.
   */
  lastActiveAt: MonoMs;
};

/** Peers that servers have reported: all their names, the names still to be resolved, and the resolved addresses. */
export type DiscoveredServers = {
  readonly names: Set<ReportedPeerName>;
  readonly unresolved: ReportedPeerName[];
  readonly addresses: Set<Address>;
};

export type ReaderState = {
  readonly config: ReaderConfig;
  readonly prng: Prng;
  readonly links: ConnectionTable<ReaderRequestTag>;
  readonly waiting: Map<OpId, ReaderOperation>;
  readonly untried: Address[];
  /** The addresses of the entry points that the user gave. */
  readonly initial: Set<Address>;
  readonly discovered: DiscoveredServers;
  /** Servers to retry shortly, because they seemed to be switching to another version. */
  readonly retryQueue: Address[];
  retryAt: MonoMs;
  /**
   * The servers that timed out, how long we keep waiting for them, and whether retries have begun. See `timeouts.ts`.
   */
  readonly unresponsive: { readonly servers: Address[]; until: MonoMs; isRetrying: boolean };
  resolving: number;
  /** The connection to the current server. */
  conn: ConnId | null;
  /** The dials that compete with `conn` until one opens. See `dial-race.ts`. */
  readonly spareDials: Set<ConnId>;
  /**
   * Section checksums of `config.last` for a delta request. Null without such an index, or after a delta failed to
   * apply.
   */
  sums: Uint8Array | "coming" | null;
  /** The request for the newest version among the voters, or null if none was sent or it named no version. */
  quorumRead: QuorumRead | null;
  /** The listing that was requested together with the index. Its response is null until it has arrived. */
  earlyListing: { readonly conn: ConnId; response: Response | null } | null;
  candidate: CandidateIndex | null;
  /** The verified index in use, and its provenance. It is kept when the reader moves on to another server. */
  found: VerifiedIndex | null;
  /** True if the current server sent the index in `found` and has not refused any of its blocks. */
  current: boolean;
  fetching: ReaderFetchState | null;
  mtimeFetch: MtimeFetch | null;
  /** The modification time of each entry in Unix milliseconds, or null if no server has supplied them. */
  times: Float64Array | null;
  /**
   * The servers from which a mount's reader fetches blocks. Null until the reader is ready, and for readers that do not
   * serve a mount.
   */
  blockSources: ReaderBlockSources | null;
  finishing: boolean;
  /**
   * True while the partly downloaded tree is being deleted, so that the download can restart with a different version.
   */
  isRestarting: boolean;
  readonly failures: { readonly code: ReadErrorCode; readonly detail: string; readonly text?: Uint8Array }[];
  deadline: MonoMs;
  tickAt: MonoMs;
  nextOp: number;
  /** The time of the event that is being handled, and the effects of that event so far. */
  now: Now;
  readonly effects: Effect[];
  started: boolean;
  pendingResult: ReadResult | null;
  result: ReadResult | null;
};

/** How long a read command waits for a response from any server. */
export const READ_RESPONSE_TIMEOUT_MS = 30_000;
const MOUNT_BACKOFF_MS_MAX = 3_000;

/** Shortens the reconnection backoff for a mount, because applications block while its servers are unreachable. */
function limitsOf({ wanted }: ReaderConfig): Limits {
  return wanted.kind === "blocks" ? { ...DEFAULT_LIMITS, retryMsMax: MOUNT_BACKOFF_MS_MAX } : DEFAULT_LIMITS;
}

export function createReader(config: ReaderConfig, seed: string, now: Now): ReaderState {
  return {
    config,
    prng: keyedPrng(seed, "reader"),
    links: createConnectionTable(limitsOf(config), config.features),
    waiting: new Map(),
    untried: [],
    initial: new Set(),
    discovered: { names: new Set(), unresolved: [], addresses: new Set() },
    retryQueue: [],
    retryAt: now.mono,
    unresponsive: { servers: [], until: (now.mono + READ_RESPONSE_TIMEOUT_MS) as MonoMs, isRetrying: false },
    resolving: 0,
    conn: null,
    spareDials: new Set(),
    sums: null,
    quorumRead: null,
    earlyListing: null,
    candidate: null,
    found: null,
    current: false,
    fetching: null,
    mtimeFetch: null,
    times: null,
    blockSources: null,
    finishing: false,
    isRestarting: false,
    failures: [],
    deadline: (now.mono + config.deadlineMs) as MonoMs,
    tickAt: now.mono,
    nextOp: 1,
    now,
    effects: [],
    started: false,
    pendingResult: null,
    result: null,
  };
}

export function startDiskRequest(state: ReaderState, pending: ReaderOperation, request: DiskRequest): void {
  state.effects.push({ kind: "disk", op: registerOperation(state, pending), request });
}

/** Returns the deadline of a request that is sent, or that makes progress, now. */
export function requestDeadlineOf({ links, now }: ReaderState): MonoMs {
  return (now.mono + links.limits.requestMs) as MonoMs;
}

/** Sends a request whose response also measures the link. Returns false if it cannot be sent. */
export function sendReaderRequest(state: ReaderState, tag: ReaderRequestTag, request: Request): boolean {
  const { links, effects, now } = state;
  return sendRpcRequest(links, tag.conn, request, requestDeadlineOf(state), tag, effects, now.mono);
}

/** Errors that can occur while a server switches versions, so that a retry may succeed. */
const TRANSIENT_ERRORS: readonly ReadErrorCode[] = ["not_as_listed", "gone"];

/**
 * Records a failure and disconnects from the current server. Fetched blocks are kept in case the next server has the
 * same image.
 */
export function abandonCurrentServer(
  state: ReaderState,
  code: ReadErrorCode,
  reason: string,
  text?: Uint8Array,
): void {
  const { conn } = state;
  if (conn === null) return;
  const address = state.links.conns.get(conn)?.address;
  const detail = address === undefined || reason === "" ? reason : `${address}: ${reason}`;
  state.failures.push({ code, detail, ...(text === undefined ? {} : { text }) });
  if (TRANSIENT_ERRORS.includes(code) && address !== undefined) state.retryQueue.push(address);
  state.effects.push({ kind: "close", conn });
  state.conn = null;
  state.candidate = null;
  state.current = false;
  if (state.fetching !== null) requeueConnectionBlocks(state.fetching, conn);
}

/** Ends the read with the given result, after deleting any partly downloaded tree. */
export function endRead(state: ReaderState, result: ReadResult): void {
  if (state.pendingResult !== null) return;
  state.pendingResult = result;
  for (const conn of state.links.conns.keys()) state.effects.push({ kind: "close", conn });
  if (state.isRestarting) return; // the partial tree is already being deleted
  if (result.ok || state.config.wanted.kind !== "tree" || state.fetching === null) return stopReader(state);
  deletePartialTreeWhenIdle(state);
}

export function failRead(state: ReaderState, code: ReadErrorCode, detail: string): void {
  endRead(state, { ok: false, code, detail });
}

/** Deletes the partly downloaded tree, so that the download can restart with a different version. */
export function restartWithVersion(state: ReaderState, found: VerifiedIndex): void {
  state.found = found;
  state.fetching = null;
  state.isRestarting = true;
  deletePartialTreeWhenIdle(state);
}

/** Deletes the partly downloaded tree, but only once no write is in flight, because a write would recreate it. */
export function deletePartialTreeWhenIdle(state: ReaderState): void {
  const { wanted } = state.config;
  const isWriting = [...state.waiting.values()].some(
    ({ kind }) => kind === "block" || kind === "blocks" || kind === "check_names",
  );
  if (wanted.kind !== "tree" || isWriting) return;
  const { root, name, stage } = wanted;
  startDiskRequest(state, { kind: "drop" }, { kind: "drop_copy", root, name, stage });
}

export function stopReader(state: ReaderState): void {
  state.result = state.pendingResult;
  state.effects.push({ kind: "stopped" });
}
