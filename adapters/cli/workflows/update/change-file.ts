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
import type { ImageId, VPath } from "../../../../kernel/core/model/ids.ts";
import { errorResult } from "../../../../kernel/core/base/result.ts";
import type { UploaderReport } from "../../../../kernel/boundary/upload-events.ts";
import {
  recordReplaceReport,
  areAllConflicts,
  type ReplaceOutcome,
  decideReplaceOutcome,
  type ReplaceConvergence,
} from "../../../../kernel/client/upload/replace-outcome.ts";
import type { RootName } from "../../../../kernel/storage/io/syscall-types.ts";
import { type ByteString, textOfByteString } from "../../../../kernel/core/base/text.ts";
import type { UploadJob } from "../../../../kernel/client/upload/uploader.ts";
import type { SigningKey } from "../../../crypto/ssh-keys/private-keys.ts";
import { errnoOf, removeQuietly } from "../../../process/io/os-error.ts";
import { EXIT, EXIT_BY_ERROR } from "../../session/exit-status.ts";
import { combineResults, parseFileOption } from "../../args/path-arguments.ts";
import { promptToTrustSigner, checkBaseSigner } from "../trust/check-base-signer.ts";
import { parseRequiredClusters } from "../../args/hosts.ts";
import type { ClusterOptions } from "../../args/options.ts";
import { parseDestination } from "../../args/upload-argument.ts";
import { promptYesNo } from "../local/editor-and-prompts.ts";
import { jsonObject } from "../../output/json/json-schema.ts";
import { formatNewerVersionConflict, newestTimestampOf } from "../../output/notices/version-origin.ts";
import { formatDeployedThenReplaced, formatSuperseded } from "../../output/plain/messages.ts";
import {
  withEntryPoints,
  type BaseVersionRead,
  checkOldImage,
  readBaseVersion,
  formatReadError,
} from "../read/read-image.ts";
import { lookUpSigner } from "../trust/identify-signer.ts";
import {
  isWriteError,
  runWithCleanup,
  createTemporaryDirectory,
  formatTemporaryFileError,
} from "../local/temporary-directory.ts";
import { quoted } from "../../output/text-formatting.ts";
import { trustScopeOf, type TrustPolicy, loadTrustPolicy } from "../trust/trusted-keys.ts";
import { type UploadRunResult, uploadExitStatusOf, runUpload } from "../upload/run-upload.ts";
import { displayId, type Reporter } from "../../output/reporter.ts";
import { asSuccessReport } from "./conditional-replace.ts";
import { watchReplaceRace, checkWinnerContainsChange } from "./replace-outcome.ts";

const READ_TIMEOUT_MS = 30_000;

export type FileCommand = ClusterOptions & {
  readonly path: VPath;
  readonly file: ByteString;
  readonly redo: number;
  readonly oldImage?: string | null;
};

/** The outcome of changing a file: it was left unchanged, the command failed before uploading, or an upload ran. */
export type FileChangeResult =
  | { readonly kind: "unchanged"; readonly message: string }
  | {
      readonly kind: "failed";
      readonly code: "remote" | "source" | "keys" | "not_signed";
      readonly message: string;
    }
  | { readonly kind: "uploaded"; readonly ended: UploadRunResult };

export type FileChangeBase = Extract<BaseVersionRead, { ok: true }>;
export type StagingPaths = {
  /** The path of the file within the deployed directory. */
  readonly name: string;
  /** The temporary working directory. */
  readonly directory: string;
  /** The path of the temporary copy of the file that will be uploaded. It is the only file in the staging tree. */
  readonly staged: string;
};

/** The command-specific part of the workflow, which produces the new contents of the file. */
export type FileChangeStrategy = {
  readonly mustExist: boolean;
  /** True if the user can be prompted on a terminal. */
  readonly canPrompt: boolean;
  /**
   * Writes the staged copy, and resolves to null if it is ready to upload. `before` is the base version of the
   * previous, superseded attempt.
   */
  readonly prepare: (
    paths: StagingPaths,
    before: FileChangeBase | null,
    now: FileChangeBase,
  ) => Promise<FileChangeResult | null>;
  /** Called after a failure. If it returns a message about unsaved edits, the temporary directory is kept. */
  readonly describeUnsavedEdits?: (paths: StagingPaths) => string | null;
  /** Rewrites a report before it is shown to the user. */
  readonly rewriteReport?: (report: UploaderReport) => UploaderReport;
};

type FileChangeContext = StagingPaths &
  FileChangeStrategy & {
    readonly command: FileCommand;
    readonly keys: readonly SigningKey[];
    readonly reporter: Reporter;
  };

