/**
 * Implements `replay` and `keep` for a recording from a real server: parses the file, feeds its events to the current
 * kernel, and prints the result.
 */
import { closeSync, openSync, readFileSync, readSync, writeFileSync } from "node:fs";
import { basename } from "node:path";
import { crc32, inflateRawSync } from "node:zlib";
import { RECORDING_FORMAT_VERSION } from "../../../kernel/server/recording/recording.ts";
import type { RecordingAnalysis } from "../../runner/replay/analyse-recording.ts";
import type { RecordingChunks } from "../../runner/replay/replay.ts";
import { EXIT, printLine, SimUsageError } from "../command-spec.ts";
import { readMutant } from "../mutation/mutant-file.ts";
import { createBundle } from "../workers/bundle.ts";
import { writeHtmlReport } from "../output/html-report.ts";

const MAGIC = "ciruela recording ";
const LINE_BYTES_MAX = 4_096;
const PART_BYTES_MAX = 1024 * 1024 * 1024;
const PART_HEADER_BYTES = 8;
const TRACE_LINES_MAX = 40;
const PACKAGE_JSON = new URL("../../../package.json", import.meta.url);
const REPLAY_ENTRY = new URL("../../runner/replay/analyse-recording.ts", import.meta.url);

export type RecordingFile = {
  /** The JSON header of the recording, which describes the server's version and why the recording was written. */
  readonly header: Readonly<Record<string, unknown>>;
  readonly parts: readonly Uint8Array[];
  /** True if the file is truncated, for example because the server exited while writing it. */
  readonly isTruncated: boolean;
};

/** Returns true if the file starts with the magic string of a recording. */
export function isRecording(file: string): boolean {
  const prefix = Buffer.alloc(MAGIC.length);
  try {
    const fd = openSync(file, "r");
    try {
      readSync(fd, prefix, 0, prefix.length, 0);
    } finally {
      closeSync(fd);
    }
  } catch {
    return false; // The caller then reads the file as a script, and reports the error.
  }
  return prefix.toString("latin1") === MAGIC;
}

/** For each earlier recording format, the last release that replays it. */
const RELEASE_BY_FORMAT: ReadonlyMap<number, string> = new Map([
  [4, "Ciruela 1.0.0-alpha.1 at commit 4c84d8d2"],
]);

/** Parses a recording. Throws `SimUsageError` if it has an unsupported format or is corrupted. */
export function parseRecording(bytes: Buffer): RecordingFile {
  const format = lineAt(bytes, 0);
  const number = Number(format.slice(MAGIC.length));
  if (!format.startsWith(MAGIC) || !Number.isSafeInteger(number))
    throw new SimUsageError("this file is not a recording");
  if (number !== RECORDING_FORMAT_VERSION)
    throw new SimUsageError(
      `the recording has format ${number}, but this version reads format ${RECORDING_FORMAT_VERSION}: replay it with ${RELEASE_BY_FORMAT.get(number) ?? "the version that wrote it"}`,
    );
  const headerLine = lineAt(bytes, format.length + 1);
  let header: RecordingFile["header"];
  try {
    header = JSON.parse(headerLine) as RecordingFile["header"];
  } catch {
    throw corruptionError(format.length + 1);
  }
  const parts: Uint8Array[] = [];
  let at = format.length + headerLine.length + 2;
  for (;;) {
    if (at + PART_HEADER_BYTES > bytes.length) return { header, parts, isTruncated: true };
    const length = bytes.readUInt32LE(at);
    if (length === 0) return { header, parts, isTruncated: false };
    const start = at + PART_HEADER_BYTES;
    if (start + length > bytes.length) return { header, parts, isTruncated: true };
    const part = bytes.subarray(start, start + length);
    if (crc32(part) !== bytes.readUInt32LE(at + 4)) throw corruptionError(at);
    parts.push(part);
    at = start + length;
  }
}

function lineAt(bytes: Buffer, at: number): string {
  const end = bytes.indexOf("\n", at);
  if (end < 0 || end - at > LINE_BYTES_MAX) throw corruptionError(at);
  return bytes.toString("utf8", at, end);
}

function corruptionError(at: number): SimUsageError {
  return new SimUsageError(`the recording is damaged at byte ${at}: get a new copy`);
}

