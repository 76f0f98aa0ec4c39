/**
 * Recursive deletion. Every tree that a storage routine deletes goes through this module.
 *
 * It never follows a symbolic link and never enters a mount point, so it cannot delete anything outside the tree. An
 * entry that cannot be removed does not stop it: it removes everything else and then fails, naming the entries that
 * remain.
 */
import {
  describeLocation,
  type FileName,
  FsFailure,
  type Handle,
  isMountPoint,
  type PathNode,
  mountPointFailure,
  type StorageRoutine,
} from "./syscall-types.ts";
import { checkpoint, close, list, openDirectory, removeDirectory, unlink } from "./syscalls.ts";

const NAMES_PER_CHECKPOINT = 256;
/** Maximum number of failures that the error message lists individually. */
const NAMED_FAILURES_MAX = 3;

/**
 * The failures of one recursive deletion. `named` holds the first failure in each directory, up to `NAMED_FAILURES_MAX`
 * in total, and `count` is the number of entries that could not be removed.
 */
type RemovalFailures = { readonly named: FsFailure[]; count: number };

/** An open directory on the path from the root of the tree to the current entry. */
type OpenDirectory = {
  readonly handle: Handle;
  readonly location: PathNode & { readonly name: FileName };
  readonly remaining: FileName[];
  /**
   * The value of `RemovalFailures.count` when this directory was entered. If the count has grown since, the directory is not
   * empty.
   */
  readonly failuresBefore: number;
  hasNamedFailure: boolean;
};

type RemovalWalk = {
  readonly top: Handle;
  readonly levels: OpenDirectory[];
  readonly failures: RemovalFailures;
};

/** Removes a name and everything below it. A missing name is not an error. */
export function* removeTree(dir: Handle, name: FileName): StorageRoutine<void> {
  const walk: RemovalWalk = { top: dir, levels: [], failures: { named: [], count: 0 } };
  const { levels, failures } = walk;
  try {
    yield* removeOrEnter(walk, name);
    for (let level = levels.at(-1); level !== undefined; level = levels.at(-1)) {
      const next = level.remaining.pop();
      if (next !== undefined) {
        yield* removeOrEnter(walk, next);
        if (level.remaining.length % NAMES_PER_CHECKPOINT === NAMES_PER_CHECKPOINT - 1) yield* checkpoint();
        continue;
      }
      levels.pop();
      yield* close(level.handle);
      if (failures.count === level.failuresBefore) {
        const failure = yield* failureOf(removeDirectory(currentDirectory(walk), level.location.name));
        if (failure !== null) recordFailure(walk, level.location.name, failure);
      }
      yield* checkpoint();
    }
  } finally {
    for (const level of levels) yield* close(level.handle);
  }
  const summary = summarize(failures);
  if (summary !== null) throw summary;
}

function* removeOrEnter(walk: RemovalWalk, name: FileName): StorageRoutine<void> {
  const dir = currentDirectory(walk);
  const unlinking = yield* failureOf(unlink(dir, name));
  if (unlinking === null) return;
  // Try the name as a directory whatever error unlink returned. Linux checks permissions before the file type, so even
  // after a permission error it may be a directory whose contents we can remove.
  const entering = yield* failureOf(enter(walk, name));
  if (entering === null) return;
  if (isMountPoint(entering)) recordFailure(walk, name, entering);
  else if (entering.code === "not_a_directory")
    recordFailure(
      walk,
      name,
      unlinking.code === "busy" ? mountPointFailure("unlink", unlinking.location) : unlinking,
    );
  // An unreadable directory can still be removed if it is empty.
  else if ((yield* failureOf(removeDirectory(dir, name))) !== null) recordFailure(walk, name, entering);
}

function* enter(walk: RemovalWalk, name: FileName): StorageRoutine<void> {
  const { levels, failures } = walk;
  const handle = yield* openDirectory(currentDirectory(walk), name, "stop");
  try {
    const remaining = [...(yield* list(handle))];
    const location = { parent: levels.at(-1)?.location ?? null, name };
    levels.push({ handle, location, remaining, failuresBefore: failures.count, hasNamedFailure: false });
  } catch (failure) {
    yield* close(handle);
    throw failure;
  }
}

function currentDirectory({ top, levels }: RemovalWalk): Handle {
  return levels.at(-1)?.handle ?? top;
}

/**
 * Runs a routine and returns its failure, or null on success. A missing name counts as success, because another process
 * may be deleting the same tree.
 */
function* failureOf(routine: StorageRoutine<void>): StorageRoutine<FsFailure | null> {
  try {
    yield* routine;
    return null;
  } catch (failure) {
    if (!(failure instanceof FsFailure)) throw failure;
    return failure.code === "missing" ? null : failure;
  }
}

/**
 * Records an entry that could not be removed. Mount points are listed first, because an operator who deletes the tree
 * by hand must know about them.
 */
function recordFailure({ levels, failures }: RemovalWalk, name: FileName, failure: FsFailure): void {
  const level = levels.at(-1);
  const location = failure.location ?? { parent: level?.location ?? null, name };
  const located = new FsFailure(failure.code, failure.call, failure.detail, location);
  failures.count += 1;
  if (isMountPoint(failure)) failures.named.unshift(located);
  else if (level?.hasNamedFailure !== true) {
    failures.named.push(located);
    if (level !== undefined) level.hasNamedFailure = true;
  }
  failures.named.splice(NAMED_FAILURES_MAX);
}

/** Combines the recorded failures into one, with the code of the first and a detail message that lists the others. */
function summarize({ named, count }: RemovalFailures): FsFailure | null {
  const [first, ...others] = named;
  if (first?.location == null || count === 1) return first ?? null;
  const unnamed = count - named.length;
  const parts = [
    `${first.detail} at ${describeLocation(first.location)}`,
    ...others.map(({ message }) => message),
    ...(unnamed === 0 ? [] : [`and ${unnamed} more`]),
  ];
  return new FsFailure(first.code, first.call, parts.join(", "));
}