export function parseFileCommand(
  { dir, file, multiple }: { readonly dir: string; readonly file: string; readonly multiple: boolean },
  hosts: readonly string[],
) {
  const path = parseDestination(dir);
  return combineResults({
    path: path.ok
      ? path
      : errorResult("destination", `--dir: ${path.detail}; for example: --dir ${path.code}`),
    file: parseFileOption(file, "is not the path of a file in the directory"),
    clusters: parseRequiredClusters(hosts, multiple),
  });
}

/** Changes one file of a deployed image, and returns the exit status. */
export async function changeFile(
  command: FileCommand,
  reporter: Reporter,
  keys: readonly SigningKey[],
  strategy: FileChangeStrategy,
): Promise<number> {
  const name = textOfByteString(command.file) ?? command.file;
  const temporary = createTemporaryDirectory("ciruela-file-");
  if (!temporary.ok) return reporter.fail("source", temporary.detail, EXIT_BY_ERROR.source);
  const directory = temporary.value;
  const context: FileChangeContext = {
    ...strategy,
    command,
    keys,
    reporter,
    name,
    directory,
    staged: join(directory, "tree", name),
  };
  let isDone = false;
  const attempt = async (): Promise<FileChangeResult> => {
    try {
      mkdirSync(dirname(context.staged), { recursive: true });
      const result = await applyAndUpload(context);
      isDone = result.kind === "unchanged" || (result.kind === "uploaded" && result.ended.succeeded);
      return result;
    } catch (error) {
      const message = describeStagingError(name, error);
      if (message === null) throw error;
      return { kind: "failed", code: "source", message };
    }
  };
  const result = await runWithCleanup(attempt, (exited) => {
    const message = isDone ? null : (strategy.describeUnsavedEdits?.(context) ?? null);
    if (message === null) removeQuietly(directory);
    // After a signal, the final JSON object has already been printed, and nothing may follow it.
    else if (!exited || !command.json)
      reporter.note(message, jsonObject("error", { reason: "text_kept", message }));
  });
  if (result.kind === "uploaded") return uploadExitStatusOf(result.ended);
  if (result.kind === "failed")
    return reporter.fail(
      result.code,
      result.message,
      result.code === "not_signed" ? EXIT.upload : EXIT_BY_ERROR[result.code],
    );
  reporter.note(result.message);
  return EXIT.ok;
}

/**
 * Describes an error in writing the temporary copy of the file. Returns null for an unexpected error, which is a bug.
 */
export function describeStagingError(name: string, error: unknown): string | null {
  if (isWriteError(error)) return formatTemporaryFileError(error);
  if (errnoOf(error) !== "ENAMETOOLONG") return null;
  return `--file ${quoted(name)} is too long for the local file system (ENAMETOOLONG): choose a shorter name`;
}

async function applyAndUpload(context: FileChangeContext): Promise<FileChangeResult> {
  const { command, reporter, mustExist, staged } = context;
  const wanted = { kind: "file", file: command.file, mustExist } as const;
  let before: FileChangeBase | null = null;
  for (let redosLeft = command.redo; ; redosLeft--) {
    const trust = await loadTrustPolicy(command, command.path, context.keys);
    if (!trust.ok) return { kind: "failed", code: trust.code, message: trust.detail };
    const baseVersion = await readBaseVersion(command, wanted, trust.value, reporter, {
      readMs: READ_TIMEOUT_MS,
    });
    if (!baseVersion.ok) {
      const message = formatReadError(`${command.path} ${quoted(context.name)}`, baseVersion);
      return {
        kind: "failed",
        code: baseVersion.code === "not_signed" ? baseVersion.code : "remote",
        message,
      };
    }
    const mismatch = checkOldImage(command, baseVersion.index.image);
    if (mismatch !== null) {
      reporter.error("superseded", mismatch, { winner: baseVersion.index.image });
      return { kind: "uploaded", ended: { succeeded: false, sourceFailed: false } };
    }
    const prepared =
      (await checkSigner(context, baseVersion, trust.value)) ??
      (await context.prepare(context, before, baseVersion));
    if (prepared !== null) return prepared;
    const isExecutable = baseVersion.file?.executable ?? (statSync(staged).mode & 0o100) !== 0;
    chmodSync(staged, isExecutable ? 0o755 : 0o644);
    const { ended, seen, finished, isRefused, hasHookFailed } = await uploadReplacement(
      context,
      baseVersion,
      trust.value,
    );
    const outcome = decideReplaceOutcome(
      ended.succeeded,
      seen,
      command.confirm !== null || hasHookFailed,
      redosLeft,
    );
    if ("by" in outcome && (await shouldRedo(context, outcome))) {
      before = baseVersion;
      continue;
    }
    const won = outcome.kind === "made";
    const { arriving } = baseVersion.origin;
    if (outcome.kind === "failed" && arriving !== null && isRefused)
      reporter.error("arriving", formatNewerVersionConflict(command.path, arriving.image));
    if (outcome.kind === "failed" && isRefused && command.clusters.length > 1)
      reporter.note(
        `note: the change was based on the version at ${command.clusters[0]?.name}: if another cluster has a different version, run the command separately for that cluster`,
      );
    if (finished !== null) reporter.report(won ? asSuccessReport(finished) : finished);
    if (won && seen.kind === "superseded")
      reporter.note(formatDeployedThenReplaced(command.path, displayId(reporter, seen.by)));
    return { kind: "uploaded", ended: { ...ended, succeeded: won } };
  }
}

