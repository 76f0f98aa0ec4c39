/**
 * `edit` and `put-file`: read and verify the index of a directory, edit or replace one file, and upload the result on
 * condition that the directory was not changed meanwhile. The other files are not downloaded: the servers have them.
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

/** The result: nothing to do, why nothing was uploaded, or how the upload ended. */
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
  /** Of the file, in its directory. */
  readonly name: string;
  /** Temporary. */
  readonly folder: string;
  /** The copy that is uploaded, alone in a directory tree. */
  readonly staged: string;
};

/** How the new file is made. */
export type Way = {
  readonly mustExist: boolean;
  /** Whether the user can be asked at a terminal. */
  readonly asks: boolean;
  /** Writes the staged copy; null when it is ready. `before`: the version of the last try, which another upload has overtaken. */
  readonly prepare: (place: Place, before: Base | null, now: Base) => Promise<Changed | null>;
  /** After a failure: tells of a text that only the folder has, which then stays. */
  readonly kept?: (place: Place) => string | null;
  /** A report as the user sees it. */
  readonly shown?: (report: Report) => Report;
};

type Work = Place &
  Way & { readonly command: FileCommand; readonly keys: readonly SigningKey[]; readonly voice: Voice };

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

/** The exit status. */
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
  const work: Work = { ...way, command, keys, voice, name, folder, staged: join(folder, "tree", name) };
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
    const message = isDone ? null : (way.kept?.(work) ?? null);
    if (message === null) removeQuietly(folder);
    // After a signal the last line of JSON is printed already.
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

/** Why the temporary copy of the file cannot be written; null for a bug. */
export function stagingSentence(name: string, error: unknown): string | null {
  if (isOfWriting(error)) return temporarySentence(error);
  if (errnoOf(error) !== "ENAMETOOLONG") return null;
  return `--file ${quoted(name)} is too long for the local file system (ENAMETOOLONG): choose a shorter name`;
}

async function perform(work: Work): Promise<Changed> {
  const { command, voice, mustExist, staged } = work;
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
      voice.trouble("superseded", other, { winner: reading.index.image });
      return { kind: "uploaded", ended: { succeeded: false, sourceFailed: false } };
    }
    const prepared =
      (await checkSigner(work, reading, trust.value)) ?? (await work.prepare(work, before, reading));
    if (prepared !== null) return prepared;
    const isProgram = reading.file?.executable ?? (statSync(staged).mode & 0o100) !== 0;
    chmodSync(staged, isProgram ? 0o755 : 0o644);
    const { ended, seen, finished, isRefused, isTroubled } = await replace(work, reading, trust.value);
    const outcome = outcomeOf(ended.succeeded, seen, command.confirm !== null || isTroubled, left);
    if ("by" in outcome && (await isRedone(work, outcome))) {
      before = reading;
      continue;
    }
    const won = outcome.kind === "made";
    const { arriving } = reading.origin;
    if (outcome.kind === "failed" && arriving !== null && isRefused)
      voice.trouble("arriving", arrivingSentence(command.path, arriving.image));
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

/** Null when the change may build on this version. */
async function checkSigner(
  { command, asks, voice }: Work,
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

/** How the upload ended, and if a server refused it because of another change, which of the two the servers have. */
async function replace(
  { command, folder, keys, voice, shown }: Work,
  { index, text, origin, entryPoints }: Base,
  trust: Trust,
): Promise<{
  readonly ended: Ended;
  readonly seen: Settled;
  readonly finished: Extract<Report, { type: "finished" }> | null;
  /** Every server that answered refused it because of another version. */
  readonly isRefused: boolean;
  readonly isTroubled: boolean;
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
    // With several clusters each one reports its own end.
    if (report.type === "finished" && single) finished = report;
    else voice.report(shown?.(report) ?? report);
  });
  const found = await race.after(ended);
  race.stop();
  const seen = await withOurs(command, found, { before: index, base: index, folder: job.source, trust });
  return {
    ended,
    seen,
    finished,
    isRefused: isContested(race.contest.refusals),
    isTroubled: race.contest.isTroubled,
  };
}

/** Whether to apply the change to the image that was uploaded first; at a terminal the user decides. */
async function isRedone(
  { command, voice, asks }: Work,
  { kind, by: winner }: Extract<Outcome, { readonly by: ImageId }>,
): Promise<boolean> {
  const message = supersededSentence(command.path, displayId(voice, winner));
  if (kind === "redo") {
    voice.note(`${message}: reapplying your change on top of it`);
    return true;
  }
  if (!asks) {
    voice.trouble("superseded", `${message}: run the command again, or use --redo`, { winner });
    return false;
  }
  voice.terminal?.clearProgress();
  return agrees(`${message}. Apply your change to it?`);
}
