/**
 * Interpreter for storage routines: runs a routine against a file system, either to completion or from one checkpoint
 * to the next.
 */
import {
  type Apart,
  type DrivenProgram,
  type FileSystem,
  type FsCall,
  FsFailure,
  type FsValue,
  type StorageProgram,
} from "./call.ts";

export type Step<T> =
  /** The routine has reached a checkpoint, so other routines may run. */
  | { readonly kind: "paused" }
  | { readonly kind: "ended"; readonly value: T }
  | { readonly kind: "failed"; readonly failure: FsFailure };

/**
 * Flattens a routine into its file-system calls. Subroutines started with `apart` run on an explicit stack, so that
 * their calls bypass the enclosing generators.
 */
export function* driven<T>(program: StorageProgram<T>): DrivenProgram<T> {
  const above: StorageProgram<unknown>[] = [];
  let level: StorageProgram<unknown> = program;
  let value: FsValue = undefined;
  let failed: { readonly reason: unknown } | null = null;
  for (;;) {
    let step: IteratorResult<FsCall | Apart, unknown>;
    try {
      step = failed === null ? level.next(value) : level.throw(failed.reason);
      failed = null;
    } catch (reason) {
      const outer = above.pop();
      if (outer === undefined) throw reason;
      level = outer;
      failed = { reason };
      continue;
    }
    if (step.done === true) {
      const outer = above.pop();
      if (outer === undefined) return step.value as T;
      level = outer;
      value = step.value as FsValue;
    } else if (step.value.call === "apart") {
      above.push(level);
      level = step.value.program;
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
 * Runs a routine until its next checkpoint, its end, or an uncaught file-system failure. Any other exception is a bug
 * and is rethrown.
 */
export function resume<T>(fs: FileSystem, program: DrivenProgram<T>): Step<T> {
  try {
    let next = program.next();
    while (next.done !== true) {
      if (next.value.call === "checkpoint") return { kind: "paused" };
      let value: FsValue;
      try {
        value = fs.perform(next.value);
      } catch (failure) {
        if (!(failure instanceof FsFailure)) throw failure;
        next = program.throw(failure);
        continue;
      }
      next = program.next(value);
    }
    return { kind: "ended", value: next.value };
  } catch (failure) {
    if (failure instanceof FsFailure) return { kind: "failed", failure };
    throw failure;
  }
}

/** Runs a routine to completion, ignoring checkpoints. A file-system failure is thrown. */
export function runProgram<T>(fs: FileSystem, program: StorageProgram<T>): T {
  const steps = driven(program);
  for (;;) {
    const step = resume(fs, steps);
    if (step.kind === "ended") return step.value;
    if (step.kind === "failed") throw step.failure;
  }
}
