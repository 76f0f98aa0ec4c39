/**
 * `ciruela patch`: reads and verifies the index of a directory, makes the changes in it, and uploads the result as one
 * conditional replace. Of the files only those of `put` are on this machine.
 *
 *   read -> changed -> staged -> uploading <-> watching the servers -> made | superseded (-> read, with --redo)
 */
import { rmSync } from "node:fs";
import { buffer } from "node:stream/consumers";
import { unreachable } from "../../../kernel/assert.ts";
import { applyEdits, type Edited } from "../../../kernel/index/edit.ts";
import { differencesBetween } from "../../../kernel/index/difference.ts";
import { overlay } from "../../../kernel/index/overlay.ts";
import { BLOCK_BYTES } from "../../../kernel/index/packed.ts";
import { requestedOf } from "../../../kernel/index/requested.ts";
import type { ImageId } from "../../../kernel/ids.ts";
import type { Report } from "../../../kernel/report.ts";
import { type Refused, refused } from "../../../kernel/result.ts";
import type { Outcome } from "../../../kernel/client/settle.ts";
import type { RootName } from "../../../kernel/storage/call.ts";
import { byteString } from "../../../kernel/text.ts";
import { streamOf } from "../../byte-stream.ts";
import { errnoOf } from "../../config/text-file.ts";
import type { SigningKey } from "../../keys/private.ts";
import { SYSEXIT } from "../exit.ts";
import { refusalOfRead } from "../work/build-on.ts";
import { CHANGE_WORDS } from "../work/changes.ts";
import { indexOfDirectory, sealTree } from "../work/local-index.ts";
import { EXIT_OF_READING } from "./look.ts";
import { expand, type Expanded, stagePuts, stageRequested } from "../work/patch-files.ts";
import { noteAdvice, noteInSources, noteInTargets } from "../work/patch-notes.ts";
import { type Change, type PatchCommand, parseChanges } from "../words/patch-line.ts";
import { jsonObject } from "../output/objects.ts";
import { awaitedSentence, newestOf } from "../output/origin.ts";
import { CHANGE_REASONS, READING_REASONS, type Reason, sentenceOf } from "../output/reasons.ts";
import { atServers, type ForChange, readForChange, readingSentence } from "../work/read.ts";
import { replaceVersion } from "../work/replace-version.ts";
import { scopeOf, trustOf } from "../work/trust.ts";
import type { Teller } from "../output/teller.ts";
import { isOfWriting, leaveAfter, makeTemporary, temporarySentence } from "../work/temporary.ts";
import { printable, quoted, textOfPath } from "../output/text.ts";
import { supersededSentence } from "../output/sentences.ts";
import type { ErrorDetails, View } from "../output/view.ts";
import { areAllOld, copyFromVersion } from "../work/version-blocks.ts";

const READ_MS = 60_000;
const NAMES_MAX = 100; // as of a source that is uploaded

/** Where to report, and how often. */
type Telling = { readonly view: View; readonly progressMs: number; readonly tell: Teller };
type Base = Extract<ForChange, { ok: true }>;
/** Local files that the user is warned of. */
type Odd = Pick<Expanded, "skipped" | "closed">;

