/**
 * The crash-point sweep: runs one scenario under one crash model, and cuts the power before and after every call that
 * modifies or syncs the disk.
 *
 * Each distinct crash state is checked once. Recovery from that state is then swept in the same way, to cover a second
 * power cut.
 */
import type { FileSystem, FsCall, FsValue } from "../../../kernel/storage/io/syscall-types.ts";
import type { DiskRequest } from "../../../kernel/storage/disk-requests.ts";
import type { FoundImage } from "../../../kernel/storage/disk-results.ts";
import type { CrashModel, DiskImage, SimDisk } from "../../world/disk/disk.ts";
import { enumerateCrashStates, EXHAUSTIVE_CHANGES_MAX, hashDiskImage } from "./crash-states.ts";
import {
  type AcknowledgedResults,
  checkCrashState,
  checkRecovery,
  completePendingUpload,
  hasImageAt,
  runRecovery,
} from "./recovery-checks.ts";
import { runUntilKilled, type SweepExpectations, type SweepScenario } from "./scenarios.ts";
import {
  createSweepDisk,
  TARGET_PATH,
  performDiskRequest,
  recoveryRequests,
  expectDiskValue,
  usingLayout,
} from "./fixtures.ts";
import { handleModifiedBy } from "../../world/disk/state/mounts.ts";

export type SweepResult = {
  readonly story: string;
  readonly how: CrashModel;
  /**
   * Number of points at which power can be cut: before and after each call that modifies or syncs the disk. `covered`
   * is how many were tested.
   */
  readonly points: number;
  readonly covered: number;
  /**
   * Number of crash states generated. `states` counts those that differ in disk contents or in acknowledged results.
   */
  readonly subsets: number;
  readonly states: number;
  /**
   * Number of states in which the result is visible but not yet acknowledged, so that recovery must finish the
   * operation.
   */
  readonly unanswered: number;
  /** Numbers of crash points and disk states for a second power cut, which interrupts the recovery from the first. */
  readonly again: { readonly points: number; readonly subsets: number; readonly states: number };
  /** Descriptions of the first few violations. */
  readonly wrong: readonly string[];
};

export type SweepOptions = {
  /**
   * A mutant that intercepts the scenario's file-system calls. If it is set, the sweep stops at the first violation.
   */
  readonly fault?: FileSystemMutant;
  /** Index of the first modifying call at which to cut the power. Earlier calls are skipped. */
  readonly from?: number;
  /** If set, checks only this many random crash states at each point, instead of all of them. */
  readonly draws?: number;
  readonly layout?: SweepLayout;
};

/** Whether there is a versions directory during the scenario, and after the power cut. A change converts the trees. */
export const SWEEP_LAYOUTS = {
  default: [false, false],
  linked: [true, true],
  linking: [false, true],
  unlinking: [true, false],
} as const;
export type SweepLayout = keyof typeof SWEEP_LAYOUTS;

export type FileSystemMutant = (disk: FileSystem) => FileSystem;

const VIOLATIONS_MAX = 5;
/**
 * If disk states are chosen at random, only one in this many is also tested with a second power cut during recovery.
 */
const RECOVERY_SWEEP_INTERVAL = 64;
const QUICK_RECOVERY_SWEEP_INTERVAL = 8;

/**
 * The kinds of disk request that end a scenario's operation: once one has returned, the operation counts as
 * acknowledged.
 */
const COMPLETING_REQUESTS: ReadonlySet<DiskRequest["kind"]> = new Set([
  "commit",
  "remove",
  "abort",
  "put_state",
  "finish_copy",
]);

class StopSweep extends Error {}

export function isModifyingCall(call: FsCall): boolean {
  return handleModifiedBy(call) !== null || call.call === "sync" || call.call === "sync_file_system";
}

export function sweepScenario(
  scenario: SweepScenario,
  crashModel: CrashModel,
  options: SweepOptions = {},
): SweepResult {
  const [during, after] = SWEEP_LAYOUTS[options.layout ?? "default"];
  return usingLayout(during, () => sweepWithLayout(scenario, crashModel, options, after));
}

