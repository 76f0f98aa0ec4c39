/**
 * Copies the local files of `patch` and `put-file` to a temporary directory, and detects changes to them, so that the
 * copies form a consistent snapshot.
 *
 * The files may be anywhere and may be reached through symbolic links, so the kernel's scan of a single root does not
 * cover them. The rules are those of `kernel/storage/source/verify-source.ts`: stat each entry before reading it, and check
 * all entries again after the last copy.
 *
 * Excluded entries change the mtime of their directory, but so does a file that keeps moving between directories. Such a
 * directory therefore passes only with proof that all entries matched their copies at one moment (`findChangedEntry`).
 */
import * as fs from "node:fs";
import { pipeline } from "node:stream/promises";
import { setTimeout } from "node:timers/promises";
import { rescanDelayMs, SCANS_MAX, settleMs } from "../../../../kernel/storage/source/source-scan.ts";
import { settledAtMs } from "../../../../kernel/storage/source/stat-fingerprints.ts";
import { byteString, compareBytes } from "../../../../kernel/core/base/text.ts";
import { LOCAL_FILE_SYSTEM_TYPES } from "../../../disk/linux/file-system-types.ts";
import { closeQuietly, errnoOf } from "../../../process/io/os-error.ts";
import { quoted, textOfPath, truncatedList } from "../../../client/report/text-formatting.ts";
import type { Reporter } from "../../../client/report/reporter.ts";
import { formatSourceError } from "../../../client/report/notices/upload-messages.ts";
import { openReadStream } from "../../../process/io/open-read-stream.ts";

export type LocalEntry = {
  readonly file: Buffer;
  /** True if the user specified this path explicitly, in which case a symbolic link is followed. */
  readonly isNamed: boolean;
  readonly stats: fs.Stats;
  /**
   * True if the entry changed so recently that another write might not update its timestamps (see
   * `kernel/storage/source/stat-fingerprints.ts`).
   */
  readonly isRacy: boolean;
  /** For a directory, the names of its included entries in byte order. */
  readonly names: readonly Buffer[];
  /** Set for a directory in which exclusion patterns apply. */
  readonly isExcluded?: ((name: Buffer) => boolean) | null;
};

/** An entry, with its staged copy if it is a file or a link that the patch uses. */
export type CopiedEntry = { readonly entry: LocalEntry; readonly copy?: fs.PathLike | undefined };

export type LocalChange = {
  readonly file: Buffer;
  /** Set if the included entries always matched, but the timestamps of these entries kept changing. */
  readonly unsettled?: readonly Buffer[];
};

/** `error` is set if the entry could not be examined. */
type FailedCheck = LocalChange & { readonly error?: unknown };

const COMPARE_BYTES = 1024 * 1024;
const EXECUTABLE_BIT = 0o100;
const UNSETTLED_SHOWN_MAX = 3;
const CHECK_ROUNDS_MAX = 12;
/** The pause between two rounds of checks, in which the timestamps of a local file system settle. */
const CHECK_PAUSE_MS = 40;

export function observeLocalEntry(file: Buffer, isNamed: boolean): LocalEntry {
  const nowMs = Date.now();
  const stats = isNamed ? fs.statSync(file) : fs.lstatSync(file);
  const names = stats.isDirectory() ? namesIn(file) : [];
  return { file, isNamed, stats, isRacy: settledAtMs(stats.ctimeMs) > nowMs, names };
}

/**
 * Copies a file's contents. Pipes, devices and files in /proc and /sys occupy no disk blocks and may report a wrong
 * size, which `copyFileSync` relies on, so they are streamed instead.
 */
export async function copyContent(from: fs.PathLike, to: fs.PathLike): Promise<void> {
  const stats = fs.statSync(from);
  if (stats.isFile() && stats.blocks > 0) fs.copyFileSync(from, to, fs.constants.COPYFILE_FICLONE);
  else await pipeline(openReadStream(from), fs.createWriteStream(to));
}

/** Returns true if the error means that a previously seen entry was removed or changed its type. */
export function isMissingEntryError(error: unknown): boolean {
  return ["ENOENT", "ENOTDIR"].includes(errnoOf(error));
}

/**
 * Returns true if the entry has changed since it was observed. `copy` is the staged copy of a file or link, if there is
 * one.
 */
export function hasLocalEntryChanged(entry: LocalEntry, copy?: fs.PathLike): boolean {
  return observeAgain(entry, copy) === null;
}

/**
 * Returns the first entry that has changed since it was observed, or null.
 *
 * One round of checks is enough unless a directory has passed with a new mtime. The rounds then continue until at most one
 * entry is unsettled during two consecutive rounds. All others were constant while the first of those rounds examined that
 * entry, so the copies are the state of that moment.
 *
 * An entry is unsettled if its timestamps have changed since its previous check, or were then too recent to be trusted.
 */
export async function findChangedEntry(copied: readonly CopiedEntry[]): Promise<FailedCheck | null> {
  const latest = new Map<LocalEntry, LocalEntry>();
  let suspect: LocalEntry | null = null;
  for (let round = 1, previous: readonly LocalEntry[] = []; ; round++) {
    const unsettled: LocalEntry[] = [];
    for (const { entry, copy } of copied) {
      const before = latest.get(entry) ?? entry;
      try {
        const now = observeAgain(before, copy);
        if (now === null) return { file: entry.file };
        if (now.stats.mtimeMs !== before.stats.mtimeMs) suspect = entry;
        if (!isTouched(before, now) && !before.isRacy) continue;
        latest.set(entry, now);
        unsettled.push(entry);
      } catch (error) {
        return { file: entry.file, error };
      }
    }
    const recent = [...new Set([...previous, ...unsettled])].map(({ file }) => file);
    if (suspect === null || (round > 1 && recent.length <= 1)) return null;
    if (round === CHECK_ROUNDS_MAX) return { file: suspect.file, unsettled: recent };
    if (unsettled.length > 1) await setTimeout(CHECK_PAUSE_MS);
    previous = unsettled;
  }
}

