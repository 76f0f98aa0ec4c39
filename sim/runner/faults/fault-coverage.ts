/**
 * Measures fault coverage: counts the injected faults by kind, and by the phase that the affected server was in.
 *
 * A combination of fault and phase that never occurs is untested. This module also counts the rare events that a search
 * for failures should reach.
 */
import type { FsCall } from "../../../kernel/storage/io/syscall-types.ts";
import type { DiskRequest } from "../../../kernel/storage/disk-requests.ts";
import type { OpId } from "../../../kernel/core/model/ids.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { type ServerActivity, type Phase, phasesOf } from "../../scenarios/script/server-phases.ts";
import { DOWNLOAD_END_EVENTS } from "../../invariants/dispatch.ts";
import { getOrCreate } from "../../invariants/tables.ts";

export type CoverageCounts = Readonly<Record<string, number>>;

export type FaultCoverage = {
  /**
   * Counts an injected fault and, if it hit a server, the phase that the server was in. `host` is null if it hit no
   * particular host.
   */
  hit(kind: string, host: Host | null): void;
  countRareEvent(rareEvent: RareEvent): void;
  phasesAt(host: Host): ReadonlySet<Phase>;
  /** Tracks a server's downloads through its trace events. */
  onTraceEvent(host: string, mark: string, path: string): void;
  /** Tracks the progress of a server's commits and removals through their file-system calls. */
  performed(host: string, call: FsCall, request: DiskRequest["kind"], op: OpId): void;
  /** Returns the amount of traffic before the first fault, or null if there has been no fault. */
  trafficBeforeFault(): number | null;
  /** Returns how many faults have hit so far. */
  injected(): number;
  faults(): CoverageCounts;
  /** Returns the fault counts, keyed by `kind phase`. */
  faultsByPhase(): CoverageCounts;
  rareEvents(): CoverageCounts;
};

/**
 * The rare events that a search should reach. The names are frozen: `U11` is the atomic switch, `U12` its sync, `U13`
 * and `U14` record the commit, `RM2` writes the tombstone, `RM3` hides the tree and `RM4` deletes the state file.
 */
export const RARE_EVENTS = [
  "cut_between_U11_U12",
  "cut_between_U12_U13",
  "cut_between_U13_U14",
  "cut_between_RM2_RM3",
  "cut_between_RM3_RM4",
  "cut_again_in_recovery",
  "equal_timestamps_met",
  "exchange_refused",
  "sync_failed",
  "no_space_at_rename",
  "slow_reader_closed",
  "clock_stepped_hours",
  "clock_stepped_years",
  "machine_changed",
  "news_in_several_packets",
  "upload_replaced_in_flight",
  "lagging_server_awaited",
  "rollback_redeployed",
  "undo_ran",
  "undo_signed",
  "undo_met_fault",
] as const;
export type RareEvent = (typeof RARE_EVENTS)[number];

/** Script verbs that are counted like faults, although they inject none. */
const NON_FAULT_VERBS = ["upload", "rate", "join", "secure"];
/**
 * The rare event for a power cut after each final step of a commit: the atomic switch, its sync, and the rename of the
 * upload record.
 */
const COMMIT_STEPS: readonly RareEvent[] = [
  "cut_between_U11_U12",
  "cut_between_U12_U13",
  "cut_between_U13_U14",
];
/**
 * Names of the coverage counters for a power cut during a removal: after the tombstone is written, and after the tree
 * is hidden.
 */
const REMOVAL_STEPS: readonly RareEvent[] = ["cut_between_RM2_RM3", "cut_between_RM3_RM4"];

