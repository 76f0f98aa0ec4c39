/** Storage-level errors. A routine throws one, and the request's top-level routine converts it into a failed result. */
import type { StorageCode } from "../disk-results.ts";
import type { FsCode, StorageRoutine } from "./syscall-types.ts";

/**
 * A storage failure with a stable code. Like `FsFailure`, it does not extend `Error`, because most failures are
 * expected and need no stack trace.
 */
export class StorageRefusal {
  readonly code: StorageCode | FsCode;
  readonly message: string;

  constructor(code: StorageCode | FsCode, detail: string) {
    this.code = code;
    this.message = detail;
  }
}

/** The failure of a commit that did not reach its atomic switch, and therefore left the path as it was. */
export class FailureBeforeSwitch extends StorageRefusal {}

/** Fails the current storage routine with a storage error code. */
export function refuse(code: StorageCode, detail: string): never {
  throw new StorageRefusal(code, detail);
}

/** Returns the routine's result, or null if it fails with a storage error. File-system failures propagate. */
export function* unlessRefused<T>(routine: StorageRoutine<T>): StorageRoutine<T | null> {
  try {
    return yield* routine;
  } catch (failure) {
    if (failure instanceof StorageRefusal) return null;
    throw failure;
  }
}
