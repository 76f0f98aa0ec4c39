/**
 * Writes recordings to a directory in the database, and keeps only the newest few. Only the operator may read them,
 * because they contain file names and addresses.
 *
 * A server in a crash loop may hit the same bug on every restart. The first recording of a bug shows how it began, so
 * repetitions replace only each other and never that first one.
 */
import { mkdirSync, readdirSync, renameSync, rmSync, writevSync } from "node:fs";
import { join } from "node:path";
import { removeQuietly } from "../../disk/remove-directory.ts";
import {
  END_OF_RECORDING,
  encodeRecordingHeader,
  frameRecordingPart,
  type RecordingHeader,
} from "./file-format.ts";
import { readHead, withOpenFile } from "../../process/io/open-file.ts";

const RECORDINGS_MAX = 3;
const SUFFIX = ".recording";
const TEMPORARY_SUFFIX = ".new";
const RECORDING_NAME = /^\d{4}-\d\d-\d\dT[\d-]+Z\.recording(\.new)?$/;
const HEAD_BYTES_MAX = 4096;
const DIRECTORY_MODE = 0o700;

/**
 * Writes a recording synchronously, because the process may be about to exit. It does not call fsync, since the disk
 * may be the cause of the failure.
 *
 * @returns the path of the file
 * @throws the operating system's error, after removing any partial file
 */
export function writeRecording(
  directory: string,
  header: RecordingHeader,
  parts: readonly Uint8Array[],
): string {
  mkdirSync(directory, { recursive: true, mode: DIRECTORY_MODE });
  const file = join(directory, `${header.written.replace(/[:.]/g, "-")}${SUFFIX}`);
  const temporary = `${file}${TEMPORARY_SUFFIX}`;
  try {
    withOpenFile(temporary, "wx", (fd) => {
      const contents = [
        encodeRecordingHeader(header),
        ...parts.flatMap(frameRecordingPart),
        END_OF_RECORDING,
      ];
      for (const bytes of contents) writeAll(fd, bytes);
    });
    renameSync(temporary, file);
  } catch (error) {
    removeQuietly(temporary);
    throw error;
  }
  removeOld(directory);
  return file;
}

function writeAll(fd: number, bytes: Uint8Array): void {
  for (let at = 0; at < bytes.length;) at += writevSync(fd, [bytes.subarray(at)]);
}

/** Deletes old recordings. Other files in the directory are left alone, since they may be the operator's notes. */
function removeOld(directory: string): void {
  const recordings = readdirSync(directory)
    .filter((name) => RECORDING_NAME.test(name))
    .toSorted((a, b) => (a < b ? 1 : -1));
  const complete = recordings.filter((name) => !name.endsWith(TEMPORARY_SUFFIX));
  const failures = complete.map((name) => crashSignatureOf(join(directory, name)));
  const isFirst = (at: number): boolean => {
    const failure = failures[at] ?? null;
    return failure === null || failures.lastIndexOf(failure) === at;
  };
  const retained = complete.filter((_, at) => at === 0 || isFirst(at)).slice(0, RECORDINGS_MAX);
  for (const name of recordings) if (!retained.includes(name)) rmSync(join(directory, name), { force: true });
}

/**
 * Returns the server version and crash message of a recording, or null if it was made on request or by an older
 * release.
 */
function crashSignatureOf(file: string): string | null {
  try {
    const [, header = ""] = readHead(file, HEAD_BYTES_MAX).toString().split("\n", 2);
    const { version, failure } = JSON.parse(header) as RecordingHeader;
    return failure === undefined ? null : `${version} ${failure}`;
  } catch {
    return null;
  }
}
