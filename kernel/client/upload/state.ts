/**
 * The uploader's configuration and state: its sources, its clusters, and one transfer for each pair of upload and
 * cluster.
 */
import type { DeltaRequest, Request, RequestId, Response } from "../../core/wire/messages/message-types.ts";
import type { Limits } from "../../boundary/config.ts";
import type { Effect } from "../../boundary/effect.ts";
import type { Features } from "../../core/features/feature.ts";
import type {
  Address,
  BlockHash,
  ConnId,
  ImageId,
  MachineId,
  MonoMs,
  OpId,
  VPath,
  Now,
} from "../../core/model/ids.ts";
import type { CanaryPlan } from "../../core/model/canary-plan.ts";
import type { Annotations, DeploymentFields, SignedPayload } from "../../core/model/record.ts";
import type { BlockTable } from "../../core/index/blocks/block-table.ts";
import type { ReusableIndexText } from "../../core/index/format/print.ts";
import type { IndexBody } from "../../core/index/builder.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import type { Prng } from "../../core/base/prng.ts";
import type { UploadEndReason } from "../../boundary/upload-events.ts";
import type { VersionRole } from "../../reconciliation/version-role.ts";
import type { ConnectionTable } from "../../rpc/connections.ts";
import type { TrustedSigners } from "../../signatures/signers.ts";
import type { RootName } from "../../storage/io/syscall-types.ts";
import type { ScanStep, SourceScan, ScannedTree } from "../../storage/source/source-scan.ts";
import type { ByteString } from "../../core/base/text.ts";
import type { SmallFile, ServerMemory } from "../pool/server-memory.ts";
import type { SurveyedServer, SurveyState } from "../survey/survey.ts";
import type { ReportedPeerName } from "../peer-names.ts";
import type { AddressBook, ClusterMembership, PollSchedule, WaitLog } from "./cluster/cluster-view.ts";
import type { ConfirmRequirement } from "../../core/model/confirm-requirement.ts";
import type { ConditionState } from "./conditional/state.ts";
import type { ThroughputMeter } from "./progress/throughput.ts";
import type { RelayedPoll, ServerRecord } from "./server-records.ts";
import type { Origin } from "../../core/model/origin.ts";

export type UploadMode = "append" | "append_weak" | "replace";

export type UploadJob = {
  readonly source: RootName;
  readonly path: VPath;
  readonly mode: UploadMode;
  readonly oldImage: ImageId | null;
  /** For a conditional change: an equal image that somebody else has deployed is a conflict, not a success. */
  readonly isExclusive?: boolean;
  /**
   * For a conditional change: how to proceed without a majority of the voters. By default, the upload waits. `conditional`
   * succeeds on whichever servers are up, and the other two only if most servers have the image.
   */
  readonly withoutMajority?: "conditional" | "conditional_on_most" | "unconditional";
  /** Servers that the command has already discovered. They are used only if every entry point fails. */
  readonly peers?: readonly ReportedPeerName[];
  /** The servers that the command has found to be down. The first survey does not wait for them again. */
  readonly down?: readonly Address[];
  /** If true, the uploader stops once it has the source's index. All jobs of an uploader must agree on this. */
  readonly isScanOnly?: boolean;
  /** The ID of a conditional change, as 32 hex digits. By default, it is random. */
  readonly attempt?: string;
  /** If true, a source without any file or symlink is an error, because it suggests a failed build. */
  readonly mustHaveFiles?: boolean;
  /** The block size of a scanned source without a `base`. By default, the scan chooses it. */
  readonly blockBytes?: number;
  /**
   * An existing tree to which the source's files are added to form the image. The client does not serve this tree's
   * blocks. If absent, the source is the whole image.
   */
  readonly base?: IndexBody;
  /**
   * The index text that `base` was derived from, if available, so that unchanged lines need not be serialised again.
   */
  readonly baseText?: ReusableIndexText;
  /** The only file that differs from `base`. No source directory is read. */
  readonly content?: SmallFile;
  /**
   * A tree whose hashes are already known, so no scan is needed. The source holds some of its blocks, under other file
   * names.
   */
  readonly prepared?: PreparedTree;
  /** For a re-signing, the ID of an image that the servers already retain at the path. No source directory is read. */
  readonly known?: ImageId;
  /**
   * The exact timestamp to sign with, in Unix milliseconds. A rollback uses the one just after the version that it
   * undoes.
   */
  readonly signedAt?: number;
  /** The start of the command, in Unix milliseconds. It replaces the current time as the earliest timestamp. */
  readonly startedAt?: number;
  /** The start of a command that is dated after its scan. Servers reject the upload if a rollback has come since. */
  readonly scanStartedAt?: number;
  /** Why the version is signed. The default is `deploy`. */
  readonly role?: VersionRole;
  /** The expiry that the role inherits, in Unix milliseconds. */
  readonly inheritedExpiry?: number | undefined;
  /** The latest timestamp that a server has reported for the path, in Unix milliseconds. We sign with a later one. */
  readonly newest?: number;
  /**
   * Keys that can vouch for a far-future timestamp. Without their signature it is ignored, even in `signedAt` or
   * `newest`.
   */
  readonly trusted?: TrustedSigners;
  /** The fields of the deployment's record. An upload without any, and without an origin, has no record. */
  readonly record?: DeploymentFields;
  /** The origin of the image, which the record states too. */
  readonly origin?: Origin | undefined;
  /** An image that the same deployment uploads next, and that therefore needs the same approvals. */
  readonly nextImage?: ImageId;
  /** The canary servers for each step of the release, and the image to restore if one of them fails, with its expiry. */
  readonly canary?: {
    readonly steps: CanaryPlan["steps"];
    readonly before: ImageId | null;
    readonly beforeExpires?: number | undefined;
  };
};

