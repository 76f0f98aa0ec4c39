/**
 * Of a file that a program has changed, the other blocks are fetched as well: the servers may have them no more when another upload has
 * replaced the file, and the user could not read the own text then.
 */
import { osErrorName } from "../os-error.ts";
import type { Changes, FileSystem, Ino } from "./file-system.ts";

/** Larger files are fetched when they are read: to append to one of them stays cheap. */
const BYTES_MAX = 16 * 1024 * 1024;

export function keepingWhole(files: FileSystem): FileSystem {
  const { changes } = files;
  if (changes === null) return files;
  /** Fetched, or made here. */
  const whole = new Set<Ino>();

  function fetch(file: Ino): void {
    if (whole.has(file)) return;
    whole.add(file);
    const { size } = files.attributesOf(file);
    if (size > BYTES_MAX) return;
    const retryLater = (): void => void whole.delete(file); // with the next change
    try {
      const bytes = files.read(file, 0, size);
      if (bytes instanceof Promise) bytes.catch(retryLater);
    } catch (error) {
      if (osErrorName(error) === null) throw error;
      retryLater(); // the write itself has succeeded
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
    forgotten(file, times) {
      whole.delete(file);
      files.forgotten(file, times);
    },
  };
}