/** The exit status. */
export async function patch(
  command: PatchCommand,
  { view, progressMs, tell }: Telling,
  keys: readonly SigningKey[],
): Promise<number> {
  const fail = (code: Reason, message: string, status: number, more: ErrorDetails = {}): number => {
    view.trouble(code, message, more);
    return status;
  };
  const changes = await changesOf(command);
  if (typeof changes === "string") return fail("usage", changes, SYSEXIT.usage);
  const expanded = await expand(changes);
  if (!expanded.ok) return fail("source", expanded.detail, SYSEXIT.noInput);
  const trust = await trustOf(command, command.path, keys);
  if (!trust.ok) return fail("keys", trust.detail, SYSEXIT.config);
  const { path, port, features, clusters } = command;
  const entryPoints = clusters[0]?.entryPoints ?? [];
  for (let left = command.redo; ; left--) {
    const from = { port, features, entryPoints, deadlineMs: Math.min(READ_MS, command.deadlineMs) };
    const reading = await readForChange(path, { kind: "index" }, from, trust.value, {
      waitMs: command.dryRun ? 0 : command.deadlineMs,
      tell: (image) => view.note("arriving", awaitedSentence(path, image)),
    });
    if (!reading.ok) return fail(reading.code, readingSentence(path, reading), EXIT_OF_READING[reading.code]);
    if (reading.index.hashName !== "blake2b/256" || reading.index.blockBytes !== BLOCK_BYTES)
      return fail(
        "unsupported",
        `${path}: unsupported: ${sentenceOf(READING_REASONS.unsupported)}`,
        SYSEXIT.data,
      );
    const note = noteInTargets(changes, reading.index);
    if (note !== null)
      return fail("usage", `--changes ${quoted(command.changesFile ?? "")}: ${note}`, SYSEXIT.usage);
    const edited = applyEdits(reading.index, expanded.value.edits);
    if (!edited.ok) {
      const change = changes[expanded.value.changeOf[Number(edited.detail)] ?? 0];
      const advice = edited.code === "no_such_entry" ? noteAdvice(change) : "";
      const message = `${path}: ${printChange(change)}: ${edited.code}: ${sentenceOf(CHANGE_REASONS[edited.code])}${advice}`;
      return fail(edited.code, message, edited.code === "no_such_entry" ? SYSEXIT.noInput : SYSEXIT.data);
    }
    const refusal = await refusalOfRead(scopeOf(command, path), reading, trust.value, view);
    if (refusal !== null) return fail("not_signed", refusal, SYSEXIT.data);
    const made = makeTemporary("ciruela-patch-");
    if (!made.ok) return fail(made.code, made.detail, SYSEXIT.local);
    const folder = made.value;
    /** Null when the change has to be made again. */
    const attempt = async (): Promise<number | null> => {
      const staged = await stagePuts(edited.value, expanded.value, folder);
      if (!staged.ok) {
        const status = staged.code === "source" ? SYSEXIT.noInput : SYSEXIT.local;
        return fail(staged.code, staged.detail, status);
      }
      if (command.dryRun) return await dryRun(reading, edited.value, folder, tell, fail);
      const missing = await stageForOld(command, reading, edited.value, folder);
      if (missing !== null)
        return fail(
          missing.code,
          missing.detail,
          missing.code === "local_disk" ? SYSEXIT.local : SYSEXIT.unreachable,
        );
      const telling = { view, progressMs, tell };
      const ended = await replace(
        command,
        reading,
        edited.value,
        { ...expanded.value, folder, left },
        telling,
        keys,
      );
      if (typeof ended === "number") return ended;
      const message = supersededSentence(path, ended.by);
      if (ended.kind === "superseded")
        return fail("superseded", `${message}: run the command again, or use --redo`, SYSEXIT.again, {
          winner: ended.by,
        });
      view.note("redo", `${message}: applying the change to it`);
      return null;
    };
    const status = await leaveAfter(attempt, () => rmSync(folder, { recursive: true, force: true }));
    if (status !== null) return status;
  }
}

/** All changes in their order, or why they cannot be read. */
async function changesOf({ changes, changesFile }: PatchCommand): Promise<readonly Change[] | string> {
  if (changesFile === null) return changes;
  const name = `--changes ${quoted(changesFile)}`;
  try {
    const stream = changesFile === "-" ? process.stdin : streamOf(changesFile);
    const more = parseChanges(byteString(await buffer(stream)));
    if (!more.ok) return `${name}: ${more.detail}`;
    const note = noteInSources(more.value);
    return note === null ? [...changes, ...more.value] : `${name}: ${note}`;
  } catch (error) {
    return `${name} cannot be read (${errnoOf(error)}): name a readable file, or - for stdin`;
  }
}

