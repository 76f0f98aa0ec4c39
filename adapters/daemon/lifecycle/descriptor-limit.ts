/** Limits the number of connections so that enough file descriptors remain for disk I/O. */
import { readUtf8 } from "../../process/io/utf8-file.ts";
import { tryOr } from "../../process/io/os-error.ts";

/**
 * Descriptors for the runtime, its threads and listening sockets, and for each storage thread to hold the deepest path
 * open.
 */
const FILES_RESERVED = 256;
/** Connections always get at least this fraction of the descriptors, even under a very low limit. */
const CONNECTION_SHARE_MIN = 1 / 4;
/** Descriptors for all connections other than those of watchers: the limit of the HTTP server. */
const OTHER_CONNECTIONS = 2_000;
/** Watchers always get at least this fraction of the descriptors for connections. */
const WATCHER_SHARE_MIN = 1 / 16;

/** Returns the connection limit. `files` is the process's descriptor limit, or null if it is unknown. */
export function connectionLimitFor(requested: number, files: number | null): number {
  if (files === null) return requested;
  return Math.min(requested, Math.floor(Math.max(files - FILES_RESERVED, files * CONNECTION_SHARE_MIN)));
}

/** Returns the limit on watching connections, which get the descriptors that other connections cannot use. */
export function watcherLimitFor(requested: number, files: number | null): number {
  const available = connectionLimitFor(Number.POSITIVE_INFINITY, files);
  return Math.min(
    requested,
    Math.floor(Math.max(available - OTHER_CONNECTIONS, available * WATCHER_SHARE_MIN)),
  );
}

/** Returns the descriptor limit, or null if there is no limit or /proc is not mounted. */
export function readOpenFilesLimit(): number | null {
  return tryOr(null, () => parseOpenFilesLimit(readUtf8("/proc/self/limits")));
}

/** Extracts the soft limit on open files from the text of `/proc/self/limits`. */
export function parseOpenFilesLimit(text: string): number | null {
  const digits = /^Max open files +([0-9]+) /m.exec(text)?.[1];
  return digits === undefined ? null : Number(digits);
}
