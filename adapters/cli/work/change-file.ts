/**
 * `edit` and `put-file`: read and verify the index of a directory, edit or replace one file, and upload the result on
 * condition that the directory was not changed meanwhile. The other files are not downloaded: the servers have them.
 *
 *   read -> edited | copied -> unchanged | uploaded | superseded (-> read, with --redo)
 */
import { chmodSync, existsSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import type { ImageId } from "../../../kernel/ids.ts";
import type { Report } from "../../../kernel/report.ts";
import { isContested, type Outcome, outcomeOf, type Settled } from "../../../kernel/client/settle.ts";
import type { RootName } from "../../../kernel/storage/call.ts";
import { textOfByteString } from "../../../kernel/text.ts";
import type { UploadJob } from "../../../kernel/client/uploader.ts";
import { errnoOf } from "../../config/text-file.ts";
import { isPipe } from "../../keys/piped.ts";
import type { SigningKey } from "../../keys/private.ts";
import type { FileCommand } from "../words/command-line.ts";
import { agreesTo, refusalOf } from "./build-on.ts";
import { isClosed } from "./closed.ts";
import { copyContent } from "./copy-content.ts";
import { PORT } from "../words/describe.ts";
import { hostWords } from "../words/entry-points.ts";
import { agrees, differenceOf, edit, isTerminal } from "./editor.ts";
import { arrivingSentence, awaitedSentence, newestOf } from "../output/origin.ts";
import { supersededSentence } from "../output/sentences.ts";
import { atServers, type ForChange, readForChange, readingSentence } from "./read.ts";
import { signerAt } from "./signer.ts";
import { isOfWriting, leaveAfter, makeTemporary, temporarySentence } from "./temporary.ts";
import { quoted, shellWord } from "../output/text.ts";
import { scopeOf, type Trust, trustOf } from "./trust.ts";
import { type Ended, upload } from "./upload.ts";
import type { View } from "../output/view.ts";
import { whoWins } from "./who-wins.ts";

const READ_MS = 30_000;
const SOON_MS = 3_000; // an editor with a window of its own may return before that is closed
const SETTLE_MS = 30_000; // after a refusal, for servers to agree

/** The result: nothing to do, why nothing was uploaded, or how the upload ended. */
export type Changed =
  /** `soon`: the editor ended too soon for the user to have typed much. */
  | { readonly kind: "unchanged"; readonly soon: boolean }
  | {
      readonly kind: "failed";
      readonly code: "remote" | "source" | "keys" | "not_signed";
      readonly message: string;
    }
  | { readonly kind: "uploaded"; readonly ended: Ended };

type Scanned = Extract<Report, { type: "scanned" }>;
type Base = Extract<ForChange, { ok: true }>;
type Work = {
  readonly command: FileCommand;
  readonly keys: readonly SigningKey[];
  readonly progressMs: number;
  readonly view: View;
  /** Of the file, in its directory. */
  readonly name: string;
  readonly folder: string;
  /** The copy for the editor, under its own name. Other files that the editor writes beside it are not uploaded. */
  readonly file: string;
  /** The copy that is uploaded, alone in a directory tree. */
  readonly staged: string;
  /** Whether the user can be asked at a terminal. */
  readonly asks: boolean;
  /** The contents that the servers have: at first those that the editor was given. */
  fetched: Uint8Array | null;
  editing: boolean;
};

export async function changeFile(
  command: FileCommand,
  progressMs: number,
  keys: readonly SigningKey[],
  view: View,
): Promise<Changed> {
  if (command.kind === "put_file") {
    const wrong = wrongLocal(command.local);
    if (wrong !== null) return { kind: "failed", code: "source", message: wrong };
  }
  const name = textOfByteString(command.file) ?? command.file;
  const made = makeTemporary("ciruela-file-");
  if (!made.ok) return { kind: "failed", code: "source", message: made.detail };
  const folder = made.value;
  const file = join(folder, "edited", basename(name));
  const staged = join(folder, "tree", name);
  const asks = command.kind === "edit" && !command.yes && !command.json && isTerminal();
  const work: Work = {
    command,
    keys,
    progressMs,
    view,
    name,
    folder,
    file,
    staged,
    asks,
    fetched: null,
    editing: false,
  };
  let changed: Changed | null = null;
  const leave = (exited: boolean) => {
    const isKept = (changed === null || !isDone(changed)) && hasText(work);
    if (!isKept) rmSync(folder, { recursive: true, force: true });
    // After a signal the last line of JSON is printed already.
    else if (!exited || !command.json) view.note("text_kept", keptSentence(work));
  };
  return leaveAfter(async () => {
    try {
      for (const each of [file, staged]) mkdirSync(dirname(each), { recursive: true });
      changed = await perform(work);
      return changed;
    } catch (error) {
      const message = stagingSentence(name, error);
      if (message === null) throw error;
      return { kind: "failed", code: "source", message };
    }
  }, leave);
}

/** Why the temporary copy of the file cannot be written; null for a bug. */
function stagingSentence(name: string, error: unknown): string | null {
  if (isOfWriting(error)) return temporarySentence(error);
  if (errnoOf(error) !== "ENAMETOOLONG") return null;
  return `--file ${quoted(name)} is too long for the file system of this machine (ENAMETOOLONG): choose a shorter name`;
}

function isDone(changed: Changed): boolean {
  return changed.kind === "unchanged" || (changed.kind === "uploaded" && changed.ended.succeeded);
}

/** Whether the user's text is in the temporary file only. An editor that still runs may be about to write it. */
function hasText({ fetched, editing, file }: Work): boolean {
  if (editing) return true;
  if (fetched === null) return false;
  try {
    return Buffer.compare(readFileSync(file), fetched) !== 0;
  } catch {
    return existsSync(file);
  }
}

/** Where the user's text is, and the command that uploads it. */
function keptSentence({ command, file, name }: Work): string {
  const { port, identityFiles, identityVariables, path, confirm, clusters, trustedKeys } = command;
  const options = [
    ...identityFiles.filter((each) => !isPipe(each)).flatMap((each) => ["-i", each]), // a pipe is empty by then
    ...identityVariables.flatMap((each) => ["-k", each]),
    ...(trustedKeys === null || isPipe(trustedKeys) ? [] : ["--trusted-keys", trustedKeys]),
    ...(confirm === null ? [] : ["--confirm", String(confirm)]),
  ];
  const change = ["-d", path, "-s", file, "-f", name];
  const global = port === PORT ? [] : ["--port", String(port)];
  const words = ["ciruela", ...global, "put-file", ...options, ...change, ...hostWords(clusters)];
  const line = words.map(shellWord).join(" ");
  return `your text is kept in ${quoted(file)}; to upload it over the present file: ${line}`;
}

async function perform(work: Work): Promise<Changed> {
  const { command, view } = work;
  let before: Base | null = null;
  for (let left = command.redo; ; left--) {
    const trust = await trustOf(command, command.path, work.keys);
    if (!trust.ok) return { kind: "failed", code: trust.code, message: trust.detail };
    const reading = await readBase(work, trust.value);
    if (!reading.ok) {
      const message = readingSentence(`${command.path} ${quoted(work.name)}`, reading);
      return { kind: "failed", code: reading.code === "not_signed" ? reading.code : "remote", message };
    }
    const prepared =
      (await checkSigner(work, reading, trust.value)) ?? (await prepare(work, before, reading));
    if (prepared !== null) return prepared;
    const { ended, seen, finished, isRefused } = await replace(work, reading);
    const outcome = outcomeOf(ended.succeeded, seen, command.confirm !== null, left);
    if ("by" in outcome && (await isRedone(work, outcome))) {
      before = reading;
      continue;
    }
    const won = outcome.kind === "made";
    const { arriving } = reading.origin;
    if (outcome.kind === "failed" && arriving !== null && isRefused)
      view.trouble("arriving", arrivingSentence(command.path, arriving.image));
    if (outcome.kind === "failed" && isRefused && command.clusters.length > 1)
      view.note(
        "clusters",
        `note: the change was made to the version of ${command.clusters[0]?.name}: where another cluster has another one, run the command for that cluster alone`,
      );
    if (finished !== null) view.report(won ? { ...finished, ok: true, why: "received" } : finished);
    return { kind: "uploaded", ended: { ...ended, succeeded: won } };
  }
}

function readBase({ command, view }: Work, trust: Trust): Promise<ForChange> {
  const { clusters, port, features, path, file, deadlineMs } = command;
  const entryPoints = clusters[0]?.entryPoints ?? [];
  const wanted = { kind: "file", file, mustExist: command.kind === "edit" } as const;
  const from = { port, features, entryPoints, deadlineMs: Math.min(READ_MS, deadlineMs) };
  return readForChange(path, wanted, from, trust, {
    waitMs: deadlineMs,
    tell: (image) => view.note("arriving", awaitedSentence(path, image)),
  });
}

/** Null when the change may build on this version. */
async function checkSigner(
  { command, asks, view }: Work,
  { index, origin }: Base,
  trust: Trust,
): Promise<Changed | null> {
  const scope = scopeOf(command, command.path);
  const { image } = index;
  const base = { scope, image, trust, signer: await signerAt(scope, image, origin, trust) };
  if (asks && !trust.mustBeSigned) {
    const message = "you do not trust the signer of the present version: nothing was changed";
    return (await agreesTo(base, view)) ? null : { kind: "failed", code: "source", message };
  }
  const message = refusalOf(base, view);
  return message === null ? null : { kind: "failed", code: "not_signed", message };
}

/** Makes the file ready for the upload; null when it is. */
async function prepare(work: Work, before: Base | null, now: Base): Promise<Changed | null> {
  const { command, file, staged, asks, view, folder, name } = work;
  if (command.kind === "put_file") {
    const wrong = before === null ? await take(command.local, staged) : null; // a pipe gives it once
    if (wrong !== null) return { kind: "failed", code: "source", message: wrong };
  } else {
    const there = now.file?.bytes ?? new Uint8Array();
    const touched = before !== null && Buffer.compare(before.file?.bytes ?? new Uint8Array(), there) !== 0;
    if (touched && !asks)
      return {
        kind: "failed",
        code: "remote",
        message: `${name}: another upload has changed this file meanwhile`,
      };
    if (before === null) writeFileSync(file, there, { flag: "wx" });
    work.fetched = there;
    const startedAt = performance.now();
    if (before === null || touched) {
      work.editing = true;
      const wrong = await edit(file);
      work.editing = false;
      if (wrong !== null) return { kind: "failed", code: "source", message: wrong };
    }
    const edited = readFileSync(file);
    if (Buffer.compare(edited, there) === 0)
      return { kind: "unchanged", soon: performance.now() - startedAt < SOON_MS };
    if (asks) {
      for (const line of differenceOf(there, file, folder, name)) view.note("difference", line);
      if (!(await agrees(`Upload it to ${command.path}?`)))
        return { kind: "failed", code: "source", message: "you declined the upload: nothing was changed" };
    }
    writeFileSync(staged, edited);
  }
  const isProgram = now.file?.executable ?? (statSync(staged).mode & 0o100) !== 0;
  chmodSync(staged, isProgram ? 0o755 : 0o644);
  return null;
}

/** Copies the local file with its executable bit; returns why that failed, or null. */
async function take(local: string, staged: string): Promise<string | null> {
  try {
    await copyContent(local, staged);
    chmodSync(staged, (statSync(local).mode & 0o100) === 0 ? 0o644 : 0o755);
    return null;
  } catch (error) {
    if (stagingSentence(staged, error) !== null) throw error;
    return unreadableSentence(local, error);
  }
}

/** How the upload ended, and if a server refused it because of another change, which of the two the servers have. */
async function replace(
  { command, folder, keys, progressMs, view }: Work,
  { index, text, origin, entryPoints }: Base,
): Promise<{
  readonly ended: Ended;
  readonly seen: Settled;
  readonly finished: Extract<Report, { type: "finished" }> | null;
  /** Every server that answered refused it because of another version. */
  readonly isRefused: boolean;
}> {
  const job: UploadJob = {
    source: join(folder, "tree") as RootName,
    path: command.path,
    mode: "replace",
    oldImage: index.image,
    base: index,
    baseText: text,
    newest: newestOf(origin),
  };
  const single = command.clusters.length === 1;
  let ours: ImageId | null = null;
  let finished: Extract<Report, { type: "finished" }> | null = null;
  const refusals: string[] = [];
  let isTooEarly = false; // it loses to the present version, and to no other change
  const ended = await upload([job], atServers(command, entryPoints), progressMs, keys, (report) => {
    if (report.type === "scanned") ours = report.image;
    if (report.type === "slow_clock" && report.isDoubted === true) isTooEarly = true;
    if (report.type === "rejected" || report.type === "aborted") refusals.push(report.reason);
    // With several clusters each one reports its own end.
    if (report.type === "finished" && single) finished = report;
    else view.report(report.type === "scanned" ? ofFile(report, command) : report);
  });
  const isRefused = isContested(refusals);
  if (!single || ended.succeeded || !isRefused || isTooEarly)
    return { ended, seen: { kind: "open" }, finished, isRefused };
  const stop = AbortSignal.timeout(Math.min(SETTLE_MS, command.deadlineMs));
  return { ended, seen: await whoWins(command, index.image, () => ours, stop), finished, isRefused };
}

/** Names the user's file instead of the temporary folder, and takes its mode for the warning. */
function ofFile(report: Scanned, { kind, local }: FileCommand): Scanned {
  const stats = kind === "put_file" ? statSync(local, { throwIfNoEntry: false }) : undefined;
  if (stats === undefined || !isClosed(stats)) return report;
  return { ...report, source: local, closed: [local], closedCount: 1 };
}

/** Whether to apply the change to the image that was uploaded first; at a terminal the user decides. */
async function isRedone(
  { command, view, asks }: Work,
  { kind, by: winner }: Extract<Outcome, { readonly by: ImageId }>,
): Promise<boolean> {
  const message = supersededSentence(command.path, winner);
  if (kind === "redo") {
    view.note("redo", `${message}: applying the change to it`);
    return true;
  }
  if (!asks) {
    view.trouble("superseded", `${message}: run the command again, or use --redo`, { winner });
    return false;
  }
  return agrees(`${message}. Apply your change to it?`);
}

/** Why the local file cannot be used, or null. `/dev/stdin` and `<(command)` can. */
function wrongLocal(file: string): string | null {
  try {
    return statSync(file).isDirectory() ? `--source ${quoted(file)} is a directory: name a file` : null;
  } catch (error) {
    return unreadableSentence(file, error);
  }
}

function unreadableSentence(file: string, error: unknown): string {
  return `--source ${quoted(file)} cannot be read (${errnoOf(error)}): name a readable file`;
}
