/**
 * Opens a file, pipe, terminal or device as a readable stream without blocking.
 *
 * The writer of a pipe may take arbitrarily long to open it or write to it. No call may wait for the writer, either on
 * this thread or on a thread that is joined at exit, or the process would stop responding to signals.
 */
import { constants, createReadStream, fstatSync, openSync, type PathLike } from "node:fs";
import { Socket } from "node:net";
import type { Readable } from "node:stream";
import { isatty, ReadStream } from "node:tty";

/** @throws if the file cannot be opened; read errors are emitted by the stream */
export function openReadStream(file: PathLike): Readable {
  const fd = openSync(file, constants.O_RDONLY | constants.O_NONBLOCK | constants.O_NOCTTY);
  if (isatty(fd)) return new ReadStream(fd);
  if (fstatSync(fd).isFIFO()) return new Socket({ fd, readable: true, writable: false });
  return createReadStream("", { fd });
}
