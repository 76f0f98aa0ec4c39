/**
 * Interpreter for storage routines: runs a routine against a file system, either to completion or from one checkpoint
 * to the next.
 */
import {
  type Barrier,
  type Handle,
  type SubroutineCall,
  type FlattenedRoutine,
  type FileSystem,
  type FsCall,
  FsFailure,
  type FsValue,
  type StorageRoutine,
} from "./syscall-types.ts";

export type RoutineStep<T> =
  /** The routine has reached a checkpoint, so other routines may run. */
  | { readonly kind: "paused" }
  | { readonly kind: "ended"; readonly value: T }
  | { readonly kind: "failed"; readonly failure: FsFailure };

/**
 * Flattens a routine into its file-system calls. Subroutines started with `apart` run on an explicit stack, so that
 * their calls bypass the enclosing generators.
 */
export function* flattenRoutine<T>(routine: StorageRoutine<T>): FlattenedRoutine<T> {
  const stack: StorageRoutine<unknown>[] = [];
  let current: StorageRoutine<unknown> = routine;
  let value: FsValue = undefined;
  let failed: { readonly reason: unknown } | null = null;
  for (;;) {
    let step: IteratorResult<FsCall | Barrier | SubroutineCall, unknown>;
    try {
      step = failed === null ? current.next(value) : current.throw(failed.reason);
      failed = null;
    } catch (reason) {
      const outer = stack.pop();
      if (outer === undefined) throw reason;
      current = outer;
      failed = { reason };
      continue;
    }
    if (step.done === true) {
      const outer = stack.pop();
      if (outer === undefined) return step.value as T;
      current = outer;
      value = step.value as FsValue;
    } else if (step.value.call === "apart") {
      stack.push(current);
      current = step.value.program;
      value = undefined;
    } else {
      try {
        value = yield step.value;
      } catch (reason) {
        failed = { reason };
      }
    }
  }
}

/**
 * Runs a routine until its next checkpoint or barrier, its end, or an uncaught file-system failure. Any other exception
 * is a bug and is rethrown.
 * @param flushFailure  the failure of the barrier at which the routine last stopped, if any
 */
export function advanceRoutine<T>(
  fs: FileSystem,
  routine: FlattenedRoutine<T>,
  flushFailure: FsFailure | null = null,
): RoutineStep<T> | { readonly kind: "flushing"; readonly handles: readonly Handle[] } {
  try {
    let next = flushFailure === null ? routine.next() : routine.throw(flushFailure);
    while (next.done !== true) {
      const call = next.value;
      if (call.call === "checkpoint") return { kind: "paused" };
      if (call.call === "barrier") return { kind: "flushing", handles: call.handles };
      let value: FsValue;
      try {
        value = fs.perform(call);
      } catch (failure) {
        if (!(failure instanceof FsFailure)) throw failure;
        next = routine.throw(failure);
        continue;
      }
      next = routine.next(value);
    }
    return { kind: "ended", value: next.value };
  } catch (failure) {
    if (failure instanceof FsFailure) return { kind: "failed", failure };
    throw failure;
  }
}

/** Like `advanceRoutine`, but performs the flushes of each barrier itself, one after another. */
export function resumeRoutine<T>(fs: FileSystem, routine: FlattenedRoutine<T>): RoutineStep<T> {
  let step = advanceRoutine(fs, routine);
  while (step.kind === "flushing") {
    const failures = step.handles.map((handle) => flushNow(fs, handle));
    step = advanceRoutine(fs, routine, failures.find(Boolean));
  }
  return step;
}

/** Flushes a file or directory, and returns the failure or null. */
export function flushNow(fs: FileSystem, handle: Handle): FsFailure | null {
  try {
    fs.perform({ call: "sync", handle });
    return null;
  } catch (failure) {
    if (failure instanceof FsFailure) return failure;
    throw failure;
  }
}

/** Runs a routine to completion, ignoring checkpoints. A file-system failure is thrown. */
export function runRoutine<T>(fs: FileSystem, routine: StorageRoutine<T>): T {
  const steps = flattenRoutine(routine);
  for (;;) {
    const step = resumeRoutine(fs, steps);
    if (step.kind === "ended") return step.value;
    if (step.kind === "failed") throw step.failure;
  }
}
