/**
 * Prefetches the rest of a file when an application modifies part of it. If another upload replaces the file, the
 * servers may drop its blocks, and the user could then no longer read their own edited file.
 */
import { osErrorName } from "../../process/io/os-error.ts";
import type { WriteOperations, MountFileSystem, Ino } from "../file-system-interface.ts";

/** Larger files are not prefetched, so that appending to them stays cheap. */
const PREFETCH_BYTES_MAX = 16 * 1024 * 1024;

export function withPrefetchOnWrite(files: MountFileSystem): MountFileSystem {
  const { changes } = files;
  if (changes === null) return files;
  /** Files that were already prefetched, or were created locally. */
  const prefetched = new Set<Ino>();

  function prefetch(file: Ino): void {
    if (prefetched.has(file)) return;
    prefetched.add(file);
    const { size } = files.attributesOf(file);
    if (size > PREFETCH_BYTES_MAX) return;
    const retryLater = (): void => void prefetched.delete(file); // The next write tries again.
    try {
      const bytes = files.read(file, 0, size);
      if (bytes instanceof Promise) bytes.catch(retryLater);
    } catch (error) {
      if (osErrorName(error) === null) throw error;
      retryLater(); // The write itself succeeded, so report no error.
    }
  }

  const wrapped: WriteOperations = {
    ...changes,
    createFile(...args) {
      const created = changes.createFile(...args);
      prefetched.add(created.ino);
      return created;
    },
    write(file, offset, bytes) {
      changes.write(file, offset, bytes);
      prefetch(file);
    },
  };
  return {
    ...files,
    changes: wrapped,
    forget(file, times) {
      prefetched.delete(file);
      files.forget(file, times);
    },
  };
}
