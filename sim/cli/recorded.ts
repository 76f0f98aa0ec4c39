/**
 * Implements `replay` and `keep` for a recording from a real server: parses the file, feeds its events to the current
 * kernel, and prints the result.
 */
import { closeSync, openSync, readFileSync, readSync, writeFileSync } from "node:fs";
import { basename } from "node:path";
import { crc32, inflateRawSync } from "node:zlib";
import { FORMAT } from "../../kernel/recording.ts";
import type { Looked } from "../recorded/look.ts";
import type { Parts } from "../recorded/replay.ts";
import { EXIT, say, Usage } from "./command.ts";
import { readMutant } from "./mutant.ts";
import { pack } from "./pack.ts";
import { writePage } from "./page.ts";

const FIRST = "ciruela recording ";
const LINE_BYTES_MAX = 4_096;
const PART_BYTES_MAX = 1024 * 1024 * 1024;
const PART_HEAD_BYTES = 8;
const STORY_LINES_MAX = 40;
const PACKAGE = new URL("../../package.json", import.meta.url);
const LOOK = new URL("../recorded/look.ts", import.meta.url);

export type Recorded = {
  /** The JSON header of the recording, which describes the server's version and why the recording was written. */
  readonly header: Readonly<Record<string, unknown>>;
  readonly parts: readonly Uint8Array[];
  /** True if the file is truncated, for example because the server exited while writing it. */
  readonly isTruncated: boolean;
};

/** Returns true if the file starts with the magic string of a recording. */
export function isRecording(file: string): boolean {
  const begin = Buffer.alloc(FIRST.length);
  try {
    const fd = openSync(file, "r");
    try {
      readSync(fd, begin, 0, begin.length, 0);
    } finally {
      closeSync(fd);
    }
  } catch {
    return false; // The caller then reads the file as a script, and reports the error.
  }
  return begin.toString("latin1") === FIRST;
}

/** Parses a recording. Throws `Usage` if it has an unsupported format or is corrupted. */
export function parseRecording(bytes: Buffer): Recorded {
  const format = lineAt(bytes, 0);
  const number = Number(format.slice(FIRST.length));
  if (!format.startsWith(FIRST) || !Number.isSafeInteger(number))
    throw new Usage("this file is not a recording");
  if (number !== FORMAT)
    throw new Usage(
      `the recording has format ${number}, but this version reads format ${FORMAT}: use the version that wrote it`,
    );
  const second = lineAt(bytes, format.length + 1);
  let about: Recorded["header"];
  try {
    about = JSON.parse(second) as Recorded["header"];
  } catch {
    throw damagedAt(format.length + 1);
  }
  const parts: Uint8Array[] = [];
  let at = format.length + second.length + 2;
  for (;;) {
    if (at + PART_HEAD_BYTES > bytes.length) return { header: about, parts, isTruncated: true };
    const length = bytes.readUInt32LE(at);
    if (length === 0) return { header: about, parts, isTruncated: false };
    const begin = at + PART_HEAD_BYTES;
    if (begin + length > bytes.length) return { header: about, parts, isTruncated: true };
    const part = bytes.subarray(begin, begin + length);
    if (crc32(part) !== bytes.readUInt32LE(at + 4)) throw damagedAt(at);
    parts.push(part);
    at = begin + length;
  }
}

function lineAt(bytes: Buffer, at: number): string {
  const end = bytes.indexOf("\n", at);
  if (end < 0 || end - at > LINE_BYTES_MAX) throw damagedAt(at);
  return bytes.toString("utf8", at, end);
}

function damagedAt(at: number): Usage {
  return new Usage(`the recording is damaged at byte ${at}: get a new copy`);
}

function ownVersion(): string {
  const { version } = JSON.parse(readFileSync(PACKAGE, "utf8")) as { readonly version: string };
  return version;
}

/**
 * Saves a recording as a regression test, which `npm test` then replays. Returns true if the current code still fails
 * on it.
 *
 * @throws Usage if the server did not crash inside its kernel, because a replay could not detect such a failure
 */
export async function keepRecorded(file: string, kept: string, mutant: string | null): Promise<boolean> {
  const bytes = readFileSync(file);
  const recorded = parseRecording(bytes);
  if (typeof recorded.header["incomplete"] === "string")
    throw new Usage(`the recording cannot be replayed: ${recorded.header["incomplete"]}`);
  const { replayed } = await lookAt(recorded, mutant, false);
  if (!replayed.endedInStep)
    throw new Usage("the server did not crash in its kernel, so there is nothing to keep");
  writeFileSync(kept, bytes, { flag: "wx" });
  return replayed.failed !== null;
}

type Asked = { readonly file: string; readonly mutant: string | null; readonly html: string | null };

export async function replayRecorded({ file, mutant, html }: Asked): Promise<number> {
  const recorded = parseRecording(readFileSync(file));
  const { header: about, isTruncated: isCut } = recorded;
  say(`${file}: recorded by a server of version ${String(about["version"])} at ${String(about["written"])}`);
  const own = ownVersion();
  if (about["version"] !== own)
    say(`This checkout is version ${own}, so a difference in behaviour may be intended.`);
  if (isCut) say("The file is truncated: its last events are missing.");
  if (typeof about["incomplete"] === "string")
    throw new Usage(`the recording cannot be replayed: ${about["incomplete"]}`);
  const looked = await lookAt(recorded, mutant, html !== null);
  for (const line of linesOf(looked)) say(line);
  if (html !== null && looked.recording !== null)
    await writePage(html, { name: basename(file), recording: looked.recording, digest: "", mutant });
  const { failed, divergentSteps: different } = looked.replayed;
  if (failed !== null) return EXIT.violation;
  return different.length > 0 ? EXIT.nondeterminism : EXIT.ok;
}

/** Replays the recording on the current kernel, with the given mutant applied if there is one. */
async function lookAt({ parts }: Recorded, mutant: string | null, shown: boolean): Promise<Looked> {
  const { program, remove } = await pack(LOOK, mutant === null ? null : readMutant(mutant));
  const unpacked: Parts = function* () {
    for (const part of parts) yield inflateRawSync(part, { maxOutputLength: PART_BYTES_MAX });
  };
  try {
    const { look } = (await import(program.href)) as typeof import("../recorded/look.ts");
    return look(unpacked, shown);
  } catch (error) {
    if (error instanceof Error && error.name === "Damaged")
      throw new Usage(`the recording is damaged: ${error.message}`);
    throw error;
  } finally {
    remove();
  }
}

export function linesOf({ replayed, causalTrace: story, firstDivergence: different }: Looked): readonly string[] {
  const { steps, first, last, ended, endedInStep, failed, divergentSteps: all } = replayed;
  if (first === null || last === null) return ["The recording has no events."];
  const out = [`${steps} events in ${((last.mono - first.mono) / 1000).toFixed(1)} s`];
  if (different !== null)
    out.push(
      `The current code diverges at event ${all[0]} (${all.length} events differ). Its effects there are:`,
      different,
    );
  if (failed !== null) {
    const more = story.length - STORY_LINES_MAX;
    if (more > 0) out.push(`(${more} earlier lines omitted)`);
    out.push(...story.slice(-STORY_LINES_MAX));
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
