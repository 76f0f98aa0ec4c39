/**
 * Prefetches the rest of a file when an application modifies part of it. If another upload replaces the file, the
 * servers may drop its blocks, and the user could then no longer read their own edited file.
 */
import { osErrorName } from "../os-error.ts";
import type { Changes, FileSystem, Ino } from "./file-system.ts";

/** Larger files are not prefetched, so that appending to them stays cheap. */
const BYTES_MAX = 16 * 1024 * 1024;

export function keepingWhole(files: FileSystem): FileSystem {
  const { changes } = files;
  if (changes === null) return files;
  /** Files that were already prefetched, or were created locally. */
  const whole = new Set<Ino>();

  function fetch(file: Ino): void {
    if (whole.has(file)) return;
    whole.add(file);
    const { size } = files.attributesOf(file);
    if (size > BYTES_MAX) return;
    const retryLater = (): void => void whole.delete(file); // The next write tries again.
    try {
      const bytes = files.read(file, 0, size);
      if (bytes instanceof Promise) bytes.catch(retryLater);
    } catch (error) {
      if (osErrorName(error) === null) throw error;
      retryLater(); // The write itself succeeded, so report no error.
    }
  }

  const keeping: Changes = {
    ...changes,
    createFile(...more) {
      const made = changes.createFile(...more);
      whole.add(made.ino);
      return made;
    },
    write(file, offset, bytes) {
      changes.write(file, offset, bytes);
      fetch(file);
    },
  };
  return {
    ...files,
    changes: keeping,
    forget(file, times) {
      whole.delete(file);
      files.forget(file, times);
    },
  };
}
