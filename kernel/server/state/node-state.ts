/**
 * The complete state of a server, with one part per module. Any module may read any part, but only the owning module
 * may modify it.
 */
import type { SpaceState } from "./maintenance/space.ts";
import type { CanaryState } from "./releases/canary.ts";
import type { Catalog, PendingUpload } from "../../reconciliation/catalog.ts";
import type { GcState, GcOperation } from "./maintenance/gc.ts";
import type { Config, DirectoryConfig } from "../../boundary/config.ts";
import {
  type DirectoriesState,
  type DirectoriesOperation,
  withVersionsDirectory,
} from "./maintenance/directories.ts";
import type { DownloadsState, DownloadTag, DownloadOperation } from "./replication/downloads.ts";
import type { Effect } from "../../boundary/effect.ts";
import type { HooksState, HooksOperation } from "./releases/hooks.ts";
import type { WatchersState } from "./releases/watchers.ts";
import type { GossipState } from "../../gossip/state.ts";
import type { HistoryState, HistoryOperation } from "./releases/history.ts";
import type { Address, ImageId, MonoMs, Now, VPath } from "../../core/model/ids.ts";
import { type LogFieldsOf, type LogEvent, logLine } from "../../boundary/log-events.ts";
import { registerOperation, type PendingOperations } from "../../boundary/pending-operations.ts";
import type { LegacyPushTag, MembershipState, MembershipOperation } from "./cluster/membership.ts";
import type { Prng } from "../../core/base/prng.ts";
import type { ProblemsState } from "./monitoring/problems.ts";
import type { AdmissionState, UploadTicket } from "./replication/admission.ts";
import type { VotesOperation, VotesState, VoteTag } from "./replication/votes.ts";
import type { RecordsOperation, RecordsState, RecordsTag } from "./replication/records.ts";
import type { SignedPayload } from "../../core/model/record.ts";
import type { ReceiptsState } from "./replication/receipts.ts";
import type { AntiEntropyState } from "./replication/anti-entropy.ts";
import type { RetentionState } from "./maintenance/retention.ts";
import type { ConnectionTable } from "../../rpc/connections.ts";
import type { RecheckOperation } from "./maintenance/scrub-rechecks.ts";
import {
  type ExamineOperation,
  type PresenceOperation,
  type PresenceState,
  withExpectedVolume,
} from "./maintenance/presence.ts";
import type { ScrubState } from "./maintenance/scrub.ts";
import type { ServingState, ServingOperation } from "./replication/serving.ts";
import { trackDiskRequest } from "./monitoring/stalls-disk.ts";
import type { StallsState, ProbeOperation } from "./monitoring/stalls.ts";
import type { DiskRequest } from "../../storage/disk-requests.ts";
import type { AuthState, AuthOperation } from "./cluster/auth.ts";
import type { Listing } from "../../core/wire/signed-state.ts";
import type { ServicesOperation, ServicesState } from "./releases/services.ts";

export type NodeState = {
  /** The server's configuration. It is replaced as a whole on reload. */
  config: Config;
  /** The time of the event that `step` is handling. */
  now: Now;
  /** Effects produced by the current event so far, in order. Empty between events. */
  effects: Effect[];
  readonly runtime: RuntimeState;
  readonly catalog: Catalog;
  readonly connections: ConnectionTable<RequestTag>;
  readonly gossip: GossipState;
  readonly membership: MembershipState;
  readonly admission: AdmissionState;
  readonly votes: VotesState;
  readonly records: RecordsState;
  readonly receipts: ReceiptsState;
  readonly downloads: DownloadsState;
  readonly antiEntropy: AntiEntropyState;
  readonly serving: ServingState;
  readonly retention: RetentionState;
  readonly scrub: ScrubState;
  readonly presence: PresenceState;
  readonly gc: GcState;
  readonly space: SpaceState;
  readonly history: HistoryState;
  readonly directories: DirectoriesState;
  readonly problems: ProblemsState;
  readonly auth: AuthState;
  readonly hooks: HooksState;
  readonly services: ServicesState;
  readonly canary: CanaryState;
  readonly stalls: StallsState;
  readonly watchers: WatchersState;
};

