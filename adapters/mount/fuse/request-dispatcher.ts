/**
 * Dispatches each FUSE request to one operation on the mounted tree, and encodes the response. Also enforces a timeout
 * on pending requests, and defers writes while changes are being uploaded.
 */
import { constants } from "node:os";
import { type ByteString, bytesOf } from "../../../kernel/core/base/text.ts";
import { NAME_BYTES_MAX } from "../../../kernel/core/index/limits.ts";
import { ErrnoError } from "../../process/libc.ts";
import { errnoNumber, osErrorName } from "../../process/io/os-error.ts";
import type {
  InodeAttributes,
  WriteOperations,
  MountFileSystem,
  Ino,
  DirectoryEntry,
} from "../file-system-interface.ts";
import { nowNs } from "../timestamps.ts";
import type { MaybePromise } from "../../client/blocks/version-reader.ts";
import type { FuseChannel } from "./device-channel.ts";
import { createInterruptMonitor } from "./interrupts.ts";
import {
  decodeSetattr,
  DATA_BYTES_MAX,
  ENTRY_BYTES,
  FILE_TYPE_BITS,
  MODE_BITS,
  direntBytes,
  decodeNames,
  readUint64,
  OPERATION,
  putEntry,
  putInit,
  putDirent,
  putUint64,
  putStatfs,
  putValidAttributes,
  REGULAR_FILE,
  REQUEST_HEADER_BYTES,
  type FileSystemUsage,
  type AttributeDefaults,
  VALID_ATTRIBUTES_BYTES,
} from "./protocol.ts";

export type FuseDispatcher = {
  handle(request: Buffer): void;
  /** Returns true if any request is still awaiting its response. */
  readonly isWaiting: () => boolean;
  /** Defers all write requests until `release` is called. Reads continue. */
  hold(): void;
  release(): void;
  /** Fails all pending requests with EIO. */
  fail(): void;
};