/** `traffic` returns how much traffic the run has had so far. */
export function createFaultCoverage(
  isServer: (host: string) => boolean,
  traffic: () => number,
): FaultCoverage {
  const faults: Record<string, number> = {};
  const cells = new Map<string, Map<Phase, number>>();
  const rareEvents: Record<string, number> = {};
  const downloads = new Map<string, Set<string>>();
  /** By server and disk request: the number of completed commit steps (see `COMMIT_STEPS`). */
  const commits = new Map<string, Map<OpId, number>>();
  /** By server and disk request: the number of completed removal steps (see `REMOVAL_STEPS`). */
  const removals = new Map<string, Map<OpId, number>>();

  /** Caches each host's phases, because consecutive faults usually find it in the same state. */
  const phaseCache = new Map<Host, ServerActivity & { readonly phases: ReadonlySet<Phase> }>();

  let trafficBeforeFault: number | null = null;

  function countRareEvent(rareEvent: RareEvent): void {
    rareEvents[rareEvent] = (rareEvents[rareEvent] ?? 0) + 1;
  }

  function phasesAt(host: Host): ReadonlySet<Phase> {
    const last = phaseCache.get(host);
    const down = host.state() === "down";
    const starting = host.station.state === "closed";
    const requests = host.requests();
    const connecting = host.isConnecting();
    const reconciling = host.isReconciling();
    const fetching = (downloads.get(host.name)?.size ?? 0) > 0;
    if (
      last?.down === down &&
      last.starting === starting &&
      last.requests === requests &&
      last.connecting === connecting &&
      last.reconciling === reconciling &&
      last.fetching === fetching
    )
      return last.phases;
    const activity = { down, starting, requests, connecting, reconciling, fetching };
    const phases = phasesOf(activity);
    phaseCache.set(host, { ...activity, phases });
    return phases;
  }

  function powerCut(host: Host, phases: ReadonlySet<Phase>): void {
    if (phases.has("recovering")) countRareEvent("cut_again_in_recovery");
    for (const [running, steps] of [
      [commits, COMMIT_STEPS],
      [removals, REMOVAL_STEPS],
    ] as const) {
      for (const done of running.get(host.name)?.values() ?? []) {
        const step = steps[done - 1];
        if (step !== undefined) countRareEvent(step);
      }
      running.delete(host.name);
    }
  }

  return {
    countRareEvent,
    phasesAt,
    trafficBeforeFault: () => trafficBeforeFault,
    hit(kind, host) {
      if (trafficBeforeFault === null && !NON_FAULT_VERBS.includes(kind)) trafficBeforeFault = traffic();
      faults[kind] = (faults[kind] ?? 0) + 1;
      if (host === null || !isServer(host.name)) return;
      const phases = phasesAt(host);
      const countsByPhase = getOrCreate(cells, kind, () => new Map());
      for (const phase of phases) countsByPhase.set(phase, (countsByPhase.get(phase) ?? 0) + 1);
      if (kind === "crash_weak" || kind === "crash_ordered") powerCut(host, phases);
    },
    onTraceEvent(host, mark, path) {
      const running = downloads.get(host) ?? new Set<string>();
      if (mark === "download_started") downloads.set(host, running.add(path));
      else if (DOWNLOAD_END_EVENTS.includes(mark)) running.delete(path);
      else if (mark === "recovered") downloads.delete(host);
      if (mark === "download_superseded") countRareEvent("upload_replaced_in_flight");
    },
    performed(host, call, request, op) {
      if (request === "remove") {
        const running = getOrCreate(removals, host, () => new Map());
        if (call.call === "rename" && !running.has(op)) running.set(op, 1);
        else if (call.call === "rename" && running.get(op) === 1) running.set(op, 2);
        else if (call.call === "unlink") running.set(op, 3);
      }
      if (request !== "commit") return;
      const running = getOrCreate(commits, host, () => new Map());
      const done = running.get(op) ?? 0;
      if (call.call === "rename") {
        if (call.to.endsWith(".state")) running.set(op, 3);
        // Only the rename that publishes the image counts as a commit step. Renames that move another entry aside or
        // replace the floor file do not.
        else if (call.mode !== "replace" && !call.to.startsWith(".")) running.set(op, 1);
      } else if (call.call === "sync" && (done === 1 || done === 3)) {
        if (done === 3) running.delete(op);
        else running.set(op, 2);
      }
    },
    injected: () =>
      Object.entries(faults).reduce(
        (sum, [kind, count]) => sum + (NON_FAULT_VERBS.includes(kind) ? 0 : count),
        0,
      ),
    faults: () => faults,
    faultsByPhase: () =>
      Object.fromEntries(
        [...cells].flatMap(([kind, countsByPhase]) =>
          Array.from(countsByPhase, ([phase, count]) => [`${kind} ${phase}`, count] as const),
        ),
      ),
    rareEvents: () => rareEvents,
  };
}