/** Checks the signer of the base version, prompting if possible. Returns null if the change may proceed. */
async function checkSigner(
  { command, canPrompt, reporter }: FileChangeContext,
  { index, origin }: FileChangeBase,
  trust: TrustPolicy,
): Promise<FileChangeResult | null> {
  const scope = trustScopeOf(command, command.path);
  const { image } = index;
  const base = { scope, image, trust, signer: await lookUpSigner(scope, image, origin, trust) };
  if (canPrompt && !trust.mustBeSigned) {
    const message = "you do not trust the signer of the current version: nothing was changed";
    return (await promptToTrustSigner(base, reporter)) ? null : { kind: "failed", code: "source", message };
  }
  const message = checkBaseSigner(base, reporter);
  return message === null ? null : { kind: "failed", code: "not_signed", message };
}

/**
 * Uploads the change as a conditional replace. If it conflicts with another change, also determines which one the
 * servers kept.
 */
async function uploadReplacement(
  { command, directory, keys, reporter, rewriteReport }: FileChangeContext,
  { index, text, origin, entryPoints }: FileChangeBase,
  trust: TrustPolicy,
): Promise<{
  readonly ended: UploadRunResult;
  readonly seen: ReplaceConvergence;
  readonly finished: Extract<UploaderReport, { type: "finished" }> | null;
  /** True if at least one server rejected the upload, and every rejection was caused by a conflicting version. */
  readonly isRefused: boolean;
  readonly hasHookFailed: boolean;
}> {
  const job: UploadJob = {
    source: join(directory, "tree") as RootName,
    path: command.path,
    mode: "replace",
    oldImage: index.image,
    base: index,
    baseText: { text, runs: [{ before: 0, after: 0, count: index.entryCount }] },
    newest: newestTimestampOf(origin),
  };
  const single = command.clusters.length === 1;
  let finished: Extract<UploaderReport, { type: "finished" }> | null = null;
  const race = watchReplaceRace(command, index.image);
  if (!single) race.stop();
  const ended = await runUpload(
    [job],
    withEntryPoints(command, entryPoints),
    reporter.progressMs,
    keys,
    (report) => {
      recordReplaceReport(race.contest, report);
      // With several clusters, print each cluster's `finished` report immediately. With one cluster, delay it until we
      // know whether our change or a competing one won.
      if (report.type === "finished" && single) finished = report;
      else reporter.report(rewriteReport?.(report) ?? report);
    },
  );
  const found = await race.after(ended);
  race.stop();
  const seen = await checkWinnerContainsChange(command, found, {
    before: index,
    base: index,
    directory: job.source,
    trust,
  });
  return {
    ended,
    seen,
    finished,
    isRefused: areAllConflicts(race.contest.refusals),
    hasHookFailed: race.contest.hasHookFailed,
  };
}

/**
 * Returns true if the change should be reapplied to the winning image, either because of `--redo` or because the user
 * agrees.
 */
async function shouldRedo(
  { command, reporter, canPrompt }: FileChangeContext,
  { kind, by: winner }: Extract<ReplaceOutcome, { readonly by: ImageId }>,
): Promise<boolean> {
  const message = formatSuperseded(command.path, displayId(reporter, winner));
  if (kind === "redo") {
    reporter.note(`${message}: reapplying your change on top of it`);
    return true;
  }
  if (!canPrompt) {
    reporter.error("superseded", `${message}: run the command again, or use --redo`, { winner });
    return false;
  }
  reporter.terminal?.clearProgress();
  return promptYesNo(`${message}. Apply your change to it?`);
}