export type PreparedTree = {
  readonly tree: IndexBody;
  /** The block ranges that the source holds, sorted by first block. The servers already have all other blocks. */
  readonly runs: readonly SourceBlockRange[];
};
/** A range of blocks that is stored contiguously in one source file. `file` is the path within the source. */
export type SourceBlockRange = {
  readonly block: number;
  readonly count: number;
  readonly file: ByteString;
  readonly offset: number;
};

export type ClusterJob = {
  /** The cluster's name as the user wrote it. */
  readonly name: string;
  /** Host names or addresses, each in the form `HOST` or `HOST:PORT`. */
  readonly entryPoints: readonly string[];
};

export type UploaderConfig = {
  readonly uploads: readonly UploadJob[];
  readonly clusters: readonly ClusterJob[];
  readonly connections: number;
  /** Maximum number of uploads that are sent to a cluster in one batch. */
  readonly turnUploads: number;
  readonly earlyMs: number;
  /**
   * The fraction of servers that must have the image for the upload to succeed without waiting for the rest, in
   * thousandths.
   */
  readonly earlyShare: number;
  readonly earlyHosts: number;
  readonly deadlineMs: number;
  /**
   * How many servers must confirm the image (`--confirm`). If set, it overrides the early-success options. If null,
   * receipts are enough.
   */
  readonly confirm: ConfirmRequirement | null;
  readonly progressMs: number;
  /**
   * How long to wait, before signing, for servers to report the timestamp of their newest version of each path. Zero
   * disables this query.
   */
  readonly lookMs: number;
  /** Extra time for each survey, if connections pass through a proxy that may be slow to open them. */
  readonly tunnelMs?: number;
  /** The protocol extensions beyond 0.6.12 that this client offers. */
  readonly features: Features;
  readonly limits: Limits;
  readonly memory?: ServerMemory;
};

/** A set of block numbers. The bitmap is allocated when the first block is added. */
export type BlockSet = { bitmap: Uint8Array };

export type UploadSource = {
  readonly root: RootName;
  readonly base: IndexBody | null;
  readonly baseText: ReusableIndexText | null;
  readonly content: SmallFile | null;
  readonly prepared: PreparedTree | null;
  phase: "walking" | "digesting" | "sealing" | "sealed" | "ready";
  readonly scan: SourceScan;
  /** See `source/preflight.ts`. A change to files and a re-signing have none. */
  preflight: "due" | "done";
  readonly scanMeter: ThroughputMeter;
  index: PackedIndex | null;
  text: Uint8Array | null;
  /** The blocks that have been sent to any server in response to a batched request. */
  readonly sent: BlockSet;
  /** Cached weak checksums of block ranges, keyed by the first block of each range. */
  readonly sums: Map<number, Uint8Array>;
  /**
   * A hash table of the source's blocks. For a complete tree, it is built only when a server first requests a block by
   * hash.
   */
  blocks: BlockTable | null;
};

