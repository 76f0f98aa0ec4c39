/** Helper that turns the failure of a storage routine into a value that a test can compare. */
import { FsFailure, type StorageRoutine } from "../../../kernel/storage/io/syscall-types.ts";

/** Runs a storage routine and returns the code of its file-system failure, or "fine" if it succeeds. */
export function* failureCodeOf(routine: StorageRoutine<unknown>): StorageRoutine<string> {
  try {
    yield* routine;
    return "fine";
  } catch (failure) {
    if (failure instanceof FsFailure) return failure.code;
    throw failure;
  }
}