async function dryRun(
  { index }: Base,
  { base }: Edited,
  folder: string,
  tell: Teller,
  fail: (code: Reason, message: string, status: number) => number,
): Promise<number> {
  const staged = await indexOfDirectory(folder);
  if (!staged.ok) return fail("source", staged.detail, SYSEXIT.local);
  const made = await sealTree(overlay(base, staged.value));
  for (const { kind, path } of differencesBetween(index, made))
    tell.data(
      `${CHANGE_WORDS[kind]}  ${printable(textOfPath(path))}`,
      jsonObject("difference", { kind, path: textOfPath(path) }),
    );
  const amount = `${staged.value.totalBytes} bytes are read from this machine`;
  tell.note(
    `the image would change from ${index.image} to ${made.image}; ${amount}`,
    jsonObject("dry_run of patch", {
      image: made.image,
      old_image: index.image,
      bytes: staged.value.totalBytes,
    }),
  );
  return SYSEXIT.ok;
}

/** Servers of 0.6.12 request a file that is renamed, copied or made executable from the client. Null: it has what they request. */
async function stageForOld(
  command: PatchCommand,
  { index, text, entryPoints }: Base,
  { base }: Edited,
  folder: string,
): Promise<Refused<"unreachable" | "local_disk"> | null> {
  const { path } = command;
  const files = requestedOf(base, index);
  const before = { path, index, text, entryPoints };
  if (files.length === 0 || !(await areAllOld(before, command))) return null;
  try {
    const isRead = await copyFromVersion(before, command, (copy) =>
      stageRequested(base, files, folder, copy),
    );
    if (isRead) return null;
    return refused("unreachable", `${path}: unreachable: ${sentenceOf(READING_REASONS.unreachable)}`);
  } catch (error) {
    if (isOfWriting(error)) return refused("local_disk", temporarySentence(error));
    throw error;
  }
}

/** The exit status, or the image that was uploaded first. */
async function replace(
  command: PatchCommand,
  { index, origin, entryPoints }: Base,
  { base }: Edited,
  { folder, left, ...odd }: { readonly folder: string; readonly left: number } & Odd,
  { view, progressMs }: Telling,
  keys: readonly SigningKey[],
): Promise<number | Extract<Outcome, { readonly by: ImageId }>> {
  const source = { source: folder as RootName, base, newest: newestOf(origin) };
  const ended = await replaceVersion(
    atServers(command, entryPoints),
    { ...source, oldImage: index.image },
    keys,
    {
      view,
      progressMs,
      left,
      arriving: origin.arriving?.image ?? null,
      shown: (report) => ofPatch(report, command.path, odd),
    },
  );
  return "by" in ended ? ended : ended.status;
}

/** Names the path instead of the temporary folder that is uploaded, with the local files that are not uploaded. */
function ofPatch(report: Report, source: string, { skipped, closed }: Odd): Report {
  if (report.type === "scan") return { ...report, source };
  const odd = { skipped, closed: closed.slice(0, NAMES_MAX), closedCount: closed.length };
  return report.type === "scanned" ? { ...report, source, ...odd } : report;
}

function printChange(change: Change | undefined): string {
  if (change === undefined) return "a change";
  switch (change.kind) {
    case "put":
      return `put ${quoted(textOfPath(change.local))} ${quoted(textOfPath(change.path))}`;
    case "rename":
    case "copy":
      return `${change.kind} ${quoted(textOfPath(change.from))} ${quoted(textOfPath(change.to))}`;
    case "remove":
      return `remove ${quoted(textOfPath(change.path))}`;
    case "set_exec":
      return `${change.executable ? "set" : "clear"}-exec ${quoted(textOfPath(change.path))}`;
    default:
      return unreachable(change);
  }
}