/** The state of the repeated surveys of a cluster. See `cluster/periodic-surveys.ts`. */
export type ClusterSurveys = {
  survey: SurveyState | null;
  /** The number of surveys that have finished. */
  completedCount: number;
  nextAt: MonoMs;
  /** The next survey is not postponed beyond this time. */
  latestAt: MonoMs;
  /** True if the running survey was started early, to confirm that a server has been removed. */
  isFollowUp: boolean;
  /**
   * True if no entry point responded to the last survey. The next survey then also contacts the servers that accepted
   * the upload.
   */
  areEntryPointsDown: boolean;
  /**
   * The `peers.txt` entries for which the latest finished survey found no address. Null if there is no such survey, or
   * if it could not read a whole peer list.
   */
  unaddressed: readonly string[] | null;
  /** True once a survey has stored results in the transfers, which may be preliminary. */
  hasResults: boolean;
};
export type PathSurveyResult = {
  /** The surveyed machines, excluding those known not to be configured for the path. */
  readonly machines: readonly SurveyedServer[];
  readonly byMachine: ReadonlyMap<string, SurveyedServer>;
};

export type UploadCluster = {
  readonly job: ClusterJob;
  resolving: number;
  readonly initial: Set<Address>;
  /**
   * The peer names that servers have reported, with their addresses. Null for a name that has not been resolved yet.
   */
  readonly candidates: Map<ReportedPeerName, readonly Address[] | null>;
  /** All addresses of discovered servers. */
  readonly named: Set<Address>;
  /** The peer names for which a DNS lookup is in flight. */
  readonly resolvingNames: Set<ReportedPeerName>;
  /** The state of the query for the latest timestamps, for each server address. */
  readonly timestampQueries: Map<Address, TimestampQuery>;
  firstResponseAt: MonoMs | null;
  readonly surveys: ClusterSurveys;
  preflightSurvey: SurveyState | null;
  readonly book: AddressBook;
  readonly membership: ClusterMembership;
  readonly pollSchedule: PollSchedule;
};

/** The batch of uploads that is currently being sent to a cluster, and the queue behind it. See `offers/batches.ts`. */
export type UploadBatch = {
  readonly cluster: UploadCluster;
  /** The transfers in the current batch. Empty between batches. */
  transfers: readonly UploadTransfer[];
  waiting: UploadTransfer[];
  /** The connections of the previous batch, which must close before the next batch starts. */
  closing: readonly ConnId[];
  /**
   * True if the previous batch of uploads could not reach any server. The next batch then does not wait for the full
   * connection timeout.
   */
  isUnreachable: boolean;
};

/** A query for one server's latest timestamps. `open` counts the outstanding page requests and signature checks. */
export type TimestampQuery = {
  phase: "asked" | "done" | "failed";
  open: number;
  /** True if the server is too old to have a status page for a single path, so that we fetch its listings instead. */
  isOlder: boolean;
  /** The latest timestamp that the server reports for each of our paths. It is unverified. */
  readonly newest: Map<VPath, number>;
};

/** A version that an upload replaces, as a server describes it. Older servers omit the annotations. */
export type ReplacedVersion = {
  readonly image: ImageId;
  readonly annotations: Annotations;
  /** Set if the version is a change to files. */
  readonly isChange?: true;
};

