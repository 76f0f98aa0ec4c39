/**
 * Dispatches each FUSE request to one operation on the mounted tree, and encodes the response. Also enforces a timeout
 * on pending requests, and defers writes while changes are being uploaded.
 */
import { constants } from "node:os";
import { type ByteString, bytesOf } from "../../../kernel/text.ts";
import { NAME_BYTES_MAX } from "../../../kernel/index/limits.ts";
import { ErrnoError } from "../../disk/libc.ts";
import { errnoNumber, osErrorName } from "../../os-error.ts";
import type { Answer, Attributes, Changes, FileSystem, Ino, Listed } from "../file-system.ts";
import { now } from "../nanoseconds.ts";
import type { Channel } from "./channel.ts";
import { createInterrupts } from "./interrupts.ts";
import {
  attributeChangeIn,
  DATA_BYTES_MAX,
  ENTRY_BYTES,
  FILE_TYPE_BITS,
  MODE_BITS,
  nameBytes,
  namesIn,
  number64,
  OPERATION,
  putEntry,
  putInit,
  putName,
  putNumber64,
  putRoom,
  putValidAttributes,
  REGULAR_FILE,
  REQUEST_BYTES,
  type Room,
  type Sight,
  VALID_ATTRIBUTES_BYTES,
} from "./protocol.ts";

export type Requests = {
  handle(request: Buffer): void;
  /** Returns true if any request is still awaiting its response. */
  readonly isWaiting: () => boolean;
  /** Defers all write requests until `release` is called. Reads continue. */
  hold(): void;
  release(): void;
  /** Fails all pending requests with EIO. */
  fail(): void;
};

export type RequestsOptions = {
  readonly files: FileSystem;
  readonly defaults: Sight;
  readonly usage: () => Room;
  /** A request fails after it has been pending for this long, whatever the cause. */
  readonly deadlineMs: number;
  /** Switches to a newer version immediately, if there is one. If null, we disable OPEN requests. */
  readonly catchUp: (() => Promise<void>) | null;
  /** Called after a request has failed with an unexpected exception, which indicates a bug. */
  readonly crashed: (error: unknown) => void;
};

const { errno: ERRNO } = constants;
/**
 * Local disk errors that must not be passed on. Linux takes ENOSYS to mean that an operation such as fsync is never
 * needed, and applications take EINTR for a signal.
 */
const RESERVED_ERRORS: ReadonlySet<string> = new Set(["ENOSYS", "EINTR"]);
/** Offset of the caller's thread ID in the request header. */
const THREAD_AT = 32;
/** Open flags (KEEP_CACHE and CACHE_DIR) that let Linux cache a directory's listing. */
const KEEP_NAMES = 2 | 8;
/** Response to OPEN with the KEEP_CACHE flag, so that Linux keeps the file's cached pages. */
const OPENED = Uint8Array.of(0, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0);
const [KEEP, EXCHANGE] = [1, 2];
const OP = OPERATION;
const CHANGING: ReadonlySet<number> = new Set([
  OP.setattr,
  OP.symlink,
  OP.mknod,
  OP.mkdir,
  OP.unlink,
  OP.rmdir,
  OP.rename,
  OP.rename2,
  OP.link,
  OP.write,
]);
const AGAIN_MS = 1_000;
const DOTS = [".", ".."] as const;

type Pending = { readonly since: number; readonly timeoutErrno: "ETIMEDOUT" | "EBUSY"; readonly thread: number };
type Deferred = { readonly request: number; readonly bytes: Buffer };

