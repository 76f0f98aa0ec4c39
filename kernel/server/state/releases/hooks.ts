/** State of the operator's hooks: which are queued or running, and their results. */
import {
  type Config,
  type DirectorySettings,
  settingsOf,
  type UnitAction,
} from "../../../boundary/config.ts";
import { type ImageId, type OpId, type VPath, keyOf } from "../../../core/model/ids.ts";
import type { PersistedHookState, PendingAfterHook } from "../../../core/wire/files/hook-file.ts";
import type { VersionRef } from "../../../core/wire/files/floor-file.ts";
import type { Download } from "../../../block-scheduling/download-state.ts";
import { type HookEvent, HOOK_EVENTS } from "../../../core/model/hook-events.ts";
import type { HookOutcome, HookReport } from "../../../core/model/hook-report.ts";
import type { ByteString } from "../../../core/base/text.ts";
import type { HookRun } from "../../../boundary/effect.ts";
import type { UnitRequest } from "./services.ts";

export type HooksState = {
  /** Queued hooks in execution order. */
  readonly queue: HookJob[];
  /** The hooks that have left the queue, oldest first. A path has several only during a rollback. */
  running: readonly RunningHook[];
  /** The paths whose next repair an uploader has caused, so that it is no background repair. */
  readonly awaitedRepairs: Set<VPath>;
  /** The live versions that were deployed again, and wait for a query of their services. */
  readonly serviceChecks: Map<VPath, readonly UnitRequest[]>;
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
  readonly after: PendingAfterHook & { readonly isRollback?: true };
};

export type RunningHook = {
  readonly job: HookJob;
  /** A `ready` hook has finished with its services, and waits for a slot or for an earlier hook of its path. */
  phase: "locating" | "services" | "ready" | "listing" | "process";
  /** The services that the hook has yet to request an action for. */
  units: readonly UnitAction[];
  /** The current or last request for an action. */
  request: UnitRequest | null;
  /** True once an action has ended. */
  hasActed: boolean;
  /** True if the version was replaced during an action. The service may have loaded either one, so the result counts for neither. */
  isOvertaken: boolean;
  /** Set if a repair has replaced the tree since the hook began. A service may have failed because of the damage. */
  wasRepaired?: true;
  /** The version when the hook left the queue. Once a service has seen it, the command runs even if it has been replaced. */
  readonly subject: HookSubject;
  /** The tree's name in a versions directory. It is undefined until the tree has been located, which also pins it. */
  versionName: ByteString | null | undefined;
  /** Operation ID of the hook's process. */
  op: OpId | null;
  /** True if the hook waits for a disk request or a process whose result must be ignored. */
  isCancelled: boolean;
};

export type HookSubject = Pick<HookRun, "place" | "stage" | "image" | "old" | "annotations">;

export type HooksOperation =
  | { readonly kind: "hook_marks"; readonly key: string }
  /** Finding the real path that the hook receives in a versions directory. */
  | { readonly kind: "hook_tree"; readonly job: HookJob }
  | { readonly kind: "confirm_pin"; readonly path: VPath }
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
  return {
    queue: [],
    running: [],
    awaitedRepairs: new Set(),
    serviceChecks: new Map(),
    reports: new Map(),
    persisted: new Map(),
    loadStatus: new Map(),
  };
}

/** Returns true if a service or the hook's command has been given the version. */
export function hasHookStarted({ phase, hasActed, request }: RunningHook): boolean {
  return phase === "process" || hasActed || request?.isStarted === true;
}

/** A hook that acts on services needs no slot until its command is due. */
export function holdsHookSlot({ phase, units }: RunningHook): boolean {
  return phase === "listing" || phase === "process" || (phase === "locating" && units.length === 0);
}

export function noteAwaitedRepair({ config, hooks }: HooksView, path: VPath): void {
  if (settingsOf(config.settings, keyOf(path)).after !== null) hooks.awaitedRepairs.add(path);
}

type HooksView = { readonly config: Config; readonly hooks: HooksState };

export function hookSettingsAt({ config }: HooksView, path: VPath): DirectorySettings {
  return settingsOf(config.settings, keyOf(path));
}

export function hasHooks(node: HooksView, key: string): boolean {
  const settings = settingsOf(node.config.settings, key);
  return HOOK_EVENTS.some((event) => settings[event] !== null);
}

/**
 * Returns true if the path's hook state has been read from the disk, or is not needed because the directory has no
 * hooks.
 */
export function isHookStateLoaded(node: HooksView, path: VPath): boolean {
  return !hasHooks(node, keyOf(path)) || node.hooks.loadStatus.get(keyOf(path)) === "known";
}

/**
 * Returns true if the image's `after` hook is, or may be, still pending. Until it finishes, the image is not reported
 * as complete.
 */
export function hasPendingHook(node: HooksView, path: VPath, image: ImageId): boolean {
  const { hooks } = node;
  if (hookSettingsAt(node, path).after !== null && !isHookStateLoaded(node, path)) return true;
  if (hooks.serviceChecks.has(path)) return true;
  return hooks.persisted.get(path)?.owed.some((each) => each.image === image) === true;
}

/** Returns true if this server's `check` hook rejected the version. A newer signature makes it a different version. */
export function isRejectedByCheck(
  { hooks }: HooksView,
  path: VPath,
  { image, timestamp }: VersionRef,
): boolean {
  const refused = hooks.persisted.get(path)?.refused ?? null;
  return refused !== null && refused.image === image && timestamp <= refused.timestamp;
}

/** Returns true if the `after` hook failed for this version, including before a restart. */
export function hasAfterHookFailed({ hooks }: HooksView, path: VPath, { image }: VersionRef): boolean {
  return hooks.persisted.get(path)?.failed?.image === image;
}

/**
 * Returns the hook results for an image, or null if no hook on this server has run for it.
 *
 * @param abortReason a rejection for another reason belongs to an earlier attempt at the same image, and is omitted
 */
export function hookReportOf(
  { hooks }: HooksView,
  path: VPath,
  image: ImageId,
  abortReason?: string,
): HookReport | null {
  const { report = null, rejectionReason = null } =
    hooks.reports.get(path)?.find((each) => each.image === image) ?? {};
  return rejectionReason === null || rejectionReason === (abortReason ?? rejectionReason) ? report : null;
}