/** The state of one upload to one cluster. */
export type UploadTransfer = {
  readonly job: UploadJob;
  readonly cluster: UploadCluster;
  readonly source: UploadSource;
  /** Null unless the upload is a conditional change. */
  readonly condition: ConditionState | null;
  /**
   * The latest far-future timestamp that a server reported for the path and that we verified as signed by a trusted
   * key, or 0 if there is none.
   */
  verifiedTimestamp: number;
  /** True if a server has reported that its version was deployed with `retain`. */
  replacesRetained: boolean;
  /** The newest version that the timestamp query has found. */
  replaced: (ReplacedVersion & { readonly timestamp: number }) | null;
  /** The number of files that the version has removed, according to the first receipt that reports any. */
  removedFiles: number;
  signed: {
    readonly timestamp: number;
    readonly signatures: readonly Uint8Array[];
    readonly canary?: CanaryPlan;
    readonly record?: { readonly payload: Uint8Array; readonly signatures: readonly Uint8Array[] };
  } | null;
  /** The records that confirm a success, and when they were sent. Null if none are needed, or a server has stored them. */
  successRecord: { readonly records: readonly SignedPayload[]; sentAt: MonoMs | null } | null;
  /** True once a server that supports records has accepted the upload. */
  isLogged: boolean;
  /** The connections on which the upload has been offered and has not failed. */
  readonly conns: Map<ConnId, "asked" | "accepted">;
  readonly servers: Map<Address, ServerRecord>;
  /** The servers that are known to be configured for the path, with their reported names. */
  readonly discovered: Map<MachineId, ReportedPeerName>;
  /**
   * For each peer name, the number of machines in `discovered` that have it. Only `cluster/discovery.ts` modifies this
   * map and `discovered`.
   */
  readonly nameUses: Map<ReportedPeerName, number>;
  /** The results of the latest survey for the path. Empty until `cluster.surveys.hasResults` is set. */
  surveyed: PathSurveyResult;
  /** True if more servers were reported than we can track. */
  hasTooManyServers: boolean;
  /** The host name in each machine's receipt. Once there is a receipt, the image no longer depends on this client. */
  readonly receipts: Map<MachineId, string>;
  /** The reason for which each machine aborted its download. */
  readonly aborted: Map<MachineId, string>;
  /** When a server first reported that another version superseded ours, or null if none has. */
  supersededAt: MonoMs | null;
  /** True if a server has the image, but its `after` hook failed. */
  hasHookFailed: boolean;
  /** True once a delay by `mtime-step` has been reported. */
  isDelayed: boolean;
  /** True once the warning has been reported that the upload is too slow for its deadline. */
  isDeadlineAtRisk: boolean;
  /** The machines that have confirmed, each with the digest of its whole peer list and the address that reported it. */
  readonly confirmedMachines: Map<MachineId, { readonly address: Address; readonly digest: string } | null>;
  /**
   * The state of the clock skew diagnosis. "alike" means that no skew is suspected, "wanted" that a server rejected our
   * signature as dated in the future, and "told" that we have reported the skew.
   */
  clocks: "alike" | "wanted" | "told";
  /** True if an `--append-weak` upload found that the path already has another image, which counts as success. */
  foundExistingImage: boolean;
  readonly waitLog: WaitLog;
  /** A number that changes whenever the transfer advances, and the time of its last change. */
  activity: { readonly count: number; readonly at: MonoMs };
  /** The overall progress that was last reported, in percent, or null until it is known. */
  percent: number | null;
  servedBytes: number;
  /** Total size of the index and file data sent to servers, after compression. */
  sentBytes: number;
  /** The blocks that servers have requested, and their total size. */
  readonly changed: BlockSet & { bytes: number };
  readonly meter: ThroughputMeter;
  /**
   * True if a server requested a block that is no longer in the source directory, at a time when no server had the
   * whole image.
   */
  hasLostBlock: boolean;
  /** The connections that have been assigned a share of the image, and the total number of shares. */
  sharing: { readonly conns: readonly ConnId[]; readonly parts: number };
  /** True once the upload has been offered to any server, which may have accepted it even if the response was lost. */
  announced: boolean;
  /** The time when this transfer lost its last connection to a server, or null while it has one. */
  disconnectedSince: MonoMs | null;
  /**
   * If only one server accepted the upload, the time when we learnt that it has the image. Null if there are other
   * servers.
   */
  receivedAt: MonoMs | null;
  /** The size of the cluster according to servers that have not seen all their peers, or 0. */
  listedServers: number;
  /** When the upload was signed. The deadline counts from this time. */
  startedAt: MonoMs;
  /**
   * When the transfer began (null while it waits for its first batch or for the window), which starts the early-success
   * timer. Then when it began in its latest batch.
   */
  begunAt: MonoMs | null;
  batchStartedAt: MonoMs;
  finished: { readonly ok: boolean; readonly why: UploadEndReason } | null;
  /**
   * The time when the transfer finished, if its result has not been reported yet. Null while it is running and after
   * the report.
   */
  unreportedSince: MonoMs | null;
  /**
   * The time when the transfer's success or failure became known. The timeouts for collecting details that explain the
   * outcome start at this time.
   */
  decidedAt: MonoMs | null;
};

/** Identifies a request in flight. `at` is the position of its transfer in `UploaderState.transfers`. */
export type UploaderRequestTag = {
  readonly type: Request["type"];
  readonly at: number;
  readonly conn: ConnId;
  /** The server on whose behalf we have sent the request (`source/forward-requests.ts`). */
  readonly requester?: Requester;
};

/** Identifies a request that a server has sent to us. */
export type Requester = { readonly conn: ConnId; readonly id: RequestId };

