/**
 * Writes recordings to a directory in the database, and keeps only the newest few. Only the operator may read them,
 * because they contain file names and addresses.
 *
 * A server in a crash loop may hit the same bug on every restart. The first recording of a bug shows how it began, so
 * repetitions replace only each other and never that first one.
 */
import {
  closeSync,
  mkdirSync,
  openSync,
  readdirSync,
  readSync,
  renameSync,
  rmSync,
  writevSync,
} from "node:fs";
import { join } from "node:path";
import { removeQuietly } from "../os-error.ts";
import { END, headOf, partOf, type About } from "./format.ts";

const KEPT = 3;
const SUFFIX = ".recording";
const YOUNG = ".new";
const OWN = /^\d{4}-\d\d-\d\dT[\d-]+Z\.recording(\.new)?$/;
const HEAD_BYTES_MAX = 4096;
const FOLDER_MODE = 0o700;
export const FILE_MODE = 0o600;

/**
 * Writes a recording synchronously, because the process may be about to exit. It does not call fsync, since the disk
 * may be the cause of the failure.
 *
 * @returns the path of the file
 * @throws the operating system's error, after removing any partial file
 */
export function writeRecording(folder: string, about: About, parts: readonly Uint8Array[]): string {
  mkdirSync(folder, { recursive: true, mode: FOLDER_MODE });
  const file = join(folder, `${about.written.replace(/[:.]/g, "-")}${SUFFIX}`);
  const young = `${file}${YOUNG}`;
  try {
    const fd = openSync(young, "wx", FILE_MODE);
    try {
      for (const bytes of [headOf(about), ...parts.flatMap(partOf), END]) writeAll(fd, bytes);
    } finally {
      closeSync(fd);
    }
    renameSync(young, file);
  } catch (error) {
    removeQuietly(young);
    throw error;
  }
  removeOld(folder);
  return file;
}

export function writeAll(fd: number, bytes: Uint8Array): void {
  for (let at = 0; at < bytes.length; ) at += writevSync(fd, [bytes.subarray(at)]);
}

/** Deletes old recordings. Other files in the directory are left alone, since they may be the operator's notes. */
function removeOld(folder: string): void {
  const own = readdirSync(folder)
    .filter((name) => OWN.test(name))
    .toSorted((a, b) => (a < b ? 1 : -1));
  const whole = own.filter((name) => !name.endsWith(YOUNG));
  const failures = whole.map((name) => failureOf(join(folder, name)));
  const isFirst = (at: number): boolean => {
    const failure = failures[at] ?? null;
    return failure === null || failures.lastIndexOf(failure) === at;
  };
  const kept = whole.filter((_, at) => at === 0 || isFirst(at)).slice(0, KEPT);
  for (const name of own) if (!kept.includes(name)) rmSync(join(folder, name), { force: true });
}

/**
 * Returns the server version and crash message of a recording, or null if it was made on request or by an older
 * release.
 */
function failureOf(file: string): string | null {
  const head = Buffer.alloc(HEAD_BYTES_MAX);
  try {
    const fd = openSync(file, "r");
    try {
      const length = readSync(fd, head, 0, head.length, 0);
      const [, about = ""] = head.toString("utf8", 0, length).split("\n", 2);
      const { version, failure } = JSON.parse(about) as About;
      return failure === undefined ? null : `${version} ${failure}`;
    } finally {
      closeSync(fd);
    }
  } catch {
    return null;
  }
}
