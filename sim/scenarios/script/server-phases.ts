/**
 * The phases of a server, which scripts use to time faults. A server can be in several phases at once, for example
 * committing one image while it fetches another. A fault then counts for all of them.
 *
 *   down          no process is running
 *   recovering    the server scans its disk at start-up
 *   connecting    it is opening a connection to a peer
 *   reconciling   it is waiting for a peer's listing of a base directory
 *   promising     it is durably writing an upload record or new signatures
 *   indexing      it is storing or loading an index
 *   preparing     it is creating a stage, and moving or linking local files into it
 *   fetching      it is downloading blocks
 *   committing    it is finalising a stage, switching to it and recording the commit
 *   cleaning      it is deleting a replaced tree or an aborted stage, or trimming a spare tree
 *   removing      it is removing an image that auto-clean no longer keeps
 *   collecting    it is finding and deleting unreferenced indexes
 *   serving       it is reading blocks or indexes for other hosts
 *   idle          none of the above applies, and no disk request is pending
 */
import type { DiskRequestKind } from "../../../kernel/storage/disk-requests.ts";

export const PHASES = [
  "down",
  "recovering",
  "connecting",
  "reconciling",
  "promising",
  "indexing",
  "preparing",
  "fetching",
  "committing",
  "cleaning",
  "removing",
  "collecting",
  "serving",
  "idle",
] as const;
export type Phase = (typeof PHASES)[number];

/** The externally observable activity of a server, from which its phases are derived. */
export type ServerActivity = {
  readonly down: boolean;
  /** True if the process is running but not yet listening. */
  readonly starting: boolean;
  /** The kinds of all running and queued disk requests. */
  readonly requests: ReadonlySet<DiskRequestKind>;
  readonly connecting: boolean;
  readonly reconciling: boolean;
  readonly fetching: boolean;
};

export const REQUESTS_BY_PHASE: { readonly [Each in Phase]?: readonly DiskRequestKind[] } = {
  recovering: ["recover"],
  promising: ["draft_record", "put_promise", "put_state", "revert_records"],
  indexing: ["store_index", "load_index"],
  preparing: ["prepare_stage"],
  fetching: [
    "write_block",
    "write_blocks",
    "repeat_blocks",
    "copy_runs",
    "build_basis",
    "match_pieces",
    "rebuild_blocks",
  ],
  committing: ["commit", "recover_path"],
  cleaning: ["abort", "delete_old", "trim_spare"],
  removing: ["remove"],
  collecting: ["list_index_folders", "list_indexes", "drop_index"],
  serving: ["read_block", "read_blocks", "sum_blocks", "summarise_blocks", "list_times", "read_index"],
};
const PHASE_BY_REQUEST = new Map(
  PHASES.flatMap((phase) => (REQUESTS_BY_PHASE[phase] ?? []).map((kind) => [kind, phase])),
);

/** Returns the phase to which a kind of disk request belongs, or null if there is none. */
export function phaseOfRequest(kind: DiskRequestKind): Phase | null {
  return PHASE_BY_REQUEST.get(kind) ?? null;
}

export function phasesOf(activity: ServerActivity): ReadonlySet<Phase> {
  const { down, starting, requests } = activity;
  if (down) return new Set(["down"]);
  if (starting) return new Set(["recovering"]); // A starting server is in no other phase.
  const phases = new Set<Phase>();
  for (const kind of requests) {
    const phase = phaseOfRequest(kind);
    if (phase !== null) phases.add(phase);
  }
  for (const phase of ["connecting", "reconciling", "fetching"] as const)
    if (activity[phase]) phases.add(phase);
  if (phases.size === 0 && requests.size === 0) phases.add("idle");
  return phases;
}