/** The state of a request while we prepare its response from a source. */
type ServedRequest =
  | { readonly kind: "index"; readonly text: Uint8Array; readonly limit: number }
  | { readonly kind: "blocks"; readonly lengths: readonly number[] }
  /** `bytes` is the size that the response's data must have. */
  | { readonly kind: "delta"; readonly type: DeltaRequest["type"]; readonly bytes: number }
  /** `tried` lists the source directories that we have tried to read this block from, including the current one. */
  | { readonly kind: "block"; readonly hash: BlockHash; readonly tried: readonly UploadSource[] };

export type SourceTree = Pick<ScannedTree, "tree"> & Partial<ScannedTree>;

export type UploaderOperation =
  | { readonly kind: "scan"; readonly source: UploadSource; readonly step: ScanStep }
  /** `scanned` is null for a prepared tree. */
  | { readonly kind: "seal"; readonly source: UploadSource; readonly scanned: SourceTree | null }
  | { readonly kind: "keep" }
  | { readonly kind: "hash"; readonly source: UploadSource; readonly content: SmallFile }
  | (ServedRequest & Requester & { readonly source: UploadSource })
  | ({
      readonly kind: "compress";
      readonly source: UploadSource | null;
      readonly response: Response;
    } & Requester)
  | { readonly kind: "resolve"; readonly cluster: UploadCluster; readonly name: string }
  | { readonly kind: "look_up"; readonly cluster: UploadCluster; readonly name: ReportedPeerName }
  | {
      readonly kind: "page";
      readonly cluster: UploadCluster;
      readonly address: Address;
      readonly query: TimestampQuery;
      /**
       * The page requested: the newest versions of our paths or, for an older server, its base directories and then a
       * listing.
       */
      readonly about: "paths" | "bases" | { readonly base: VPath };
    }
  /** Verifies whether a trusted key has signed a timestamp that a server lists. */
  | {
      readonly kind: "verify";
      readonly transfer: UploadTransfer;
      readonly query: TimestampQuery;
      readonly timestamp: number;
    }
  | {
      readonly kind: "survey";
      readonly cluster: UploadCluster;
      readonly survey: SurveyState;
      /** The ID that the survey state machine, which runs inside the uploader, assigned to this operation. */
      readonly op: OpId;
    }
  | { readonly kind: "preflight"; readonly survey: SurveyState; readonly op: OpId }
  /**
   * A poll of a server's download progress. `taken` lists the uploads that the server had accepted when the poll was
   * sent.
   */
  | {
      readonly kind: "share";
      readonly cluster: UploadCluster;
      readonly address: Address;
      readonly taken: readonly UploadTransfer[];
      readonly isRelayed: boolean;
    }
  | { readonly kind: "confirmation_page"; readonly transfer: UploadTransfer; readonly address: Address }
  | {
      readonly kind: "relayed_confirm";
      readonly transfer: UploadTransfer;
      readonly server: SurveyedServer;
      readonly relay: Address;
      readonly poll: RelayedPoll;
      readonly pages: readonly string[];
    }
  | { readonly kind: "sign"; readonly transfers: readonly UploadTransfer[]; readonly issued: number }
  | {
      readonly kind: "sums";
      readonly source: UploadSource;
      readonly block: number;
      readonly requesters: Requester[];
    };

export type OperationOf<Kind extends UploaderOperation["kind"]> = Extract<UploaderOperation, { kind: Kind }>;

export type UploaderState = {
  readonly config: UploaderConfig;
  readonly prng: Prng;
  readonly sources: Map<RootName, UploadSource>;
  readonly clusters: readonly UploadCluster[];
  readonly transfers: UploadTransfer[];
  readonly batches: readonly UploadBatch[];
  readonly links: ConnectionTable<UploaderRequestTag>;
  readonly waiting: Map<OpId, UploaderOperation>;
  nextOp: number;
  /** The time of the event that is being handled. */
  now: Now;
  /** The effects of that event so far. */
  readonly effects: Effect[];
  started: boolean;
  ended: boolean;
  failed: boolean;
  progressAt: MonoMs;
  /** When the servers are next polled for their download progress. */
  progressPollAt: MonoMs;
  tickAt: MonoMs;
  /** The deadline for the timestamp queries, or null until they have started. */
  timestampQueryDeadline: MonoMs | null;
};

/** Returns the uploads to one cluster. */
export function transfersTo({ transfers }: UploaderState, cluster: UploadCluster): readonly UploadTransfer[] {
  return transfers.filter((each) => each.cluster === cluster);
}

export function hasOfferInFlight({ conns }: UploadTransfer): boolean {
  return [...conns.values()].includes("asked");
}