function sweepWithLayout(
  scenario: SweepScenario,
  crashModel: CrashModel,
  { fault, from = 0, draws: sampleCount }: SweepOptions,
  isLinkedAfter: boolean,
): SweepResult {
  const { disk, plot: expected, requests } = scenario.begin(crashModel);
  const seen = new Set<string>();
  const seenDuringRecovery = new Set<string>();
  const violations: string[] = [];
  const count = { points: 0, covered: 0, subsets: 0, states: 0, unanswered: 0 };
  const again = { points: 0, subsets: 0, states: 0 };
  let acknowledged: AcknowledgedResults = { promised: expected.promised, done: false, started: false };
  let where = "the beginning";
  let changed = 0;

  const crashStatesOf = (of: SimDisk, seed: string): Iterable<DiskImage> =>
    enumerateCrashStates(of, crashModel, seed, sampleCount);

  function fail(violation: string | null): void {
    if (violation === null) return;
    violations.push(`${where}: ${violation}`);
    if (fault !== undefined || violations.length >= VIOLATIONS_MAX) throw new StopSweep();
  }

  function checkState(image: DiskImage, key: string): void {
    if (seen.has(key)) return;
    seen.add(key);
    count.states += 1;
    const crashedDisk = restoreDisk(image, crashModel);
    if (!acknowledged.done && hasImageAt(crashedDisk, TARGET_PATH, expected.after)) count.unanswered += 1;
    fail(findViolation(crashedDisk, expected, acknowledged));
    if (fault !== undefined) return;
    const each =
      sampleCount !== undefined
        ? QUICK_RECOVERY_SWEEP_INTERVAL
        : disk.unsynced() > EXHAUSTIVE_CHANGES_MAX
          ? RECOVERY_SWEEP_INTERVAL
          : 1;
    if (count.states % each === 0) sweepRecovery(image);
  }

  function sweepRecovery(image: DiskImage): void {
    const crashedDisk = restoreDisk(image, crashModel);
    const fs = withCrashPoints(crashedDisk, (_, after) => {
      again.points += 1;
      if (!after) return; // the previous call already covered this state
      for (const each of crashStatesOf(crashedDisk, `again ${again.points}`)) {
        again.subsets += 1;
        const key = crashStateKey(each, acknowledged);
        if (seen.has(key) || seenDuringRecovery.has(key)) continue;
        seenDuringRecovery.add(key);
        again.states += 1;
        const violation = findViolation(restoreDisk(each, crashModel), expected, acknowledged);
        fail(violation === null ? null : `and cut again in the start: ${violation}`);
      }
    });
    for (const request of recoveryRequests()) performDiskRequest(fs, request);
  }

  function checkCrashStates(): void {
    for (const image of crashStatesOf(disk, `${scenario.name} ${crashModel} ${count.points}`)) {
      count.subsets += 1;
      usingLayout(isLinkedAfter, () => checkState(image, crashStateKey(image, acknowledged)));
    }
  }

  const inner = withCrashPoints(disk, (call, after) => {
    count.points += 1;
    if (!after) changed += 1;
    if (changed <= from) return;
    where = `${after ? "after" : "before"} call ${Math.ceil(count.points / 2)}, ${formatFsCall(call)}`;
    checkCrashStates();
    count.covered += 1;
  });
  const fs = fault === undefined ? inner : fault(inner);
  try {
    const requestSequence = requests();
    let next = requestSequence.next();
    while (next.done !== true) {
      const { kind } = next.value;
      const result = performDiskRequest(fs, next.value);
      if (!result.ok) fail(`${kind} fails: ${result.code} ${result.detail}`);
      if (kind === "put_promise") acknowledged = { ...acknowledged, promised: true };
      if (COMPLETING_REQUESTS.has(kind)) acknowledged = { ...acknowledged, done: true };
      if (kind === "adopt")
        acknowledged = acknowledgeRecovery(acknowledged, expected, expectDiskValue("adopted", result).found);
      where = `the answer to ${kind}`;
      checkCrashStates();
      next = requestSequence.next(result);
    }
  } catch (failure) {
    const isStopped = failure instanceof StopSweep;
    if (!(failure instanceof Error) || (fault === undefined && !isStopped)) throw failure;
    if (!isStopped) violations.push(`${where}: the story ends: ${failure.message}`);
  }
  return { story: scenario.name, how: crashModel, ...count, again, wrong: violations };
}

