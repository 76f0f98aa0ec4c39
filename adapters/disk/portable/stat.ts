/** Converts the results of Node's `stat` calls to those of the file-system port. */
import { type BigIntStats, constants, statfsSync } from "node:fs";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import type { FileKind, FileStat } from "../../../kernel/storage/io/syscall-types.ts";
import { IS_LINUX, IS_WINDOWS } from "../../process/platform.ts";
import { type TimestampTrust, timestampTrustOf } from "../linux/file-system-types.ts";
import type { StatView } from "../port/batch-calls.ts";
import { permissionsOf } from "./file-modes.ts";
import { fsPath } from "./local-paths.ts";

/** File IDs on NTFS exceed 2^53, and fingerprints need nanoseconds. */
export const BIGINT = { bigint: true } as const;

const KINDS: ReadonlyMap<number, FileKind> = new Map([
  [constants.S_IFREG, "file"],
  [constants.S_IFDIR, "directory"],
  [constants.S_IFLNK, "link"],
]);
const EFFECTIVE_UID = process.geteuid?.();
const SECTOR_BYTES = 512n;

export function kindOf({ mode }: BigIntStats): FileKind {
  return KINDS.get(Number(mode) & constants.S_IFMT) ?? "other";
}

/**
 * Returns a device number, which is never 0 because that marks an absent fingerprint. It is constant on Windows, where
 * `stat` and `fstat` can report different numbers for one file, and where a walk sees a mounted volume as a link.
 */
function deviceOf({ dev }: BigIntStats): number {
  return (IS_WINDOWS ? 0 : Number(dev) % 0xffff_ffff) || 1;
}

export function fileStatOf(stats: BigIntStats): FileStat {
  return {
    kind: kindOf(stats),
    size: Number(stats.size),
    mode: permissionsOf(stats),
    links: Number(stats.nlink),
    own: IS_WINDOWS || Number(stats.uid) === EFFECTIVE_UID,
    identity: `${deviceOf(stats)}:${stats.ino}`,
    modified: Math.floor(Number(stats.mtimeMs) / 1_000),
    modifiedMs: millisecondsOf(stats.mtimeNs),
    changedMs: millisecondsOf(stats.ctimeNs),
    changed: `${stats.mtimeNs}:${stats.ctimeNs}`,
    hasHoles: stats.blocks * SECTOR_BYTES < stats.size,
    ...(IS_WINDOWS ? { isModeEmulated: true } : {}),
  };
}

function millisecondsOf(ns: bigint): number {
  return Number(ns / 1_000_000n) + Number(ns % 1_000_000n) / 1e6;
}

/** Scratch space that splits the inode number, size, mtime and ctime into 32-bit words. */
const wide = new BigUint64Array(4);
const words = new Uint32Array(wide.buffer);

/** Returns accessors for the result of the most recent `stat` call, which `latest` supplies. */
export function createStatView(latest: () => BigIntStats): StatView {
  return {
    kind: () => kindOf(latest()),
    mode: () => permissionsOf(latest()),
    size: () => Number(latest().size),
    device: () => deviceOf(latest()),
    changedMs: () => millisecondsOf(latest().ctimeNs),
    modifiedMs: () => millisecondsOf(latest().mtimeNs),
    putStamp(into, at) {
      const stats = latest();
      wide[0] = stats.ino;
      wide[1] = stats.size;
      wide[2] = stats.mtimeNs;
      wide[3] = stats.ctimeNs;
      into[at] = deviceOf(stats);
      into.set(words, at + 1);
      into[at + 1 + words.length] = 0; // The times in nanoseconds need no further bits.
    },
  };
}

/**
 * Decides whether the timestamps in a directory can be trusted. Node.js cannot name a file system's type outside Linux,
 * so we trust only the system drive on Windows, and volumes of the same type as the root volume on macOS.
 */
export function timestampTrustAt(directory: ByteString): TimestampTrust {
  if (IS_WINDOWS)
    return directory.toUpperCase().startsWith(`${process.env["SystemDrive"] ?? "C:"}\\`) ? "all" : "none";
  const { type } = statfsSync(fsPath(directory));
  if (IS_LINUX) return timestampTrustOf(type);
  return type === statfsSync("/").type ? "all" : "none";
}
