/**
 * Reads FUSE requests from `/dev/fuse` and writes the responses, on the client's main thread. Reads are non-blocking;
 * when no request is queued, a Node worker thread waits for the next one.
 */
import { writeSync, writevSync } from "node:fs";
import { constants } from "node:os";
import koffi from "koffi";
import { osErrorName } from "../../os-error.ts";
import { ANSWER_BYTES, DATA_BYTES_MAX, putAnswer } from "./protocol.ts";

export type Channel = {
  /** Sends the response to a request: either its payload as consecutive buffers, or an errno with no payload. */
  respond(request: number, errno: number, pieces: readonly Uint8Array[]): void;
  /** Sends a FUSE notification, which informs Linux of a change that it did not make itself. */
  notify(notice: Buffer): Promise<void>;
  /**
   * Call after an unmount. The channel calls `onUnmounted` once no requests remain, even if applications still have files
   * open.
   */
  end(): void;
};

/** Number of requests to handle before yielding to the event loop for network I/O. */
const TURN = 64;
/**
 * A response must be written in one system call, and libuv splits a list of more than IOV_MAX (1,024) buffers into
 * several.
 */
const PIECES_MAX = 512;
const { EAGAIN, EIO, ENODEV } = constants.errno;
const POLL_IN = 1;
const [SOON_MS, WAIT_MS] = [1, 1_000];
const [SET_FLAGS, READ_WRITE, NO_WAIT] = [4, 2, 0o4000];

const libc = koffi.load("libc.so.6");
const read = libc.func("long read(int fd, void *into, size_t length)");
const poll = libc.func("int poll(void *entries, unsigned long count, int timeout)");
const write = libc.func("long write(int fd, void *from, size_t length)");
const fcntl = libc.func("int fcntl(int fd, int command, int value)");

export type Receiver = {
  /** Called with each request. The buffer is reused after the call returns. */
  readonly handle: (request: Buffer) => void;
  /** Returns true if a request is waiting for the network, in which case the channel must not block the event loop. */
  readonly isWaiting: () => boolean;
  /** Called once, when the directory has been unmounted. */
  readonly onUnmounted: () => void;
};

export function openChannel(fd: number, { handle, isWaiting, onUnmounted: gone }: Receiver): Channel {
  const request = Buffer.allocUnsafeSlow(DATA_BYTES_MAX + 4_096);
  const head = Buffer.allocUnsafeSlow(ANSWER_BYTES);
  const entry = Buffer.alloc(8);
  entry.writeInt32LE(fd, 0);
  entry.writeInt16LE(POLL_IN, 4);
  fcntl(fd, SET_FLAGS, READ_WRITE | NO_WAIT);

  /**
   * Blocks briefly for the next request. Applications issue requests back to back, and waiting here takes half the time
   * of waiting on another thread.
   */
  function comesSoon(): boolean {
    return !isWaiting() && poll(entry, 1, SOON_MS) > 0;
  }

  let isEnding = false;
  let isGone = false;
  function turn(): void {
    for (let count = 0; count < TURN; count++) {
      const length = Number(read(fd, request, request.length));
      if (length > 0) {
        handle(request.subarray(0, length));
        continue;
      }
      const errno = length === 0 ? ENODEV : koffi.errno();
      if (errno === ENODEV || (errno === EAGAIN && isEnding)) {
        gone();
        isGone = true;
        return;
      }
      if (errno === EAGAIN && (count === 0 || !comesSoon())) return poll.async(entry, 1, WAIT_MS, turn);
      // The request was interrupted before we read it, so try the next one.
    }
    setImmediate(turn);
  }
  setImmediate(turn);

  /**
   * Writes a response and returns true if Linux accepted it. It does not if the request was aborted or the directory
   * unmounted.
   */
  function send(to: number, errno: number, pieces: readonly Uint8Array[]): boolean {
    const bytes = pieces.reduce((sum, { length }) => sum + length, 0);
    putAnswer(head, to, errno, bytes);
    try {
      if (bytes === 0) writeSync(fd, head);
      else writevSync(fd, pieces.length > PIECES_MAX ? [head, Buffer.concat(pieces)] : [head, ...pieces]);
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
    notify: (notice) => new Promise((done) => void write.async(fd, notice, notice.length, () => done())),
    respond(to, errno, pieces) {
      if (isGone) return; // The descriptor is closed, and its number may now belong to another file.
      // The caller stays blocked until it gets a response, so if Linux rejects ours, send an error instead.
      if (!send(to, errno, pieces)) send(to, EIO, []);
    },
  };
}
