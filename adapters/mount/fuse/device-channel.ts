/**
 * Reads FUSE requests from `/dev/fuse` and writes the responses, on the client's main thread. Reads are non-blocking;
 * when no request is queued, a Node worker thread waits for the next one.
 */
import { writeSync, writevSync } from "node:fs";
import { constants } from "node:os";
import koffi from "koffi";
import { osErrorName } from "../../process/io/os-error.ts";
import { RESPONSE_HEADER_BYTES, DATA_BYTES_MAX, putResponseHeader } from "./protocol.ts";

export type FuseChannel = {
  /** Sends the response to a request: either its payload as consecutive buffers, or an errno with no payload. */
  respond(request: number, errno: number, buffers: readonly Uint8Array[]): void;
  /** Sends a FUSE notification, which informs Linux of a change that it did not make itself. */
  notify(notification: Buffer): Promise<void>;
  /**
   * Call after an unmount. The channel calls `onUnmounted` once no requests remain, even if applications still have files
   * open.
   */
  end(): void;
};

/** Number of requests to handle before yielding to the event loop for network I/O. */
const REQUESTS_PER_TICK = 64;
/**
 * A response must be written in one system call, and libuv splits a list of more than IOV_MAX (1,024) buffers into
 * several.
 */
const BUFFERS_MAX = 512;
const { EAGAIN, EIO, ENODEV } = constants.errno;
const POLL_IN = 1;
const [INLINE_POLL_MS, BACKGROUND_POLL_MS] = [1, 1_000];
const [SET_FLAGS, READ_WRITE, NON_BLOCKING] = [4, 2, 0o4000];

const libc = koffi.load("libc.so.6");
const read = libc.func("long read(int fd, void *into, size_t length)");
const poll = libc.func("int poll(void *entries, unsigned long count, int timeout)");
const write = libc.func("long write(int fd, void *from, size_t length)");
const fcntl = libc.func("int fcntl(int fd, int command, int value)");

export type FuseRequestHandler = {
  /** Called with each request. The buffer is reused after the call returns. */
  readonly handle: (request: Buffer) => void;
  /** Returns true if a request is waiting for the network, in which case the channel must not block the event loop. */
  readonly isWaiting: () => boolean;
  /** Called once, when the directory has been unmounted. */
  readonly onUnmounted: () => void;
};

export function openFuseChannel(
  fd: number,
  { handle, isWaiting, onUnmounted }: FuseRequestHandler,
): FuseChannel {
  const request = Buffer.allocUnsafeSlow(DATA_BYTES_MAX + 4_096);
  const header = Buffer.allocUnsafeSlow(RESPONSE_HEADER_BYTES);
  const pollFd = Buffer.alloc(8);
  pollFd.writeInt32LE(fd, 0);
  pollFd.writeInt16LE(POLL_IN, 4);
  fcntl(fd, SET_FLAGS, READ_WRITE | NON_BLOCKING);

  /**
   * Blocks briefly for the next request. Applications issue requests back to back, and waiting here takes half the time
   * of waiting on another thread.
   */
  function pollBriefly(): boolean {
    return !isWaiting() && poll(pollFd, 1, INLINE_POLL_MS) > 0;
  }

  let isEnding = false;
  let isUnmounted = false;
  function readRequests(): void {
    for (let count = 0; count < REQUESTS_PER_TICK; count++) {
      const length = Number(read(fd, request, request.length));
      if (length > 0) {
        handle(request.subarray(0, length));
        continue;
      }
      const errno = length === 0 ? ENODEV : koffi.errno();
      if (errno === ENODEV || (errno === EAGAIN && isEnding)) {
        onUnmounted();
        isUnmounted = true;
        return;
      }
      if (errno === EAGAIN && (count === 0 || !pollBriefly()))
        return poll.async(pollFd, 1, BACKGROUND_POLL_MS, readRequests);
      // The request was interrupted before we read it, so try the next one.
    }
    setImmediate(readRequests);
  }
  setImmediate(readRequests);

  /**
   * Writes a response and returns true if Linux accepted it. It does not if the request was aborted or the directory
   * unmounted.
   */
  function send(requestId: number, errno: number, buffers: readonly Uint8Array[]): boolean {
    const bytes = buffers.reduce((sum, { length }) => sum + length, 0);
    putResponseHeader(header, requestId, errno, bytes);
    try {
      if (bytes === 0) writeSync(fd, header);
      else
        writevSync(
          fd,
          buffers.length > BUFFERS_MAX ? [header, Buffer.concat(buffers)] : [header, ...buffers],
        );
      return true;
    } catch (error) {
      if (osErrorName(error) === null) throw error;
      return false;
    }
  }

  return {
    end: () => void (isEnding = true),
    /**
     * Writes on a worker thread, because Linux may first need this thread to respond to a request for the same
     * directory. Errors are ignored, since Linux may already have forgotten the name.
     */
    notify: (notification) =>
      new Promise((done) => void write.async(fd, notification, notification.length, () => done())),
    respond(requestId, errno, buffers) {
      if (isUnmounted) return; // The descriptor is closed, and its number may now belong to another file.
      // The application stays blocked until its request gets a response, so if Linux rejects our response, send EIO
      // instead.
      if (!send(requestId, errno, buffers)) send(requestId, EIO, []);
    },
  };
}
