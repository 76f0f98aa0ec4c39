/** Streams a recording to a file as it is produced (`--record`). It stops if the disk fails or cannot keep up. */
import { openSync, readSync, statSync, write, writeSync } from "node:fs";
import { closeQuietly, errnoOf } from "../../process/io/os-error.ts";
import {
  type RecordingHeader,
  END_OF_RECORDING,
  encodeRecordingHeader,
  frameRecordingPart,
} from "./file-format.ts";
import type { RecordingSink } from "./in-memory-recorder.ts";

const BUFFERED_BYTES_MAX = 8 * 1024 * 1024; // Write buffer for a disk that is slower than the server.
const MAGIC = "ciruela recording";
const FILE_MODE = 0o600;

export type RecordingFileSink = RecordingSink & {
  /** Synchronously writes the remaining data and closes the file. */
  end(): void;
};

/**
 * Opens the file. An existing recording is overwritten, but any other existing file is left alone.
 *
 * @param failed  called once, with a message that explains why writing has stopped
 */
export function openRecordingFile(
  file: string,
  header: RecordingHeader,
  failed: (why: string) => void,
): RecordingFileSink | null {
  let fd: number;
  try {
    const obstacle = reasonNotToOverwrite(file);
    if (obstacle !== null) {
      failed(obstacle);
      return null;
    }
    fd = openSync(file, "w", FILE_MODE);
  } catch (error) {
    failed(`${file} cannot be written (${errnoOf(error)})`);
    return null;
  }
  let waiting: Uint8Array[] = [encodeRecordingHeader(header)];
  let at = 0;
  let isBusy = false;
  let isOpen = true;

  /**
   * Closes the file, but only after any write in flight has finished. Otherwise that write could go to another file
   * that reuses the descriptor number.
   */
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
  function writeNext(): void {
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
      writeNext();
    });
  }

  writeNext();
  return {
    part(bytes) {
      if (!isOpen) return;
      const length = waiting.reduce((sum, each) => sum + each.length, bytes.length);
      if (length > BUFFERED_BYTES_MAX && waiting.length > 1) return fail("the disk is too slow to keep up");
      waiting.push(...frameRecordingPart(bytes));
      writeNext();
    },
    end() {
      if (!isOpen) return;
      try {
        for (const bytes of [...waiting, END_OF_RECORDING]) {
          for (let done = 0; done < bytes.length;) {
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
function reasonNotToOverwrite(file: string): string | null {
  const found = statSync(file, { throwIfNoEntry: false });
  if (found === undefined || (found.isFile() && found.size === 0)) return null;
  if (!found.isFile()) return `${file} is not a regular file: specify another file`;
  const prefix = Buffer.alloc(MAGIC.length);
  const fd = openSync(file, "r");
  try {
    readSync(fd, prefix, 0, prefix.length, 0);
  } finally {
    closeQuietly(fd);
  }
  return prefix.toString("latin1") === MAGIC
    ? null
    : `${file} exists and is not a recording: remove it, or specify another file`;
}