/**
 * Saves a recording as a regression test, which `npm test` then replays. Returns true if the current code still fails
 * on it.
 *
 * @throws Usage if the server did not crash inside its kernel, because a replay could not detect such a failure
 */
export async function saveRegressionRecording(
  file: string,
  destination: string,
  mutant: string | null,
): Promise<boolean> {
  const bytes = readFileSync(file);
  const recorded = parseRecording(bytes);
  const { replayed } = await replayInBundle(recorded, mutant, false);
  if (!replayed.endedInStep)
    throw new SimUsageError("the server did not crash in its kernel, so there is nothing to keep");
  writeFileSync(destination, bytes, { flag: "wx" });
  return replayed.failed !== null;
}

type ReplayOptions = { readonly file: string; readonly mutant: string | null; readonly html: string | null };

export async function replayRecordingFile({ file, mutant, html }: ReplayOptions): Promise<number> {
  const recorded = parseRecording(readFileSync(file));
  const { header, isTruncated } = recorded;
  printLine(
    `${file}: recorded by a server of version ${String(header["version"])} at ${String(header["written"])}`,
  );
  const { version: currentVersion } = JSON.parse(readFileSync(PACKAGE_JSON, "utf8")) as { version: string };
  if (header["version"] !== currentVersion)
    printLine(`This checkout is version ${currentVersion}, so a difference in behaviour may be intended.`);
  if (isTruncated) printLine("The file is truncated: its last events are missing.");
  const replayResult = await replayInBundle(recorded, mutant, html !== null);
  for (const line of formatReplayResult(replayResult)) printLine(line);
  const { recording } = replayResult;
  if (html !== null && recording !== null)
    await writeHtmlReport(html, { name: basename(file), recording, digest: "", mutant });
  const { failed, divergentSteps } = replayResult.replayed;
  if (failed !== null) return EXIT.violation;
  return divergentSteps.length > 0 ? EXIT.nondeterminism : EXIT.ok;
}

/** Replays the recording on the current kernel, with the given mutant applied if there is one. */
async function replayInBundle(
  { header, parts }: RecordingFile,
  mutant: string | null,
  buildReport: boolean,
): Promise<RecordingAnalysis> {
  if (typeof header["incomplete"] === "string")
    throw new SimUsageError(`the recording cannot be replayed: ${header["incomplete"]}`);
  const { program, remove } = await createBundle(REPLAY_ENTRY, mutant === null ? null : readMutant(mutant));
  const inflatedParts: RecordingChunks = function* () {
    for (const part of parts) yield inflateRawSync(part, { maxOutputLength: PART_BYTES_MAX });
  };
  try {
    const { analyseRecording } = (await import(
      program.href
    )) as typeof import("../../runner/replay/analyse-recording.ts");
    return analyseRecording(inflatedParts, buildReport);
  } catch (error) {
    if (error instanceof Error && error.name === "Damaged")
      throw new SimUsageError(`the recording is damaged: ${error.message}`);
    throw error;
  } finally {
    remove();
  }
}

export function formatReplayResult({
  replayed,
  causalTrace,
  firstDivergence,
}: RecordingAnalysis): readonly string[] {
  const { steps, first, last, ended, endedInStep, failed, divergentSteps: all } = replayed;
  if (first === null || last === null) return ["The recording has no events."];
  const out = [`${steps} events in ${((last.mono - first.mono) / 1000).toFixed(1)} s`];
  if (firstDivergence !== null)
    out.push(
      `The current code diverges at event ${all[0]} (${all.length} events differ). Its effects there are:`,
      firstDivergence,
    );
  if (failed !== null) {
    const omitted = causalTrace.length - TRACE_LINES_MAX;
    if (omitted > 0) out.push(`(${omitted} earlier lines omitted)`);
    out.push(...causalTrace.slice(-TRACE_LINES_MAX));
  }
  if (ended === null)
    out.push(
      failed === null ? "The server did not crash." : "The server did not crash, but the current code fails.",
    );
  else if (!endedInStep) out.push(`The server crashed outside its kernel: ${ended.error} (${ended.at})`);
  else if (failed === null)
    out.push(`The server crashed with: ${ended.error}`, "The current code does not fail.");
  else if (failed.error === ended.error) out.push(`The server crashed with the same error: ${ended.error}`);
  else out.push(`The server crashed with a different error: ${ended.error}`);
  return out;
}
