/**
 * Makes a version that the servers already have current again by signing it with a new timestamp. The client needs
 * neither its index nor its files.
 */
import type { UploadJob } from "../../../kernel/client/uploader.ts";
import type { ImageId, VPath } from "../../../kernel/ids.ts";
import type { RootName } from "../../../kernel/storage/call.ts";
import type { SigningKey } from "../../keys/private.ts";
import { EXIT } from "../exit.ts";
import { jsonObject } from "../output/objects.ts";
import type { Reason } from "../output/reasons.ts";
import { describeDryRun, type Operation } from "../output/terminal/operation.ts";
import type { Voice } from "../output/voice.ts";
import type { ClusterOptions } from "../words/options.ts";
import { refusalOf } from "./build-on.ts";
import { endReleases } from "./end-release.ts";
import { fromOf } from "./read.ts";
import { NO_SIGNER } from "./signer.ts";
import { scopeOf, type Trust, trustOf } from "./trust.ts";
import { upload } from "./upload.ts";
import { silenceRefusal, type Versions, versionsAt, versionsSentence } from "./versions.ts";

const READ_MS = 60_000;

export type AgainCommand = ClusterOptions & { readonly path: VPath };
export type Situation = Versions & { readonly trust: Trust };

/** Fetches the versions of the path from all servers, and loads the trusted keys. Returns an exit status on failure. */
export async function situationOf(
  command: AgainCommand,
  keys: readonly SigningKey[],
  voice: Voice,
): Promise<Situation | number> {
  const { path } = command;
  const fail = failing(voice, path);
  const trust = await trustOf(command, path, keys);
  if (!trust.ok) return fail("keys", trust.detail, EXIT.usage);
  const found = await versionsAt(path, fromOf(command, READ_MS), trust.value, voice);
  return found.ok ? { ...found.value, trust: trust.value } : fail(found.code, versionsSentence(path, found));
}

/**
 * Checks the signer of the image to be re-signed. Returns null if the command may proceed, possibly after a warning, or
 * else an exit status.
 */
export function refusedIn(
  command: AgainCommand,
  { versions, trust }: Situation,
  image: ImageId,
  voice: Voice,
): number | null {
  const signer = versions.find((each) => each.image === image) ?? NO_SIGNER;
  const why = refusalOf({ scope: scopeOf(command, command.path), image, signer, trust }, voice);
  return why === null ? null : failing(voice, command.path)("not_signed", why);
}

/** Uploads a new signature for an image that the servers already have, and returns the exit status. */
export async function signAgain(
  command: AgainCommand,
  image: ImageId,
  more: Partial<UploadJob>,
  voice: Voice,
  keys: readonly SigningKey[],
): Promise<number> {
  const source = "" as RootName; // No local files are read.
  const job = { source, known: image, path: command.path, mode: "replace", oldImage: null, ...more } as const;
  const ended = await upload([job], command, voice.progressMs, keys, (report) =>
    voice.report(report.type === "finished" ? { ...report, isSignedAgain: true } : report),
  );
  await endReleases(ended, command, keys, voice);
  return ended.succeeded ? EXIT.ok : EXIT.upload;
}

/**
 * Describes the operation about to run, as a message for the plain format and as structured data for the concise
 * format.
 */
export type Plan = { readonly message: string; readonly operation: Operation };

export function announce(voice: Voice, { message: sentence, operation }: Plan): void {
  if (voice.terminal === undefined) voice.note(sentence);
  else voice.terminal.begin(operation);
}

/**
 * Prints what a command would do, and returns the exit status.
 *
 * @param summary a summary of the files that would change
 */
export function tellDryRun(
  voice: Voice,
  { message: sentence, operation }: Plan,
  change: { readonly path: VPath; readonly image: ImageId; readonly old_image: ImageId },
  summary: string | null = null,
): number {
  const line = `${sentence}${summary === null ? "" : `: ${summary}`}; nothing was changed`;
  if (voice.terminal === undefined) voice.note(line, jsonObject("dry_run of rollback", change));
  else voice.terminal.conclude([describeDryRun(operation, summary, Date.now())]);
  return EXIT.ok;
}

/** Reports that no target version exists, or that unresponsive servers may have one. Returns the exit status. */
export function failWithoutVersion(voice: Voice, path: VPath, found: Versions, message: string): number {
  const silence = silenceRefusal(found);
  const fail = failing(voice, path);
  return silence === null
    ? fail("no_such_version", message)
    : fail(silence.code, versionsSentence(path, silence));
}

/** Returns a function that reports an error for this path and returns the exit status. */
export function failing(voice: Voice, path: VPath) {
  return (code: Reason, message: string, status: number = EXIT.upload): number =>
    voice.fail(code, message, status, { path });
}
