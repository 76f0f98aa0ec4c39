/** Streams a recording to a file as it is produced (`--record`). It stops if the disk fails or cannot keep up. */
import { openSync, readSync, statSync, write, writeSync } from "node:fs";
import { closeQuietly, errnoOf } from "../os-error.ts";
import { FILE_MODE } from "./files.ts";
import { type About, END, headOf, partOf } from "./format.ts";
import type { Sink } from "./recorder.ts";

const WAITING_BYTES_MAX = 8 * 1024 * 1024; // Write buffer for a disk that is slower than the server.
const FIRST = "ciruela recording";

export type Stream = Sink & {
  /** Synchronously writes the remaining data and closes the file. */
  end(): void;
};

/**
 * Opens the file. An existing recording is overwritten, but any other existing file is left alone.
 *
 * @param failed  called once, with a message that explains why writing has stopped
 */
export function openStream(file: string, about: About, failed: (why: string) => void): Stream | null {
  let fd: number;
  try {
    const trouble = troubleOf(file);
    if (trouble !== null) {
      failed(trouble);
      return null;
    }
    fd = openSync(file, "w", FILE_MODE);
  } catch (error) {
    failed(`${file} cannot be written (${errnoOf(error)})`);
    return null;
  }
  let waiting: Uint8Array[] = [headOf(about)];
  let at = 0;
  let isBusy = false;
  let isOpen = true;

  /** Defers the close while a write is in flight, because the descriptor number could be reused for another file. */
  function close(): void {
    isOpen = false;
    waiting = [];
    if (!isBusy) closeQuietly(fd);
  }

  function fail(why: string): void {
    close();
    failed(`${file} is incomplete: ${why}`);
  }

  /** Writes one buffer at a time, at an explicit offset, so that `end` can safely repeat a write that is in flight. */
  function push(): void {
    const [bytes] = waiting;
    if (isBusy || !isOpen || bytes === undefined) return;
    isBusy = true;
    write(fd, bytes, 0, bytes.length, at, (error, written) => {
      isBusy = false;
      if (!isOpen) return closeQuietly(fd);
      if (error !== null) return fail(`it cannot be written (${errnoOf(error)})`);
      at += written;
      if (written === bytes.length) waiting.shift();
      else waiting[0] = bytes.subarray(written);
      push();
    });
  }

  push();
  return {
    part(bytes) {
      if (!isOpen) return;
      const length = waiting.reduce((sum, each) => sum + each.length, bytes.length);
      if (length > WAITING_BYTES_MAX && waiting.length > 1) return fail("the disk is too slow to keep up");
      waiting.push(...partOf(bytes));
      push();
    },
    end() {
      if (!isOpen) return;
      try {
        for (const bytes of [...waiting, END]) {
          for (let done = 0; done < bytes.length; ) {
            const written = writeSync(fd, bytes, done, bytes.length - done, at);
            done += written;
            at += written;
          }
        }
        close();
      } catch (error) {
        fail(`it cannot be written (${errnoOf(error)})`);
      }
    },
  };
}

/** Returns the reason why `file` must not be overwritten, or null if it may be. */
function troubleOf(file: string): string | null {
  const found = statSync(file, { throwIfNoEntry: false });
  if (found === undefined || (found.isFile() && found.size === 0)) return null;
  if (!found.isFile()) return `${file} is not a regular file: specify another file`;
  const begin = Buffer.alloc(FIRST.length);
  const fd = openSync(file, "r");
  try {
    readSync(fd, begin, 0, begin.length, 0);
  } finally {
    closeQuietly(fd);
  }
  return begin.toString("latin1") === FIRST
    ? null
    : `${file} exists and is not a recording: remove it, or specify another file`;
}
