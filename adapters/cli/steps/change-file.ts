/**
 * The workflow shared by `ciruela edit` and `ciruela put-file`.
 *
 * It downloads and verifies the index, changes one file, and uploads the result on condition that the directory has not
 * changed meanwhile. The other files are not downloaded, because the servers already have them.
 *
 *   read -> edited | copied -> unchanged | uploaded | superseded (-> read, with --redo)
 */
import { chmodSync, mkdirSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import type { ImageId, VPath } from "../../../kernel/ids.ts";
import { refused } from "../../../kernel/result.ts";
import type { Report } from "../../../kernel/report.ts";
import { heard, isContested, type Outcome, outcomeOf, type Settled } from "../../../kernel/client/settle.ts";
import type { RootName } from "../../../kernel/storage/call.ts";
import { type ByteString, textOfByteString } from "../../../kernel/text.ts";
import type { UploadJob } from "../../../kernel/client/uploader.ts";
import type { SigningKey } from "../../keys/private.ts";
import { errnoOf, removeQuietly } from "../../os-error.ts";
import { EXIT, EXIT_OF } from "../exit.ts";
import { allOf, fileOf } from "../words/arguments.ts";
import { agreesTo, refusalOf } from "./build-on.ts";
import { clustersOf } from "../words/entry-points.ts";
import type { ClusterOptions } from "../words/options.ts";
import { parseDestination } from "../words/upload-argument.ts";
import { agrees } from "./editor.ts";
import { jsonObject } from "../output/objects.ts";
import { arrivingSentence, newestOf } from "../output/origin.ts";
import { followedSentence, supersededSentence } from "../output/sentences.ts";
import { atServers, type ForChange, otherImageSentence, readForChange, readingSentence } from "./read.ts";
import { signerAt } from "./signer.ts";
import { isOfWriting, leaveAfter, makeTemporary, temporarySentence } from "./temporary.ts";
import { quoted } from "../output/text.ts";
import { scopeOf, type Trust, trustOf } from "./trust.ts";
import { type Ended, exitOf, upload } from "./upload.ts";
import { displayId, type Voice } from "../output/voice.ts";
import { asReceived } from "./replace-version.ts";
import { watchRace, withOurs } from "./who-wins.ts";

const READ_MS = 30_000;

export type FileCommand = ClusterOptions & {
  readonly path: VPath;
  readonly file: ByteString;
  readonly redo: number;
  readonly oldImage?: string | null;
};

/** The outcome of changing a file: it was left unchanged, the command failed before uploading, or an upload ran. */
export type Changed =
  | { readonly kind: "unchanged"; readonly message: string }
  | {
      readonly kind: "failed";
      readonly code: "remote" | "source" | "keys" | "not_signed";
      readonly message: string;
    }
  | { readonly kind: "uploaded"; readonly ended: Ended };

export type Base = Extract<ForChange, { ok: true }>;
export type Place = {
  /** The path of the file within the deployed directory. */
  readonly name: string;
  /** The temporary working directory. */
  readonly directory: string;
  /** The path of the copy to upload, which is the only file in its directory tree. */
  readonly staged: string;
};

/** The command-specific part of the workflow, which produces the new contents of the file. */
export type Way = {
  readonly mustExist: boolean;
  /** True if the user can be prompted on a terminal. */
  readonly canPrompt: boolean;
  /**
   * Writes the staged copy, and resolves to null if it is ready to upload. `before` is the base version of the
   * previous, superseded attempt.
   */
  readonly prepare: (place: Place, before: Base | null, now: Base) => Promise<Changed | null>;
  /** Called after a failure. If it returns a message about unsaved edits, the temporary directory is kept. */
  readonly describeUnsavedEdits?: (place: Place) => string | null;
  /** Rewrites a report before it is shown to the user. */
  readonly rewriteReport?: (report: Report) => Report;
};

type Work = Place &
  Way & { readonly command: FileCommand; readonly keys: readonly SigningKey[]; readonly reporter: Voice };

export function parseFileCommand(
  { dir, file, multiple }: { readonly dir: string; readonly file: string; readonly multiple: boolean },
  hosts: readonly string[],
) {
  const path = parseDestination(dir);
  return allOf({
    path: path.ok ? path : refused("destination", `--dir: ${path.detail}; for example: --dir ${path.code}`),
    file: fileOf(file, "is not the path of a file in the directory"),
    clusters: clustersOf(hosts, multiple),
  });
}

/** Changes one file of a deployed image, and returns the exit status. */
export async function changeFile(
  command: FileCommand,
  voice: Voice,
  keys: readonly SigningKey[],
  way: Way,
): Promise<number> {
  const name = textOfByteString(command.file) ?? command.file;
  const made = makeTemporary("ciruela-file-");
  if (!made.ok) return voice.fail("source", made.detail, EXIT_OF.source);
  const folder = made.value;
  const work: Work = { ...way, command, keys, reporter: voice, name, directory: folder, staged: join(folder, "tree", name) };
  let isDone = false;
  const attempt = async (): Promise<Changed> => {
    try {
      mkdirSync(dirname(work.staged), { recursive: true });
      const changed = await perform(work);
      isDone = changed.kind === "unchanged" || (changed.kind === "uploaded" && changed.ended.succeeded);
      return changed;
    } catch (error) {
      const message = stagingSentence(name, error);
      if (message === null) throw error;
      return { kind: "failed", code: "source", message };
    }
  };
  const changed = await leaveAfter(attempt, (exited) => {
    const message = isDone ? null : (way.describeUnsavedEdits?.(work) ?? null);
    if (message === null) removeQuietly(folder);
    // After a signal, the final JSON object has already been printed, and nothing may follow it.
    else if (!exited || !command.json)
      voice.note(message, jsonObject("error", { reason: "text_kept", message }));
  });
  if (changed.kind === "uploaded") return exitOf(changed.ended);
  if (changed.kind === "failed")
    return voice.fail(
      changed.code,
      changed.message,
      changed.code === "not_signed" ? EXIT.upload : EXIT_OF[changed.code],
    );
  voice.note(changed.message);
  return EXIT.ok;
}

/**
 * Describes an error in writing the temporary copy of the file. Returns null for an unexpected error, which is a bug.
 */
export function stagingSentence(name: string, error: unknown): string | null {
  if (isOfWriting(error)) return temporarySentence(error);
  if (errnoOf(error) !== "ENAMETOOLONG") return null;
  return `--file ${quoted(name)} is too long for the local file system (ENAMETOOLONG): choose a shorter name`;
}

async function perform(work: Work): Promise<Changed> {
  const { command, reporter: voice, mustExist, staged } = work;
  const wanted = { kind: "file", file: command.file, mustExist } as const;
  let before: Base | null = null;
  for (let left = command.redo; ; left--) {
    const trust = await trustOf(command, command.path, work.keys);
    if (!trust.ok) return { kind: "failed", code: trust.code, message: trust.detail };
    const reading = await readForChange(command, wanted, trust.value, voice, { readMs: READ_MS });
    if (!reading.ok) {
      const message = readingSentence(`${command.path} ${quoted(work.name)}`, reading);
      return { kind: "failed", code: reading.code === "not_signed" ? reading.code : "remote", message };
    }
    const other = otherImageSentence(command, reading.index.image);
    if (other !== null) {
      voice.error("superseded", other, { winner: reading.index.image });
      return { kind: "uploaded", ended: { succeeded: false, sourceFailed: false } };
    }
    const prepared =
      (await checkSigner(work, reading, trust.value)) ?? (await work.prepare(work, before, reading));
    if (prepared !== null) return prepared;
    const isProgram = reading.file?.executable ?? (statSync(staged).mode & 0o100) !== 0;
    chmodSync(staged, isProgram ? 0o755 : 0o644);
    const { ended, seen, finished, isRefused, hasHookFailed: isTroubled } = await replace(work, reading, trust.value);
    const outcome = outcomeOf(ended.succeeded, seen, command.confirm !== null || isTroubled, left);
    if ("by" in outcome && (await isRedone(work, outcome))) {
      before = reading;
      continue;
    }
    const won = outcome.kind === "made";
    const { arriving } = reading.origin;
    if (outcome.kind === "failed" && arriving !== null && isRefused)
      voice.error("arriving", arrivingSentence(command.path, arriving.image));
    if (outcome.kind === "failed" && isRefused && command.clusters.length > 1)
      voice.note(
        `note: the change was based on the version at ${command.clusters[0]?.name}: if another cluster has a different version, run the command separately for that cluster`,
      );
    if (finished !== null) voice.report(won ? asReceived(finished) : finished);
    if (won && seen.kind === "superseded")
      voice.note(followedSentence(command.path, displayId(voice, seen.by)));
    return { kind: "uploaded", ended: { ...ended, succeeded: won } };
  }
}

/** Checks the signer of the base version, prompting if possible. Returns null if the change may proceed. */
async function checkSigner(
  { command, canPrompt: asks, reporter: voice }: Work,
  { index, origin }: Base,
  trust: Trust,
): Promise<Changed | null> {
  const scope = scopeOf(command, command.path);
  const { image } = index;
  const base = { scope, image, trust, signer: await signerAt(scope, image, origin, trust) };
  if (asks && !trust.mustBeSigned) {
    const message = "you do not trust the signer of the current version: nothing was changed";
    return (await agreesTo(base, voice)) ? null : { kind: "failed", code: "source", message };
  }
  const message = refusalOf(base, voice);
  return message === null ? null : { kind: "failed", code: "not_signed", message };
}

/**
 * Uploads the change as a conditional replace. If it conflicts with another change, also determines which one the
 * servers kept.
 */
async function replace(
  { command, directory: folder, keys, reporter: voice, rewriteReport: shown }: Work,
  { index, text, origin, entryPoints }: Base,
  trust: Trust,
): Promise<{
  readonly ended: Ended;
  readonly seen: Settled;
  readonly finished: Extract<Report, { type: "finished" }> | null;
  /** True if there were rejections and all of them were caused by a conflicting version. */
  readonly isRefused: boolean;
  readonly hasHookFailed: boolean;
}> {
  const job: UploadJob = {
    source: join(folder, "tree") as RootName,
    path: command.path,
    mode: "replace",
    oldImage: index.image,
    base: index,
    baseText: { text, runs: [{ before: 0, after: 0, count: index.entryCount }] },
    newest: newestOf(origin),
  };
  const single = command.clusters.length === 1;
  let finished: Extract<Report, { type: "finished" }> | null = null;
  const race = watchRace(command, index.image);
  if (!single) race.stop();
  const ended = await upload([job], atServers(command, entryPoints), voice.progressMs, keys, (report) => {
    heard(race.contest, report);
    // With several clusters, forward each cluster's final report immediately. With one, hold it until the winner is
    // known.
    if (report.type === "finished" && single) finished = report;
    else voice.report(shown?.(report) ?? report);
  });
  const found = await race.after(ended);
  race.stop();
  const seen = await withOurs(command, found, { before: index, base: index, directory: job.source, trust });
  return {
    ended,
    seen,
    finished,
    isRefused: isContested(race.contest.refusals),
    hasHookFailed: race.contest.hasHookFailed,
  };
}

/**
 * Returns true if the change should be reapplied to the winning image, either because of `--redo` or because the user
 * agrees.
 */
async function isRedone(
  { command, reporter: voice, canPrompt: asks }: Work,
  { kind, by: winner }: Extract<Outcome, { readonly by: ImageId }>,
): Promise<boolean> {
  const message = supersededSentence(command.path, displayId(voice, winner));
  if (kind === "redo") {
    voice.note(`${message}: reapplying your change on top of it`);
    return true;
  }
  if (!asks) {
    voice.error("superseded", `${message}: run the command again, or use --redo`, { winner });
    return false;
  }
  voice.terminal?.clearProgress();
  return agrees(`${message}. Apply your change to it?`);
}
