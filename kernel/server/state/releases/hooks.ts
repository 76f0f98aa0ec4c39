/** State of the operator's hooks: which are queued or running, and their results. */
import type { ImageId, OpId, VPath } from "../../../core/model/ids.ts";
import type { PersistedHookState, PendingAfterHook } from "../../../core/wire/files/hook-file.ts";
import type { VersionRef } from "../../../core/wire/files/floor-file.ts";
import type { Download } from "../../../block-scheduling/download-state.ts";
import type { HookEvent } from "../../../core/model/hook-events.ts";
import type { HookOutcome, HookReport } from "../../../core/model/hook-report.ts";

export type HooksState = {
  /** Queued hooks in execution order. Only one hook runs per path at a time. */
  readonly queue: HookJob[];
  /** The running hook of each path. */
  readonly running: Map<VPath, RunningHook>;
  /** Hook results for the most recent versions of each path, newest first. */
  readonly reports: Map<VPath, readonly VersionHookReport[]>;
  /** In-memory copy of the hook state that is persisted for each path. */
  readonly persisted: Map<VPath, PersistedHookState>;
  /**
   * Whether each directory's persisted hook state is being read ("asked") or loaded ("known"). Its hooks run only once
   * it is loaded.
   */
  readonly loadStatus: Map<string, "asked" | "known">;
};

/**
 * Hook results for one version. `rejectionReason` is the reason code if the version was rejected, and null if it was committed.
 */
export type VersionHookReport = VersionRef & {
  readonly report: HookReport;
  readonly rejectionReason: string | null;
};

/**
 * A queued hook with its arguments. The hook's event is stored as `kind`, for compatibility with recordings of older
 * releases.
 */
export type HookJob<Event extends HookEvent = HookEvent> = {
  [Each in Event]: { readonly kind: Each; readonly path: VPath } & HookArguments[Each];
}[Event];
type HookArguments = {
  /** Arguments of a `check` hook: the stage of the download that is waiting for it. */
  readonly check: { readonly stage: string };
  readonly after: PendingAfterHook;
};

export type RunningHook = {
  readonly job: HookJob;
  /** Operation ID of the hook's process. Null while its list of changed files is being computed. */
  op: OpId | null;
  /** True if the directory was taken out of service while the hook ran, so that its result must be ignored. */
  isCancelled: boolean;
};

export type HooksOperation =
  | { readonly kind: "hook_marks"; readonly key: string }
  /** Computing the list of changed files that is passed to the hook. */
  | { readonly kind: "hook_changes"; readonly job: HookJob }
  | { readonly kind: "hook"; readonly job: HookJob }
  /**
   * Scanning a stage for files that the `check` hook modified. `end` is the hook's outcome, or null if the server
   * killed it.
   */
  | {
      readonly kind: "hook_written";
      readonly download: Download;
      readonly since: number;
      readonly end: HookOutcome | null;
    }
  /** Scanning a live image for modifications, because it may share hard-linked files with the checked stage. */
  | { readonly kind: "written_beside"; readonly path: VPath; readonly image: ImageId }
  /** Persisting the hook state. `stage` names the download that `check` rejected, and is null for `after`. */
  | {
      readonly kind: "hook_marked";
      readonly path: VPath;
      readonly image: ImageId;
      readonly stage: string | null;
    };

export function createHooksState(): HooksState {
  return { queue: [], running: new Map(), reports: new Map(), persisted: new Map(), loadStatus: new Map() };
}