export function createRequests(channel: Channel, options: RequestsOptions): Requests {
  const { files, defaults: sight, usage: room, deadlineMs, catchUp, crashed } = options;
  const into = Buffer.alloc(DATA_BYTES_MAX);
  /** Requests that are awaiting a response, by request ID. */
  const pending = new Map<number, Pending>();
  /** Snapshot of each open directory's entries, taken when Linux started to read it. */
  const open = new Map<number, readonly Listed[]>();
  let nextOpen = 1;
  let late: { readonly ino: Ino; readonly offset: number; readonly at: number } | null = null;
  let deferred: Deferred[] | null = null;
  let expiring: NodeJS.Timeout | null = null;
  const interrupts = createInterrupts({
    isPending: (request) => pending.has(request),
    cancel: (request) => end(request, "EINTR"),
  });

  const reply = (request: number, bytes: number): void =>
    channel.respond(request, 0, bytes === 0 ? [] : [into.subarray(0, bytes)]);

  function refuse(request: number, error: unknown): void {
    const name = osErrorName(error);
    const number = name === null || RESERVED_ERRORS.has(name) ? undefined : errnoNumber(name);
    channel.respond(request, number ?? ERRNO.EIO, []);
    if (name === null) crashed(error);
  }

  function wait(request: number, bytes: Buffer, late: Pending["timeoutErrno"]): void {
    pending.set(request, { since: performance.now(), timeoutErrno: late, thread: bytes.readUInt32LE(THREAD_AT) });
    expiring ??= setInterval(expire, 1_000).unref();
  }

  function expire(): void {
    const before = performance.now() - deadlineMs;
    for (const [request, { since, timeoutErrno: late }] of pending) if (since < before) end(request, late);
    if (pending.size > 0 || expiring === null) return;
    clearInterval(expiring);
    expiring = null;
  }

  /** Fails a pending request. A result that arrives later is discarded. */
  function end(request: number, errno: keyof typeof ERRNO): void {
    if (pending.delete(request)) channel.respond(request, ERRNO[errno], []);
    deferred = deferred?.filter((each) => each.request !== request) ?? null;
  }

  function give(request: number, bytes: Buffer, answer: Answer<readonly Uint8Array[]>): void {
    if (!(answer instanceof Promise)) return channel.respond(request, 0, answer);
    wait(request, bytes, "ETIMEDOUT");
    answer.then(
      (pieces) => {
        if (pending.delete(request)) channel.respond(request, 0, pieces);
      },
      (error: unknown) => {
        if (pending.delete(request)) refuse(request, error);
      },
    );
  }

  /**
   * Reads from a file, but fails the retry of a timed-out read immediately. Linux retries the first page, which would
   * make the caller wait twice.
   */
  function readOnce(ino: Ino, offset: number, length: number): Answer<readonly Uint8Array[]> {
    const before = late;
    late = null;
    if (before?.ino === ino && before.offset === offset && performance.now() - before.at < AGAIN_MS)
      throw new ErrnoError("ETIMEDOUT");
    const answer = files.read(ino, offset, length);
    if (answer instanceof Promise)
      answer.catch((error: unknown) => {
        if (error instanceof ErrnoError && error.errno === "ETIMEDOUT")
          late = { ino, offset, at: performance.now() };
      });
    return answer;
  }

  /**
   * Checks on open that the file's first block is still available. An upload removes the blocks of changed files before
   * a following mount has switched versions. If we return `ESTALE` from an open, as opposed to a read, Linux repeats
   * the lookup and opens the new file, so the application sees no error.
   */
  function openFile(ino: Ino, renew: () => Promise<void>): Answer<readonly Uint8Array[]> {
    const first = files.read(ino, 0, 1);
    if (!(first instanceof Promise)) return [OPENED];
    return first.then(
      () => [OPENED],
      async (error: unknown) => {
        if (error instanceof ErrnoError && error.errno === "ESTALE") await renew();
        throw error;
      },
    );
  }

  function replyEntry(request: number, own: Attributes): void {
    files.recordLookup(own.ino);
    putEntry(into, 0, own, sight);
    reply(request, ENTRY_BYTES);
  }

  function find(request: number, directory: Ino, name: ByteString): void {
    let own: Attributes;
    try {
      own = files.find(directory, name);
    } catch (error) {
      if (!(error instanceof ErrnoError) || error.errno !== "ENOENT") throw error;
      putEntry(into, 0, null, sight);
      return reply(request, ENTRY_BYTES);
    }
    replyEntry(request, own);
  }

  function list(request: number, bytes: Buffer, directory: Ino, withAttributes: boolean): void {
    const [handle, from] = [number64(bytes, REQUEST_BYTES), number64(bytes, REQUEST_BYTES + 8)];
    const limit = Math.min(bytes.readUInt32LE(REQUEST_BYTES + 16), into.length);
    // Linux caches listings and requests only the missing part, so a handle's first request may start in the middle.
    const known = from === 0 ? undefined : open.get(handle);
    const names = known ?? files.list(directory);
    if (known === undefined) open.set(handle, names);
    const head = withAttributes ? ENTRY_BYTES : 0;
    let at = 0;
    for (let next = from; next < names.length + DOTS.length; next++) {
      const dots = DOTS[next] as ByteString | undefined;
      const listed = names[next - DOTS.length];
      const name = dots ?? listed?.name;
      if (name === undefined || at + head + nameBytes(name) > limit) break;
      const { ino, kind } = listed?.attributes ?? { ino: directory, kind: "directory" as const };
      if (withAttributes) {
        if (listed !== undefined) {
          files.recordLookup(ino);
          putEntry(into, at, listed.attributes, sight);
        } else into.fill(0, at, at + ENTRY_BYTES);
        at += ENTRY_BYTES;
      }
      putName(into, at, { name, ino, kind, next: next + 1 });
      at += nameBytes(name);
    }
    reply(request, at);
  }

  function change(changes: Changes, request: number, operation: number, ino: Ino, bytes: Buffer): void {
    const at = REQUEST_BYTES;
    const named = (skipped: number): readonly [ByteString, ByteString] => {
      const [first = "" as ByteString, second = "" as ByteString] = namesIn(
        bytes,
        at + skipped,
        bytes.length,
      );
      return [first, second];
    };
    switch (operation) {
      case OP.setattr: {
        const { size, mode, modifiedNs } = attributeChangeIn(bytes, now());
        if (size !== null) changes.resize(ino, size);
        if (mode !== null) changes.setMode(ino, mode);
        if (modifiedNs !== null) changes.setModified(ino, modifiedNs);
        return attributes(request, ino);
      }
      case OP.symlink: {
        const [name, target] = named(0);
        return replyEntry(request, changes.createLink(ino, name, target));
      }
      case OP.mknod: {
        const mode = bytes.readUInt32LE(at);
        const type = mode & FILE_TYPE_BITS;
        // Images cannot contain FIFOs or devices.
        if (type !== REGULAR_FILE && type !== 0) throw new ErrnoError("EPERM");
        return replyEntry(request, changes.createFile(ino, named(16)[0], mode & MODE_BITS));
      }
      case OP.link:
        return replyEntry(request, changes.addName(number64(bytes, at), ino, named(8)[0]));
      case OP.mkdir:
        return replyEntry(
          request,
          changes.createDirectory(ino, named(8)[0], bytes.readUInt32LE(at) & MODE_BITS),
        );
      case OP.unlink:
        changes.removeFile(ino, named(0)[0]);
        return reply(request, 0);
      case OP.rmdir:
        changes.removeDirectory(ino, named(0)[0]);
        return reply(request, 0);
      case OP.rename:
      case OP.rename2: {
        const flags = operation === OP.rename ? 0 : bytes.readUInt32LE(at + 8);
        if ((flags & ~(KEEP | EXCHANGE)) !== 0) throw new ErrnoError("EINVAL");
        const [name, newName] = named(operation === OP.rename ? 8 : 16);
        const to = { directory: number64(bytes, at), name: newName };
        const mode = (flags & EXCHANGE) !== 0 ? "exchange" : (flags & KEEP) !== 0 ? "keep" : "replace";
        changes.rename({ directory: ino, name }, to, mode);
        return reply(request, 0);
      }
      default: {
        const length = bytes.readUInt32LE(at + 16);
        changes.write(ino, number64(bytes, at + 8), bytes.subarray(at + 40, at + 40 + length));
        putNumber64(into, 0, length);
        return reply(request, 8);
      }
    }
  }

  function attributes(request: number, ino: Ino): void {
    putValidAttributes(into, 0, files.attributesOf(ino), sight);
    reply(request, VALID_ATTRIBUTES_BYTES);
  }

  function perform(request: number, operation: number, ino: Ino, bytes: Buffer): void {
    const at = REQUEST_BYTES;
    if (CHANGING.has(operation)) {
      if (files.changes === null) throw new ErrnoError("EROFS");
      if (deferred === null) return change(files.changes, request, operation, ino, bytes);
      deferred.push({ request, bytes: Buffer.from(bytes) });
      return wait(request, bytes, "EBUSY");
    }
    switch (operation) {
      case OP.lookup:
        return find(request, ino, namesIn(bytes, at, bytes.length)[0] ?? ("" as ByteString));
      case OP.forget:
        return files.forget(ino, number64(bytes, at));
      case OP.batchForget:
        for (let from = at + 8, left = bytes.readUInt32LE(at); left > 0; left--, from += 16)
          files.forget(number64(bytes, from), number64(bytes, from + 8));
        return;
      case OP.getattr:
        return attributes(request, ino);
      case OP.readlink:
        return channel.respond(request, 0, [bytesOf(files.targetOf(ino))]);
      case OP.read:
        return give(request, bytes, readOnce(ino, number64(bytes, at + 8), bytes.readUInt32LE(at + 16)));
      case OP.open:
        // ENOSYS makes Linux stop sending OPEN for all files.
        if (catchUp === null) return channel.respond(request, ERRNO.ENOSYS, []);
        return give(request, bytes, openFile(ino, catchUp));
      case OP.release:
        return reply(request, 0);
      case OP.opendir:
        putNumber64(into, 0, nextOpen++);
        putNumber64(into, 8, files.changes === null ? KEEP_NAMES : 0);
        return reply(request, 16);
      case OP.readdir:
      case OP.readdirplus:
        return list(request, bytes, ino, operation === OP.readdirplus);
      case OP.releasedir:
        open.delete(number64(bytes, at));
        return reply(request, 0);
      case OP.statfs:
        return reply(request, putRoom(into, 0, room(), NAME_BYTES_MAX));
      case OP.fsync:
      case OP.fsyncdir:
        files.changes?.sync(ino);
        return reply(request, 0);
      case OP.init: {
        const length = putInit(bytes, into, 0);
        return length === null ? refuse(request, new ErrnoError("EPROTO")) : reply(request, length);
      }
      case OP.interrupt: {
        const interrupted = number64(bytes, at);
        const waiting = pending.get(interrupted);
        if (waiting !== undefined) interrupts.watch(interrupted, waiting.thread);
        return;
      }
      case OP.destroy:
        return reply(request, 0);
      default: // ENOSYS makes Linux stop sending optional operations such as FLUSH.
        return channel.respond(request, ERRNO.ENOSYS, []);
    }
  }

  function handle(bytes: Buffer): void {
    const [operation, request, ino] = [bytes.readUInt32LE(4), number64(bytes, 8), number64(bytes, 16)];
    try {
      perform(request, operation, ino, bytes);
    } catch (error) {
      refuse(request, error);
    }
  }

  return {
    handle,
    isWaiting: () => pending.size > 0,
    hold: () => void (deferred ??= []),
    release() {
      const waiting = deferred ?? [];
      deferred = null;
      for (const { request, bytes } of waiting) if (pending.delete(request)) handle(bytes);
    },
    fail() {
      for (const request of pending.keys()) end(request, "EIO");
      if (expiring !== null) clearInterval(expiring);
    },
  };
}
