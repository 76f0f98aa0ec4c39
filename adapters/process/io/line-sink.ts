/**
 * Writes lines to a descriptor in order. Each line is written immediately, or buffered up to a limit while the reader
 * is too slow.
 */
import { writeSync } from "node:fs";
import { osErrorName } from "./os-error.ts";

const BACKLOG_BYTES_MAX = 1024 * 1024;
const RETRY_MS = 50;

export type LineSink = {
  /** Writes a whole line. If the backlog is full, the line is dropped and counted. */
  write(line: string): void;
  droppedCount(): number;
};

export function createLineSink(fd: number): LineSink {
  let backlog: Buffer[] = [];
  let backlogBytes = 0;
  let dropped = 0;
  let timer: NodeJS.Timeout | null = null;
  let isClosed = false;

  /** Writes as much as possible without blocking, and returns the unwritten remainder. */
  function tryWrite(bytes: Buffer): Buffer {
    let remaining = bytes;
    while (remaining.length > 0) {
      try {
        remaining = remaining.subarray(writeSync(fd, remaining));
      } catch (error) {
        const code = osErrorName(error);
        if (code === "EAGAIN") return remaining;
        // A logging failure must not stop the server. If the descriptor is closed, stop writing for good. After a disk
        // error, try again with the next line.
        if (code === "EPIPE" || code === "EBADF") isClosed = true;
        return Buffer.alloc(0);
      }
    }
    return remaining;
  }

  /** Writes the backlog, or a new line if there is none. Whatever remains becomes the backlog. */
  function flush(bytes: Buffer): void {
    const remaining = tryWrite(bytes);
    backlog = remaining.length > 0 ? [remaining] : [];
    backlogBytes = remaining.length;
    timer = remaining.length > 0 ? setTimeout(() => flush(Buffer.concat(backlog)), RETRY_MS) : null;
  }

  return {
    write(line) {
      if (isClosed) return;
      const bytes = Buffer.from(line);
      if (timer === null) flush(bytes);
      else if (backlogBytes + bytes.length <= BACKLOG_BYTES_MAX) {
        backlog.push(bytes);
        backlogBytes += bytes.length;
      } else {
        dropped += 1;
      }
    },
    droppedCount: () => dropped,
  };
}
