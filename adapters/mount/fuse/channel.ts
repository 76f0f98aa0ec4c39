/**
 * Requests of the system, from `/dev/fuse`, in the thread of the client: it is read without waiting while there are any, and a thread
 * of Node waits for the next one.
 */
import { writeSync, writevSync } from "node:fs";
import { constants } from "node:os";
import koffi from "koffi";
import { osErrorName } from "../../os-error.ts";
import { ANSWER_BYTES, DATA_BYTES_MAX, putAnswer } from "./protocol.ts";

export type Channel = {
  /** Answers a request with pieces that follow each other; with an error number and no piece when it has failed. */
  answer(request: number, errno: number, pieces: readonly Uint8Array[]): void;
  /** Tells the system that something has changed without it. */
  notify(notice: Buffer): Promise<void>;
  /** The directory was taken away: once the system asks nothing more, `gone` follows, also while programs have files open. */
  end(): void;
};

/** Requests after which the network has its turn. */
const TURN = 64;
/** An answer must be one system call, and libuv splits a list of more than IOV_MAX (1,024) buffers into several. */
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
  /** Called with each request; its bytes are written over when it returns. */
  readonly handle: (request: Buffer) => void;
  /** Whether a request waits for the network, which then has to have its turn. */
  readonly isWaiting: () => boolean;
  /** Called once, when the directory is not mounted any more. */
  readonly gone: () => void;
};

export function openChannel(fd: number, { handle, isWaiting, gone }: Receiver): Channel {
  const request = Buffer.allocUnsafeSlow(DATA_BYTES_MAX + 4_096);
  const head = Buffer.allocUnsafeSlow(ANSWER_BYTES);
  const entry = Buffer.alloc(8);
  entry.writeInt32LE(fd, 0);
  entry.writeInt16LE(POLL_IN, 4);
  fcntl(fd, SET_FLAGS, READ_WRITE | NO_WAIT);

  /** A program asks one thing after the other: to wait here for the next one takes half the time of another thread. */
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
      // The request was interrupted before it was read: the next one follows.
    }
    setImmediate(turn);
  }
  setImmediate(turn);

  /** Returns whether Linux took the answer. It takes none after the request was aborted or the directory unmounted. */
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
     * From another thread: the system may first want an answer of this one about the same directory. It may refuse, when it does not know the
     * name any more.
     */
    notify: (notice) => new Promise((done) => void write.async(fd, notice, notice.length, () => done())),
    answer(to, errno, pieces) {
      if (isGone) return; // the descriptor is closed, and its number may belong to another file
      // The caller stays blocked until it has an answer, so an answer that Linux rejects is replaced by an error.
      if (!send(to, errno, pieces)) send(to, EIO, []);
    },
  };
}