export type FuseDispatcherOptions = {
  readonly files: MountFileSystem;
  readonly defaults: AttributeDefaults;
  readonly usage: () => FileSystemUsage;
  /** A request fails after it has been pending for this long, whatever the cause. */
  readonly deadlineMs: number;
  /**
   * Switches the mount to a newer version immediately, if there is one. If this is null, we make Linux stop sending
   * OPEN requests.
   */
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
const THREAD_ID_OFFSET = 32;
/** Open flags (KEEP_CACHE and CACHE_DIR) that let Linux cache a directory's listing. */
const CACHE_DIRECTORY_FLAGS = 2 | 8;
/** Response to OPEN with the KEEP_CACHE flag, so that Linux keeps the file's cached pages. */
const OPEN_RESPONSE = Uint8Array.of(0, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0);
const [RENAME_NOREPLACE, RENAME_EXCHANGE] = [1, 2];
const OP = OPERATION;
const WRITE_OPERATIONS: ReadonlySet<number> = new Set([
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
const RETRY_WINDOW_MS = 1_000;
const DOTS = [".", ".."] as const;

type PendingFuseRequest = {
  readonly since: number;
  readonly timeoutErrno: "ETIMEDOUT" | "EBUSY";
  readonly thread: number;
};
type DeferredWrite = { readonly request: number; readonly bytes: Buffer };

export function createFuseDispatcher(channel: FuseChannel, options: FuseDispatcherOptions): FuseDispatcher {
  const { files, defaults, usage, deadlineMs, catchUp, crashed } = options;
  const into = Buffer.alloc(DATA_BYTES_MAX);
  /** Requests that are awaiting a response, by request ID. */
  const pending = new Map<number, PendingFuseRequest>();
  /** Snapshot of each open directory's entries, taken when Linux started to read it. */
  const openDirectories = new Map<number, readonly DirectoryEntry[]>();
  let nextHandle = 1;
  let timedOutRead: { readonly ino: Ino; readonly offset: number; readonly at: number } | null = null;
  let deferred: DeferredWrite[] | null = null;
  let expiryTimer: NodeJS.Timeout | null = null;
  const watchInterrupt = createInterruptMonitor({
    isPending: (request) => pending.has(request),
    cancel: (request) => failRequest(request, "EINTR"),
  });

  const reply = (request: number, bytes: number): void =>
    channel.respond(request, 0, bytes === 0 ? [] : [into.subarray(0, bytes)]);

  function replyError(request: number, error: unknown): void {
    const name = osErrorName(error);
    const number = name === null || RESERVED_ERRORS.has(name) ? undefined : errnoNumber(name);
    channel.respond(request, number ?? ERRNO.EIO, []);
    if (name === null) crashed(error);
  }

  function trackPending(
    request: number,
    bytes: Buffer,
    timeoutErrno: PendingFuseRequest["timeoutErrno"],
  ): void {
    pending.set(request, {
      since: performance.now(),
      timeoutErrno,
      thread: bytes.readUInt32LE(THREAD_ID_OFFSET),
    });
    expiryTimer ??= setInterval(expire, 1_000).unref();
  }

  function expire(): void {
    const cutoff = performance.now() - deadlineMs;
    for (const [request, { since, timeoutErrno }] of pending)
      if (since < cutoff) failRequest(request, timeoutErrno);
    if (pending.size > 0 || expiryTimer === null) return;
    clearInterval(expiryTimer);
    expiryTimer = null;
  }

  /** Fails a pending request. A result that arrives later is discarded. */
  function failRequest(request: number, errno: keyof typeof ERRNO): void {
    if (pending.delete(request)) channel.respond(request, ERRNO[errno], []);
    deferred = deferred?.filter((each) => each.request !== request) ?? null;
  }

  function replyWithData(request: number, bytes: Buffer, result: MaybePromise<readonly Uint8Array[]>): void {
    if (!(result instanceof Promise)) return channel.respond(request, 0, result);
    trackPending(request, bytes, "ETIMEDOUT");
    result.then(
      (buffers) => {
        if (pending.delete(request)) channel.respond(request, 0, buffers);
      },
      (error: unknown) => {
        if (pending.delete(request)) replyError(request, error);
      },
    );
  }

  /**
   * Reads from a file, but fails the retry of a timed-out read immediately. Linux retries the first page, which would
   * make the caller wait twice.
   */
  function readOnce(ino: Ino, offset: number, length: number): MaybePromise<readonly Uint8Array[]> {
    const previous = timedOutRead;
    timedOutRead = null;
    if (
      previous?.ino === ino &&
      previous.offset === offset &&
      performance.now() - previous.at < RETRY_WINDOW_MS
    )
      throw new ErrnoError("ETIMEDOUT");
    const result = files.read(ino, offset, length);
    if (result instanceof Promise)
      result.catch((error: unknown) => {
        if (error instanceof ErrnoError && error.errno === "ETIMEDOUT")
          timedOutRead = { ino, offset, at: performance.now() };
      });
    return result;
  }

  /**
   * Checks on open that the file's first block is still available. An upload removes the blocks of changed files before
   * a following mount has switched versions. If we return `ESTALE` from an open, as opposed to a read, Linux repeats
   * the lookup and opens the new file, so the application sees no error.
   */
  function openFile(ino: Ino, switchVersion: () => Promise<void>): MaybePromise<readonly Uint8Array[]> {
    const first = files.read(ino, 0, 1);
    if (!(first instanceof Promise)) return [OPEN_RESPONSE];
    return first.then(
      () => [OPEN_RESPONSE],
      async (error: unknown) => {
        if (error instanceof ErrnoError && error.errno === "ESTALE") await switchVersion();
        throw error;
      },
    );
  }

  function replyEntry(request: number, attrs: InodeAttributes): void {
    files.recordLookup(attrs.ino);
    putEntry(into, 0, attrs, defaults);
    reply(request, ENTRY_BYTES);
  }

  function find(request: number, directory: Ino, name: ByteString): void {
    let attrs: InodeAttributes;
    try {
      attrs = files.find(directory, name);
    } catch (error) {
      if (!(error instanceof ErrnoError) || error.errno !== "ENOENT") throw error;
      putEntry(into, 0, null, defaults);
      return reply(request, ENTRY_BYTES);
    }
    replyEntry(request, attrs);
  }

  function list(request: number, bytes: Buffer, directory: Ino, withAttributes: boolean): void {
    const [handle, from] = [
      readUint64(bytes, REQUEST_HEADER_BYTES),
      readUint64(bytes, REQUEST_HEADER_BYTES + 8),
    ];
    const limit = Math.min(bytes.readUInt32LE(REQUEST_HEADER_BYTES + 16), into.length);
    // Linux caches directory listings and requests only the part that it is missing, so the first read of an open
    // directory may not start at offset 0.
    const snapshot = from === 0 ? undefined : openDirectories.get(handle);
    const names = snapshot ?? files.list(directory);
    if (snapshot === undefined) openDirectories.set(handle, names);
    const head = withAttributes ? ENTRY_BYTES : 0;
    let at = 0;
    for (let next = from; next < names.length + DOTS.length; next++) {
      const dots = DOTS[next] as ByteString | undefined;
      const entry = names[next - DOTS.length];
      const name = dots ?? entry?.name;
      if (name === undefined || at + head + direntBytes(name) > limit) break;
      const { ino, kind } = entry?.attributes ?? { ino: directory, kind: "directory" as const };
      if (withAttributes) {
        if (entry !== undefined) {
          files.recordLookup(ino);
          putEntry(into, at, entry.attributes, defaults);
        } else into.fill(0, at, at + ENTRY_BYTES);
        at += ENTRY_BYTES;
      }
      putDirent(into, at, name, { ino, kind }, next + 1);
      at += direntBytes(name);
    }
    reply(request, at);
  }

  function performWrite(
    changes: WriteOperations,
    request: number,
    operation: number,
    ino: Ino,
    bytes: Buffer,
  ): void {
    const at = REQUEST_HEADER_BYTES;
    const namesAt = (skipped: number) => decodeNames(bytes, at + skipped);
    switch (operation) {
      case OP.setattr: {
        const { size, mode, modifiedNs } = decodeSetattr(bytes, nowNs());
        if (size !== null) changes.resize(ino, size);
        if (mode !== null) changes.setMode(ino, mode);
        if (modifiedNs !== null) changes.setModified(ino, modifiedNs);
        return replyAttributes(request, ino);
      }
      case OP.symlink: {
        const [name, target] = namesAt(0);
        return replyEntry(request, changes.createLink(ino, name, target));
      }
      case OP.mknod: {
        const mode = bytes.readUInt32LE(at);
        const type = mode & FILE_TYPE_BITS;
        // Images cannot contain FIFOs or devices.
        if (type !== REGULAR_FILE && type !== 0) throw new ErrnoError("EPERM");
        return replyEntry(request, changes.createFile(ino, namesAt(16)[0], mode & MODE_BITS));
      }
      case OP.link:
        return replyEntry(request, changes.addName(readUint64(bytes, at), ino, namesAt(8)[0]));
      case OP.mkdir:
        return replyEntry(
          request,
          changes.createDirectory(ino, namesAt(8)[0], bytes.readUInt32LE(at) & MODE_BITS),
        );
      case OP.unlink:
        changes.removeFile(ino, namesAt(0)[0]);
        return reply(request, 0);
      case OP.rmdir:
        changes.removeDirectory(ino, namesAt(0)[0]);
        return reply(request, 0);
      case OP.rename:
      case OP.rename2: {
        const flags = operation === OP.rename ? 0 : bytes.readUInt32LE(at + 8);
        if ((flags & ~(RENAME_NOREPLACE | RENAME_EXCHANGE)) !== 0) throw new ErrnoError("EINVAL");
        const [name, newName] = namesAt(operation === OP.rename ? 8 : 16);
        const to = { directory: readUint64(bytes, at), name: newName };
        const mode =
          (flags & RENAME_EXCHANGE) !== 0
            ? "exchange"
            : (flags & RENAME_NOREPLACE) !== 0
              ? "keep"
              : "replace";
        changes.rename({ directory: ino, name }, to, mode);
        return reply(request, 0);
      }
      default: {
        const length = bytes.readUInt32LE(at + 16);
        changes.write(ino, readUint64(bytes, at + 8), bytes.subarray(at + 40, at + 40 + length));
        putUint64(into, 0, length);
        return reply(request, 8);
      }
    }
  }

  function replyAttributes(request: number, ino: Ino): void {
    putValidAttributes(into, 0, files.attributesOf(ino), defaults);
    reply(request, VALID_ATTRIBUTES_BYTES);
  }

  function perform(request: number, operation: number, ino: Ino, bytes: Buffer): void {
    const at = REQUEST_HEADER_BYTES;
    if (WRITE_OPERATIONS.has(operation)) {
      if (files.changes === null) throw new ErrnoError("EROFS");
      if (deferred === null) return performWrite(files.changes, request, operation, ino, bytes);
      deferred.push({ request, bytes: Buffer.from(bytes) });
      return trackPending(request, bytes, "EBUSY");
    }
    switch (operation) {
      case OP.lookup:
        return find(request, ino, decodeNames(bytes, at)[0]);
      case OP.forget:
        return files.forget(ino, readUint64(bytes, at));
      case OP.batchForget:
        for (let from = at + 8, left = bytes.readUInt32LE(at); left > 0; left--, from += 16)
          files.forget(readUint64(bytes, from), readUint64(bytes, from + 8));
        return;
      case OP.getattr:
        return replyAttributes(request, ino);
      case OP.readlink:
        return channel.respond(request, 0, [bytesOf(files.targetOf(ino))]);
      case OP.read:
        return replyWithData(
          request,
          bytes,
          readOnce(ino, readUint64(bytes, at + 8), bytes.readUInt32LE(at + 16)),
        );
      case OP.open:
        // ENOSYS makes Linux stop sending OPEN for all files.
        if (catchUp === null) return channel.respond(request, ERRNO.ENOSYS, []);
        return replyWithData(request, bytes, openFile(ino, catchUp));
      case OP.release:
      case OP.destroy:
        return reply(request, 0);
      case OP.opendir:
        putUint64(into, 0, nextHandle++);
        putUint64(into, 8, files.changes === null ? CACHE_DIRECTORY_FLAGS : 0);
        return reply(request, 16);
      case OP.readdir:
      case OP.readdirplus:
        return list(request, bytes, ino, operation === OP.readdirplus);
      case OP.releasedir:
        openDirectories.delete(readUint64(bytes, at));
        return reply(request, 0);
      case OP.statfs:
        return reply(request, putStatfs(into, 0, usage(), NAME_BYTES_MAX));
      case OP.fsync:
      case OP.fsyncdir:
        files.changes?.sync(ino);
        return reply(request, 0);
      case OP.init: {
        const length = putInit(bytes, into, 0);
        return length === null ? replyError(request, new ErrnoError("EPROTO")) : reply(request, length);
      }
      case OP.interrupt: {
        const interrupted = readUint64(bytes, at);
        const waiting = pending.get(interrupted);
        if (waiting !== undefined) watchInterrupt(interrupted, waiting.thread);
        return;
      }
      default: // ENOSYS makes Linux stop sending optional operations such as FLUSH.
        return channel.respond(request, ERRNO.ENOSYS, []);
    }
  }

  function handle(bytes: Buffer): void {
    const [operation, request, ino] = [bytes.readUInt32LE(4), readUint64(bytes, 8), readUint64(bytes, 16)];
    try {
      perform(request, operation, ino, bytes);
    } catch (error) {
      replyError(request, error);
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
      for (const request of pending.keys()) failRequest(request, "EIO");
      if (expiryTimer !== null) clearInterval(expiryTimer);
    },
  };
}
