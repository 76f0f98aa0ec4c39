/**
 * The state that one recovery request accumulates, and the functions that record its problems.
 *
 * A step that fails is reported and skipped, so that one unreadable file does not prevent the recovery of other images.
 */
import type { VPath } from "../../core/model/ids.ts";
import {
  type FileName,
  type FsCode,
  FsFailure,
  type Handle,
  type RootName,
  type StorageRoutine,
} from "../io/syscall-types.ts";
import { deleteLeftovers, type UndeletedEntry } from "./leftover-cleanup.ts";
import { StorageRefusal } from "../io/storage-error.ts";
import type { DiskRequest, RetainedTree } from "../disk-requests.ts";
import { type CheckedProblem, type DirectoryPath, type StartCheck } from "./startup-checks.ts";
import { describeDiskError } from "../io/error-messages.ts";
import type { FoundImage, DirectoryInventory, LeftoverTree } from "../disk-results.ts";

export type RecoveryContext = {
  readonly db: RootName;
  readonly tag: string;
  readonly found: FoundImage[];
  readonly retained: RetainedTree[];
  readonly leftovers: LeftoverTree[];
  readonly leftEntriesMin: number | null;
  /** True if `mtime-step` lets two versions share a second, so that a time without its fraction identifies neither. */
  readonly needsExactTimes: boolean;
  readonly problems: string[];
  readonly unread: UnreadPart[];
  readonly checks: CheckedProblem[];
  /** The check to attach to any problem that the current recovery step reports. */
  failureCheck: StartCheck;
  /** The key of the configured directory being recovered, or null until its state files are read. */
  key: string | null;
  /** The retained versions of the configured directory being recovered, or null if their records could not be read. */
  records: readonly RetainedTree[] | null;
  /** The first image found whose path depth does not match the configured `num-levels`. */
  otherDepthImage: VPath | null;
  complete: boolean;
};
type UnreadPart = DirectoryInventory["unread"][number];
/** Permanent errors, which describe the file itself and would recur on a retry. */
export const PERMANENT_CODES: readonly FsCode[] = [
  "not_a_directory",
  "is_a_directory",
  "is_a_link",
  "is_special",
  "name_too_long",
];

export function checksOf({ checks }: RecoveryContext): Pick<DirectoryInventory, "checks"> {
  return checks.length === 0 ? {} : { checks };
}

export function createRecoveryContext(
  db: RootName,
  tag: string,
  failureCheck: StartCheck,
  { leftEntriesMin, mtimeStepMs }: Pick<DiskRequest<"adopt">, "leftEntriesMin" | "mtimeStepMs"> = {},
): RecoveryContext {
  const part = { key: null, records: [], otherDepthImage: null };
  return {
    db,
    tag,
    found: [],
    retained: [],
    leftovers: [],
    leftEntriesMin: leftEntriesMin ?? null,
    needsExactTimes: mtimeStepMs === 1,
    problems: [],
    unread: [],
    checks: [],
    failureCheck,
    ...part,
    complete: true,
  };
}

/**
 * Runs one recovery step. If the step fails, this records the problem and returns null, so that the other steps can
 * continue.
 */
export function* attempt<T>(
  recovery: RecoveryContext,
  about: string,
  routine: StorageRoutine<T>,
): StorageRoutine<T | null> {
  try {
    return yield* routine;
  } catch (failure) {
    if (!(failure instanceof FsFailure) && !(failure instanceof StorageRefusal)) throw failure;
    const { code, message } = failure;
    const what = `${about}: ${describeDiskError({ code, detail: message })}`;
    const isTransient = failure instanceof FsFailure && !PERMANENT_CODES.includes(failure.code);
    const cause = { kind: "disk", label: about, code, detail: message } as const;
    recovery.checks.push({ what, check: recovery.failureCheck, cause });
    if (recovery.key !== null && isTransient) recovery.unread.push({ key: recovery.key, what });
    else {
      recovery.problems.push(what);
      recovery.complete = false;
    }
    return null;
  }
}

export function reportProblem(recovery: RecoveryContext, what: string, check: StartCheck): void {
  recovery.problems.push(what);
  recovery.checks.push({ what, check });
}

/** Reports a file in the database that the server cannot use. The problem ends when the operator removes the file. */
export function reportUnusable(
  recovery: RecoveryContext,
  what: string,
  names: readonly FileName[],
  name: FileName,
): void {
  reportProblem(recovery, what, { kind: "removed", directory: { root: null, names }, name });
}

export function reportUndeleted(
  recovery: RecoveryContext,
  about: string,
  directory: DirectoryPath,
  undeleted: readonly UndeletedEntry[],
): void {
  for (const { name, failure } of undeleted) {
    const cause = { kind: "leftover", label: about, code: failure.code, detail: failure.message } as const;
    const what = `${about}: cannot delete a leftover: ${describeDiskError(cause)}`;
    recovery.problems.push(what);
    recovery.checks.push({ what, check: { kind: "leftover", directory, name }, cause });
  }
}

/** Deletes the leftovers in the open directory `dir`, whose path is `directory`, and reports any that remain. */
export function* attemptSweep(
  recovery: RecoveryContext,
  about: string,
  directory: DirectoryPath,
  dir: Handle,
  kept?: ReadonlySet<FileName>,
): StorageRoutine<void> {
  const undeleted = yield* attempt(recovery, about, deleteLeftovers(dir, kept));
  reportUndeleted(recovery, about, directory, undeleted ?? []);
}
