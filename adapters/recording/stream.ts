/** A recording that goes into a file as it is made, for as long as the disk takes it. */
import { openSync, readSync, statSync, write, writeSync } from "node:fs";
import { closeQuietly, errnoOf } from "../os-error.ts";
import { FILE_MODE } from "./files.ts";
import { type About, END, headOf, partOf } from "./format.ts";
import type { Sink } from "./recorder.ts";

const WAITING_BYTES_MAX = 8 * 1024 * 1024; // for a disk that is slower than the server
const FIRST = "ciruela recording";

export type Stream = Sink & {
  /** Writes the rest at once. */
  end(): void;
};

/**
 * A file that is there is replaced when it is a recording, and else left alone.
 *
 * @param failed  told once, in words, why nothing more is written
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

  /** Not while a write runs: its number may be another file's then. */
  function close(): void {
    isOpen = false;
    waiting = [];
    if (!isBusy) closeQuietly(fd);
  }

  function fail(why: string): void {
    close();
    failed(`${file} is incomplete: ${why}`);
  }

  /** One write at a time, each at its place: the last one may be done again at the end. */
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

/** Why this file is not replaced. */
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
