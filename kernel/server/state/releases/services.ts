/** State of the systemd services that `reload` and `restart` list, and of a new server's wait for them. */
import { type Config, settingsOf, type UnitAction, type UnitVerb } from "../../../boundary/config.ts";
import type { UnitCommand, UnitStatus } from "../../../boundary/systemd.ts";
import type { HookOutcome } from "../../../core/model/hook-report.ts";
import type { MonoMs, OpId, VPath } from "../../../core/model/ids.ts";
import type { PersistedServices } from "../../../core/wire/files/services-file.ts";

export type ServicesState = {
  /** The listed units, and those that still have work. */
  readonly units: Map<string, Unit>;
  /** The units that this server owes a start, with the invocation that failed. `reset-failed` makes them look stopped. */
  readonly starting: Map<string, string>;
  /** By unit, the wall-clock times of our latest starts without a reset. Unlike `Unit.starts`, they include earlier processes. */
  readonly pacedStarts: Map<string, readonly number[]>;
  /** Null once `/caught-up` no longer depends on hooks and services. */
  join: Join | null;
  /** True if the catch-up began without data. A deletion during the catch-up does not make a server new. */
  isNew: boolean;
  /** Whether `starting`, `pacedStarts` and `join` are on the disk. An `outdated` write is in flight, but is missing a later change. */
  file: "saved" | "changed" | "saving" | "outdated" | "failed";
};

export type Join = {
  /** The paths for which an `after` hook has ended. */
  readonly ended: Set<VPath>;
  /** The paths and directories that `/caught-up?path=` still waits for. Null until the peers have reported; then it only shrinks. */
  awaited: ReadonlySet<VPath> | null;
  /** Set while the end of the join is being written. The probe succeeds only afterwards, so that a restart cannot undo it. */
  isEnding?: boolean;
};

export type Unit = {
  readonly name: string;
  /** The requests that share the next action, oldest first. */
  waiting: UnitRequest[];
  action: RunningAction | null;
  /** The one `systemctl` that is running for this unit. */
  op: OpId | null;
  /** When the action's wait ends or, without an action, when the unit is queried next. */
  wakeAt: MonoMs | null;
  /** The response to the last query. It is undefined before the first one, and null if systemd reported no state. */
  status: UnitStatus | null | undefined;
  /** When the last query was sent. */
  queriedAt: MonoMs;
  /** The times of our recent starts that no `reset-failed` has cleared, oldest first. */
  starts: readonly MonoMs[];
};

/** One hook's request for an action. The hook reads `isStarted` and `outcome`, and may set `isCancelled`. */
export type UnitRequest = UnitAction & {
  readonly timeoutMs: number;
  readonly settleMs: number;
  readonly isRollback: boolean;
  /** Set if the unit already has the live version, so that only a crash requires an action. */
  readonly isOnlyIfCrashed?: true;
  readonly requestedAt: MonoMs;
  isStarted: boolean;
  isCancelled: boolean;
  outcome: HookOutcome | null;
};

export type RunningAction = {
  readonly requests: readonly UnitRequest[];
  readonly verb: UnitVerb;
  readonly timeoutMs: number;
  readonly settleMs: number;
  /** True if the unit was down when the action began. */
  readonly wasDown: boolean;
  step: ActionStep;
  /** Whether a crash during a reload may belong to the previous build, so that the action gets a second attempt. */
  mayRecover: boolean;
  /** The commands that polkit has refused. */
  readonly denied: UnitCommand[];
};

/** A command that starts a unit. `before` is the unit's status, if it is known. */
export type PlannedStart = { readonly command: "restart" | "start"; readonly before: UnitStatus | null };

/** The properties that a unit must keep while it settles. Null fields are not checked. */
export type ExpectedRun = { readonly invocation: string | null; readonly restartsMax: number | null };

export type ActionStep =
  /** Querying the unit until it can be commanded. `invocation` is the first one seen. `upSince` limits the wait if systemd's clock differs from ours. */
  | {
      readonly kind: "inspect";
      readonly invocation: string | null;
      readonly since: MonoMs;
      readonly upSince: MonoMs | null;
    }
  /** Waiting for `starting` to reach the disk, for `reset-failed`, for the start limit, or for `pacedStarts` to reach the disk. */
  | ({ readonly kind: "persist" | "reset" | "pace" | "record" } & PlannedStart)
  | ({ readonly kind: "command"; readonly command: UnitCommand } & ExpectedRun)
  | ({ readonly kind: "settle"; readonly until: MonoMs } & ExpectedRun)
  /** Querying the unit after a command has failed. */
  | ({ readonly kind: "explain"; readonly failure: HookOutcome } & ExpectedRun)
  /** Waiting for a killed `systemctl` to exit. */
  | { readonly kind: "cancel" };

export type ServicesOperation = { readonly kind: "systemctl"; readonly unit: string };

export function createServicesState(): ServicesState {
  return {
    units: new Map(),
    starting: new Map(),
    pacedStarts: new Map(),
    join: null,
    isNew: false,
    file: "saved",
  };
}

export function restoreServices(
  state: ServicesState,
  { joining, starting, paced = [] }: PersistedServices,
): void {
  for (const { unit, invocation } of starting) state.starting.set(unit, invocation);
  for (const { unit, times } of paced) state.pacedStarts.set(unit, times);
  if (joining) state.join = { ended: new Set(), awaited: null };
}

export function noteEndedHook({ join }: ServicesState, path: VPath): void {
  join?.ended.add(path);
}

/** Schedules a write of `starting`, `pacedStarts` and `join`. */
export function markServicesChanged(state: ServicesState): void {
  state.file = state.file === "saving" || state.file === "outdated" ? "outdated" : "changed";
}

export function unitsOfDirectory({ settings }: Config, key: string): readonly UnitAction[] {
  return settingsOf(settings, key).after?.units ?? [];
}

/** Returns the keys of the directories that list a unit. */
export function directoriesOfUnit(config: Config, name: string): readonly string[] {
  return config.directories.flatMap(({ key }) =>
    unitsOfDirectory(config, key).some(({ unit }) => unit === name) ? key : [],
  );
}

/** Returns the earliest time at which a unit has timed work. */
export function servicesWakeAt({ units }: ServicesState): number {
  let earliest = Infinity;
  for (const { wakeAt } of units.values()) earliest = Math.min(earliest, wakeAt ?? Infinity);
  return earliest;
}