function isTouched({ stats: before }: LocalEntry, { stats: now }: LocalEntry): boolean {
  return now.mtimeMs !== before.mtimeMs || now.ctimeMs !== before.ctimeMs;
}

/** Returns the entry with its current timestamps, or null if it has changed. */
function observeAgain(entry: LocalEntry, copy?: fs.PathLike): LocalEntry | null {
  try {
    const nowMs = Date.now();
    const stats = entry.isNamed ? fs.statSync(entry.file) : fs.lstatSync(entry.file);
    if (!isSameInode(entry.stats, stats)) return null;
    const isUnmodified = stats.mtimeMs === entry.stats.mtimeMs && stats.size === entry.stats.size;
    if (isUnmodified && stats.ctimeMs === entry.stats.ctimeMs && !entry.isRacy) return entry;
    const now = { ...entry, stats, isRacy: settledAtMs(stats.ctimeMs) > nowMs };
    if (!stats.isDirectory())
      return isUnmodified && (copy === undefined || matchesCopy(now, copy)) ? now : null;
    if (!hasSameNames(entry)) return null;
    // Some FUSE file systems report the current time as the mtime of every directory.
    if (!isUnmodified && !LOCAL_FILE_SYSTEM_TYPES.has(fs.statfsSync(entry.file).type)) return entry;
    return isUnmodified || entry.isExcluded != null ? now : null;
  } catch (error) {
    if (isMissingEntryError(error)) return null;
    throw error;
  }
}

function isSameInode(before: fs.Stats, now: fs.Stats): boolean {
  const modeBits = fs.constants.S_IFMT | EXECUTABLE_BIT;
  return (
    now.dev === before.dev && now.ino === before.ino && (now.mode & modeBits) === (before.mode & modeBits)
  );
}

function hasSameNames({ file, names, isExcluded }: LocalEntry): boolean {
  const listed = namesIn(file).filter((name) => isExcluded?.(name) !== true);
  return listed.length === names.length && names.every((name, at) => listed[at]?.equals(name));
}

function matchesCopy({ file, stats }: LocalEntry, copy: fs.PathLike): boolean {
  if (stats.isSymbolicLink()) return fs.readlinkSync(file, "buffer").equals(fs.readlinkSync(copy, "buffer"));
  // Files in /proc and /sys report a wrong size and may differ on every read, so their contents are not compared.
  const isGenerated = stats.blocks === 0 && fs.statSync(copy).size !== stats.size;
  return isGenerated || hasEqualContent(file, copy);
}

function namesIn(directory: Buffer): readonly Buffer[] {
  return fs.readdirSync(directory, { encoding: "buffer" }).toSorted(compareBytes);
}

function hasEqualContent(file: fs.PathLike, copy: fs.PathLike): boolean {
  const fds: number[] = [];
  try {
    for (const each of [file, copy]) fds.push(fs.openSync(each, "r"));
    for (;;) {
      const [original, copied] = fds.map(readChunk);
      if (original === undefined || copied === undefined || !original.equals(copied)) return false;
      if (original.length === 0) return true;
    }
  } finally {
    for (const fd of fds) closeQuietly(fd);
  }
}

const chunks: Buffer[] = [];

/**
 * Reads the next chunk of a file into the reusable buffer number `slot`. The next call with the same `slot` overwrites
 * the result.
 */
function readChunk(fd: number, slot: number): Buffer {
  const chunk = (chunks[slot] ??= Buffer.alloc(COMPARE_BYTES));
  let length = 0;
  for (let count = 1; count > 0 && length < chunk.length; length += count)
    count = fs.readSync(fd, chunk, length, chunk.length - length, null);
  return chunk.subarray(0, length);
}

/**
 * Waits between copying the local files and checking them for changes, so that their timestamps can be trusted. There
 * is no wait on the first attempt.
 */
export async function awaitSettling(attempt: number): Promise<void> {
  const delayMs = settleMs(attempt);
  if (delayMs > 0) await setTimeout(delayMs);
}

/**
 * Handles a file that changed during an attempt: warns, waits, and returns null so that the caller retries. After the
 * last attempt, returns an error message instead.
 */
export async function awaitRescan(
  change: LocalChange,
  attempt: number,
  reporter: Reporter,
): Promise<string | null> {
  const source = textOfPath(byteString(change.file));
  const delayMs = rescanDelayMs(attempt);
  if (delayMs === null)
    return formatSourceError({ source, code: "source_changed", detail: source }) + describeUnsettled(change);
  reporter.report({ type: "rescan", source, file: "/", attempt: attempt + 1, attempts: SCANS_MAX });
  await setTimeout(delayMs);
  return null;
}

function describeUnsettled({ unsettled }: LocalChange): string {
  if (unsettled === undefined) return "";
  const names = truncatedList(
    unsettled.map((file) => quoted(textOfPath(byteString(file)))),
    UNSETTLED_SHOWN_MAX,
  );
  return `; excluded or short-lived files keep changing ${names}: pause their writers, put each in a separate patch, or use \`ciruela sync\``;
}

/** Some shells, and Node.js, connect a pipeline with sockets. A device such as `/dev/null` is empty on purpose. */
export function isPipe(stats: LocalEntry["stats"]): boolean {
  return stats.isFIFO() || stats.isSocket();
}