/**
 * Kills the process before each modifying call of an upload. A new process recovers and completes any pending upload,
 * and then the power is cut. That cut can still lose data that the first process never synced.
 */
export function sweepKills(
  scenario: SweepScenario,
  crashModel: CrashModel,
): Pick<SweepResult, "points" | "wrong"> {
  const violations: string[] = [];
  for (let points = 0; ; points++) {
    const { disk, plot: expected, requests } = scenario.begin(crashModel);
    let changed = 0;
    const startedKinds = runUntilKilled(
      disk,
      requests(),
      (_kind, _renames, call) => isModifyingCall(call) && changed++ === points,
    );
    if (startedKinds === null) return { points, wrong: violations };
    const target = runRecovery(disk, "t0").found.find(({ path }) => path === TARGET_PATH);
    const completionError = completePendingUpload(disk, target);
    const isFound = target?.promised != null || target?.committed?.image === expected.after?.index.image;
    const done = isFound || startedKinds.slice(0, -1).includes("put_promise");
    for (const image of enumerateCrashStates(disk, crashModel, `kill ${points}`, 1)) {
      const violation =
        completionError ??
        findViolation(restoreDisk(image, crashModel), expected, { promised: done, done, started: true });
      if (violation !== null) violations.push(`killed before change ${points + 1}: ${violation}`);
    }
  }
}

function restoreDisk(image: DiskImage, crashModel: CrashModel): SimDisk {
  const disk = usingLayout(false, () => createSweepDisk(crashModel));
  disk.restore(image);
  return disk;
}

/** Marks the state that recovery found as acknowledged, because a real server would report it to clients and peers. */
function acknowledgeRecovery(
  acknowledged: AcknowledgedResults,
  { before, after }: SweepExpectations,
  found: readonly FoundImage[],
): AcknowledgedResults {
  const target = found.find(({ path }) => path === TARGET_PATH);
  const [committed, pending] = [target?.committed?.image ?? null, target?.promised?.state.image ?? null];
  const isDone = after === null ? committed === null && before !== null : committed === after.index.image;
  return {
    promised: acknowledged.promised || (pending !== null && pending === after?.index.image),
    done: acknowledged.done || (isDone && pending === null),
    started: true,
  };
}

function findViolation(
  disk: SimDisk,
  expected: SweepExpectations,
  acknowledged: AcknowledgedResults,
): string | null {
  try {
    return checkCrashState(disk, expected, acknowledged) ?? checkRecovery(disk, expected, acknowledged);
  } catch (failure) {
    if (failure instanceof Error) return `a start throws: ${failure.message}`;
    throw failure;
  }
}

function crashStateKey(
  image: DiskImage,
  { promised: pending, done, started: isUp }: AcknowledgedResults,
): string {
  return `${hashDiskImage(image)} ${pending ? "promised" : ""} ${done ? "done" : ""} ${isUp ? "started" : ""}`;
}

/** Wraps a file system so that `onCrashPoint` is called before and after each modifying call. */
function withCrashPoints(disk: FileSystem, onCrashPoint: (call: FsCall, after: boolean) => void): FileSystem {
  return {
    perform(call): FsValue {
      if (!isModifyingCall(call)) return disk.perform(call);
      onCrashPoint(call, false);
      const value = disk.perform(call);
      onCrashPoint(call, true);
      return value;
    },
  };
}

export function formatFsCall(call: FsCall): string {
  const name = "name" in call ? call.name : "to" in call ? `${call.from} to ${call.to}` : "";
  return name === "" ? call.call : `${call.call} ${name}`;
}
