/**
 * Writes lines to a descriptor in order. Each line is written immediately, or buffered up to a limit while the reader
 * is too slow.
 */
import { writeSync } from "node:fs";
import { osErrorName } from "./os-error.ts";

const BACKLOG_BYTES_MAX = 1024 * 1024;
const AGAIN_MS = 50;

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
  let gone = false;

  /** Writes as much as possible without blocking, and returns the unwritten remainder. */
  function push(bytes: Buffer): Buffer {
    let rest = bytes;
    while (rest.length > 0) {
      try {
        rest = rest.subarray(writeSync(fd, rest));
      } catch (error) {
        const code = osErrorName(error);
        if (code === "EAGAIN") return rest;
        // A logging failure must not stop the server. A closed descriptor is permanent, but after a disk error the next
        // line tries again.
        if (code === "EPIPE" || code === "EBADF") gone = true;
        return Buffer.alloc(0);
      }
    }
    return rest;
  }

  function drain(): void {
    timer = null;
    const rest = push(Buffer.concat(backlog));
    backlog = rest.length > 0 ? [rest] : [];
    backlogBytes = rest.length;
    if (rest.length > 0) timer = setTimeout(drain, AGAIN_MS);
  }

  return {
    write(line) {
      if (gone) return;
      const bytes = Buffer.from(line);
      if (timer === null) {
        const rest = push(bytes);
        if (rest.length === 0) return;
        backlog = [rest];
        backlogBytes = rest.length;
        timer = setTimeout(drain, AGAIN_MS);
      } else if (backlogBytes + bytes.length <= BACKLOG_BYTES_MAX) {
        backlog.push(bytes);
        backlogBytes += bytes.length;
      } else {
        dropped += 1;
      }
    },
    droppedCount: () => dropped,
  };
}