/** Per-process state: the random generator, outstanding operations, lifecycle phase and timers. */
export type RuntimeState = {
  readonly prng: Prng;
  readonly operations: PendingOperations<PendingOperation>;
  phase: "starting" | "running" | "stopping" | "failed";
  isStarted: boolean;
  startedAt: MonoMs;
  /** The clock reading at the last gossip round. Status pages use it as the current time. */
  clock: Now;
  sweepAt: MonoMs;
  pollAt: MonoMs;
};

/** Identifies the purpose of an outstanding RPC request, so that its response can be routed. */
export type RequestTag =
  | DownloadTag
  | LegacyPushTag
  | VoteTag
  | RecordsTag
  | { readonly kind: "times"; readonly path: VPath; readonly stage: string; readonly holder: string }
  | { readonly kind: "listing"; readonly key: string };

/** The context of an outstanding disk request, signature verification, hash computation or HTTP request. */
export type PendingOperation =
  | DirectoriesOperation
  | DownloadOperation
  | ServingOperation
  | MembershipOperation
  | GcOperation
  | HistoryOperation
  | RecheckOperation
  | PresenceOperation
  | ExamineOperation
  | HooksOperation
  | ServicesOperation
  | ProbeOperation
  | AuthOperation
  | VotesOperation
  | RecordsOperation
  | {
      readonly kind: "verify_attached";
      readonly ticket: UploadTicket;
      readonly candidates: readonly SignedPayload[];
    }
  | { readonly kind: "verify" | "store"; readonly ticket: UploadTicket }
  | { readonly kind: "draft_record" }
  | { readonly kind: "own_digest"; readonly base: VPath; readonly revision: number }
  | { readonly kind: "listing_digest"; readonly key: string; readonly listing: Listing }
  | { readonly kind: "page" | "peer_keys" | "peer_copies"; readonly address: Address }
  | {
      readonly kind: "restore";
      readonly path: VPath;
      readonly directory: DirectoryConfig;
      readonly promised: PendingUpload;
    }
  | { readonly kind: "scrub"; readonly path: VPath }
  | { readonly kind: "reported_block"; readonly path: VPath; readonly image: ImageId }
  | { readonly kind: "plan_over" };

export function createRuntimeState(prng: Prng, now: Now): RuntimeState {
  const { mono } = now;
  return {
    prng,
    operations: { nextOp: 1, waiting: new Map() },
    phase: "starting",
    isStarted: false,
    startedAt: mono,
    clock: now,
    sweepAt: mono,
    pollAt: mono,
  };
}

/** Makes the next gossip round poll peers for the digests of their base directories. */
export function schedulePoll(runtime: RuntimeState, now: Now): void {
  runtime.pollAt = now.mono;
}

/** Ensures that the next periodic sweep runs no later than `at`. */
export function scheduleSweep(runtime: RuntimeState, at: number): void {
  runtime.sweepAt = Math.min(runtime.sweepAt, at) as MonoMs;
}

export function enterPhase(runtime: RuntimeState, phase: RuntimeState["phase"]): void {
  runtime.phase = phase;
}

/** Issues a disk request. `waiting` is the context that is passed to the handler together with the result. */
export function requestDisk(node: NodeState, waiting: PendingOperation, request: DiskRequest): void {
  const op = registerOperation(node.runtime.operations, waiting);
  trackDiskRequest(node.stalls.disks, op, request);
  const located = withVersionsDirectory(node.directories, node.config.settings, request);
  node.effects.push({ kind: "disk", op, request: withExpectedVolume(node.presence, located) });
}

/** Logs a failed disk request. `what` names the operation. */
export function logDiskFailure(
  node: NodeState,
  what: string,
  { code, detail }: { readonly code: string; readonly detail: string },
  path?: VPath,
): void {
  logEvent(node, "disk_failed", { what, ...(path === undefined ? {} : { path }), code, detail });
}

/** Emits a structured log event. */
export function logEvent<Event extends LogEvent>(
  { effects }: NodeState,
  name: Event,
  fields: LogFieldsOf<Event>,
): void {
  effects.push(logLine(name, fields));
}
