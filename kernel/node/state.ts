/**
 * The complete state of a server, with one part per module. Any module may read any part, but only the owning module
 * may modify it.
 */
import type { CanaryState } from "../canary/state.ts";
import type { Catalog, Promised } from "../catalog/catalog.ts";
import type { ChoresState, ChoresWaiting } from "../chores/state.ts";
import type { Config, DirectoryConfig } from "../config.ts";
import type { DirectoriesState, DirectoriesWaiting } from "../directories/state.ts";
import type { DownloadsState, DownloadTag, DownloadWaiting } from "../downloads/state.ts";
import type { Effect } from "../effect.ts";
import type { HooksState, HooksWaiting } from "../hooks/state.ts";
import type { GossipState } from "../gossip/state.ts";
import type { HistoryState, HistoryWaiting } from "../history/state.ts";
import type { Address, MonoMs, Now, VPath } from "../ids.ts";
import { type FieldsOf, type LogEvent, logLine } from "../log-events.ts";
import { operation, type Operations } from "../operations.ts";
import type { LegacyPushTag, PeersState, PeersWaiting } from "../peers/state.ts";
import type { Prng } from "../prng.ts";
import type { ProblemsState } from "../problems/state.ts";
import type { PublishState, Ticket } from "../publish/state.ts";
import type { WatchState } from "../receipts/watchers.ts";
import type { ReconcileState } from "../reconcile/state.ts";
import type { RetentionState } from "../retention/state.ts";
import type { Links } from "../rpc/links.ts";
import type { RecheckWaiting } from "../scrub/rechecks.ts";
import type { ScrubState } from "../scrub/state.ts";
import type { ServingState, ServingWaiting } from "../serving/state.ts";
import { diskAsked } from "../standstill/disks.ts";
import type { StandstillState, StandstillWaiting } from "../standstill/state.ts";
import type { DiskRequest } from "../storage/request.ts";
import type { TrustState, TrustWaiting } from "../trust/state.ts";
import type { Listing } from "../wire/signed-state.ts";

export type NodeState = {
  /** The server's configuration. It is replaced as a whole on reload. */
  config: Config;
  /** The time of the event that `step` is handling. */
  now: Now;
  /** Effects produced by the current event so far, in order. Empty between events. */
  effects: Effect[];
  readonly runtime: Life;
  readonly catalog: Catalog;
  readonly connections: Links<Tag>;
  readonly gossip: GossipState;
  readonly membership: PeersState;
  readonly admission: PublishState;
  readonly receipts: WatchState;
  readonly downloads: DownloadsState;
  readonly antiEntropy: ReconcileState;
  readonly serving: ServingState;
  readonly retention: RetentionState;
  readonly scrub: ScrubState;
  readonly gc: ChoresState;
  readonly history: HistoryState;
  readonly directories: DirectoriesState;
  readonly problems: ProblemsState;
  readonly auth: TrustState;
  readonly hooks: HooksState;
  readonly canary: CanaryState;
  readonly stalls: StandstillState;
};

/** Per-process state: the random generator, outstanding operations, lifecycle phase and timers. */
export type Life = {
  readonly prng: Prng;
  readonly operations: Operations<Waiting>;
  phase: "starting" | "running" | "stopping" | "failed";
  isStarted: boolean;
  startedAt: MonoMs;
  /** The clock reading at the last gossip round. Status pages use it as the current time. */
  clock: Now;
  sweepAt: MonoMs;
  pollAt: MonoMs;
};

/** Identifies the purpose of an outstanding RPC request, so that its response can be routed. */
export type Tag = DownloadTag | LegacyPushTag | { readonly kind: "listing"; readonly key: string };

/** The context of an outstanding disk request, signature verification, hash computation or HTTP request. */
export type Waiting =
  | DirectoriesWaiting
  | DownloadWaiting
  | ServingWaiting
  | PeersWaiting
  | ChoresWaiting
  | HistoryWaiting
  | RecheckWaiting
  | HooksWaiting
  | StandstillWaiting
  | TrustWaiting
  | { readonly kind: "verify" | "store"; readonly ticket: Ticket }
  | { readonly kind: "own_digest"; readonly base: VPath; readonly revision: number }
  | { readonly kind: "listing_digest"; readonly key: string; readonly listing: Listing }
  | { readonly kind: "page"; readonly address: Address }
  | {
      readonly kind: "restore";
      readonly path: VPath;
      readonly directory: DirectoryConfig;
      readonly promised: Promised;
    }
  | { readonly kind: "scrub"; readonly path: VPath }
  | { readonly kind: "plan_over" };

export function createLife(prng: Prng, now: Now): Life {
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

/** Schedules a poll of peers' base directories for the next gossip round. */
export function pollSoon(life: Life, now: Now): void {
  life.pollAt = now.mono;
}

/** Ensures that the next periodic sweep runs no later than `at`. */
export function sweepBy(life: Life, at: number): void {
  life.sweepAt = Math.min(life.sweepAt, at) as MonoMs;
}

export function enter(life: Life, phase: Life["phase"]): void {
  life.phase = phase;
}

/** Issues a disk request. `waiting` is handed back with its result. */
export function disk(node: NodeState, waiting: Waiting, request: DiskRequest): void {
  const op = operation(node.runtime.operations, waiting);
  diskAsked(node.stalls.disks, op, request);
  node.effects.push({ kind: "disk", op, request });
}

/** Emits a structured log event. */
export function trace<Event extends LogEvent>(
  { effects: out }: NodeState,
  mark: Event,
  fields: FieldsOf<Event>,
): void {
  out.push(logLine(mark, fields));
}
