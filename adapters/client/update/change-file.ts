/**
 * Changes one file of a deployed image, for `ciruela edit`, `ciruela put-file` and the library's `update`.
 *
 * It downloads and verifies the index, changes one file, and uploads the result on condition that the directory has not
 * changed meanwhile. The other files are not downloaded, because the servers already have them.
 * `kernel/client/update/change.ts` decides when to read, upload and redo.
 */
import { lstatSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import { unreachable } from "../../../kernel/core/base/assert.ts";
import {
  applyChange,
  type ChangeSettings,
  type PreparedChange,
  type SupersededAttempt,
  isSmallChange,
} from "../../../kernel/client/update/change.ts";
import type { BaseVersion } from "../../../kernel/client/update/read-base.ts";
import type { ReplaceResult } from "../../../kernel/client/update/replace.ts";
import { areAllConflicts } from "../../../kernel/client/upload/replace-outcome.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { type ByteString, textOfByteString } from "../../../kernel/core/base/text.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { errnoOf } from "../../process/io/os-error.ts";
import { removeQuietly } from "../../disk/remove-directory.ts";
import { checkSignerOfRead } from "../trust/check-base-signer.ts";
import { jsonObject } from "../report/json-schema.ts";
import { formatNewerVersionConflict } from "../report/notices/version-provenance.ts";
import {
  isWriteError,
  runWithCleanup,
  createTemporaryDirectory,
  formatTemporaryFileError,
} from "../local/temporary-directory.ts";
import { quoted } from "../report/text-formatting.ts";
import { trustScopeOf, type TrustPolicy, loadTrustPolicy } from "../trust/trusted-keys.ts";
import type { UploadRunResult } from "../upload/run-upload.ts";
import { displayId, type Reporter } from "../report/reporter.ts";
import {
  createReplaceSession,
  formatOldImageMismatch,
  type ReplaceSession,
  replaceSettingsOf,
  reportRedo,
} from "./conditional-replace.ts";
import { describeChangeRefusal, type RefusalMessage } from "./change-refusals.ts";
import { withMergedClusters } from "./cluster-tasks.ts";
import { locally, runUpdateRoutine } from "./run-routine.ts";
import { setExecutable } from "../../disk/portable/file-modes.ts";
import { createPathStager, UnstageablePath } from "../local/staged-paths.ts";
import { warnAboutUnmarkedPrograms } from "../local/unmarked-programs.ts";
import { IS_WINDOWS } from "../../process/platform.ts";
import type { UploadSettings, Prompt } from "../settings.ts";
import { formatDeployedThenReplaced, formatSuperseded } from "../report/notices/upload-messages.ts";
import { formatReadError } from "../read/read-errors.ts";
import type { ClientErrorCode } from "../report/reason-codes.ts";
import { warnAboutNamedFiles } from "../local/rewritten-warnings.ts";

const READ_TIMEOUT_MS = 30_000;

export type FileCommand = UploadSettings & {
  readonly path: VPath;
  readonly file: ByteString;
  readonly redo: number;
  readonly redoMs?: number;
  readonly calledAt?: number;
  readonly oldImage?: string | null;
  readonly json?: boolean;
};

/** The outcome of changing a file: it was left unchanged, the command failed before uploading, or an upload ran. */
export type FileChangeResult = {
  /** Whether a change that failed has taken effect. It is absent if only the last upload can tell. */
  readonly isApplied?: boolean;
} & (
  | { readonly kind: "unchanged"; readonly message: string }
  | {
      readonly kind: "failed";
      readonly code: "remote" | "source" | "broken_source" | "keys" | "not_signed" | RefusalMessage["code"];
      readonly message: string;
      /** The cause of a `remote` error. */
      readonly cause?: ClientErrorCode;
    }
  | { readonly kind: "uploaded"; readonly ended: UploadRunResult }
);

/** The temporary directory is created when one of its paths is first used. */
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
  /** True if the new contents are made from the current ones, so the file must exist. */
  readonly mustExist: boolean;
  /** True if the new contents are made from the current ones, but the file may be missing. */
  readonly needsContent?: boolean;
  readonly prompt?: Prompt | undefined;
  /**
   * Resolves to the new contents, or to null after writing them to the staged copy. `before` is the base version of the
   * previous, superseded attempt.
   */
  readonly prepare: (
    paths: StagingPaths,
    before: BaseVersion | null,
    now: BaseVersion,
  ) => Promise<FileChangeResult | Uint8Array | null>;
  /** Called after a failure. If it returns a message about unsaved edits, the temporary directory is kept. */
  readonly describeUnsavedEdits?: (paths: StagingPaths) => string | null;
  /** Rewrites a report before it is shown to the user. */
  readonly rewriteReport?: (report: UploaderReport) => UploaderReport;
};

type FileChangeContext = StagingPaths &
  FileChangeStrategy & {
    command: FileCommand;
    readonly keys: readonly SigningKey[];
    readonly reporter: Reporter;
    /** Set once an attempt is known to be part of the current version. */
    isIncluded: boolean;
  };

export async function changeFile(
  command: FileCommand,
  reporter: Reporter,
  keys: readonly SigningKey[],
  strategy: FileChangeStrategy,
): Promise<FileChangeResult> {
  const name = textOfByteString(command.file) ?? command.file;
  let directory = null as string | null;
  function ensureDirectory(): string {
    if (directory !== null) return directory;
    const temporary = createTemporaryDirectory("ciruela-file-");
    if (!temporary.ok) throw new UnstageablePath(temporary.detail);
    directory = temporary.value;
    createPathStager(join(directory, "tree"))(command.file);
    return directory;
  }
  const context: FileChangeContext = {
    ...strategy,
    command,
    keys,
    reporter,
    name,
    isIncluded: false,
    get directory() {
      return ensureDirectory();
    },
    get staged() {
      return join(ensureDirectory(), "tree", name);
    },
  };
  let isDone = false;
  const attempt = async (): Promise<FileChangeResult> => {
    try {
      if (strategy.needsContent !== true) ensureDirectory();
      // Other changes can go to one cluster twice, because they accept an equal image as their own.
      if (strategy.mustExist || command.oldImage) context.command = await withMergedClusters(command);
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
    if (directory === null) return;
    const message = isDone ? null : (strategy.describeUnsavedEdits?.(context) ?? null);
    if (message === null) removeQuietly(directory);
    // After a signal, the final JSON object has already been printed, and nothing may follow it.
    else if (!exited || command.json !== true)
      reporter.note(message, jsonObject("error", { reason: "text_kept", message }));
  });
  return context.isIncluded ? { ...result, isApplied: true } : result;
}

/**
 * Describes an error in writing the temporary copy of the file. Returns null for an unexpected error, which is a bug.
 */
export function describeStagingError(name: string, error: unknown): string | null {
  if (error instanceof UnstageablePath) return error.message;
  if (isWriteError(error)) return formatTemporaryFileError(error);
  if (errnoOf(error) !== "ENAMETOOLONG") return null;
  return `--file ${quoted(name)} is too long for the local file system (ENAMETOOLONG): choose a shorter name`;
}

async function applyAndUpload(context: FileChangeContext): Promise<FileChangeResult> {
  const { command, reporter, keys, mustExist, needsContent = false, rewriteReport } = context;
  const trust = await loadTrustPolicy(command, command.path, keys);
  if (!trust.ok) return { kind: "failed", code: trust.code, message: trust.detail };
  const settings: ChangeSettings = {
    ...replaceSettingsOf(command),
    wanted: { kind: "file", file: command.file, mustExist, needsContent },
    readMs: READ_TIMEOUT_MS,
    redo: command.redo,
    redoMs: command.redoMs,
    calledAt: command.calledAt,
    oldImage: command.oldImage ?? null,
    dependsOnBase: mustExist || needsContent,
  };
  const session = createReplaceSession(command, { keys, reporter, trust: () => trust.value, rewriteReport });
  const change = await runUpdateRoutine(
    applyChange(settings, {
      prepare: (base, previous) => locally(() => stageChange(context, base, previous, trust.value)),
      beforeRedo(attempt) {
        context.isIncluded = attempt.isIncluded;
        reportRedo(reporter, command.path, attempt);
      },
      confirmRedo: ({ winner }) => locally(() => confirmRedo(context, winner)),
    }),
    session.performers,
  );
  switch (change.kind) {
    case "exit":
      return change.exit;
    case "unreadable": {
      const message = formatReadError(
        `${command.path} ${quoted(context.name)}`,
        change.error,
        command.access.diagnostics,
      );
      const cause = change.error.code;
      return { kind: "failed", code: cause === "not_signed" ? cause : "remote", message, cause };
    }
    case "mismatch":
      reporter.error("superseded", formatOldImageMismatch(command, change.current), {
        winner: change.current,
      });
      return { kind: "uploaded", ended: { succeeded: false, sourceFailed: false }, isApplied: false };
    case "refused":
      return { kind: "failed", ...(await describeChangeRefusal(command.path, change.refusal)) };
    case "uploaded":
      return reportUpload(context, session, change.result);
    default:
      return unreachable(change);
  }
}

/** Writes the changed file to the staging tree, and describes the upload that adds it to the base version. */
async function stageChange(
  context: FileChangeContext,
  base: BaseVersion,
  previous: SupersededAttempt | null,
  trust: TrustPolicy,
): Promise<PreparedChange<FileChangeResult>> {
  const { index, text, file } = base;
  // Nothing is read from this root, but the commands print it. The library's `update` does not create one.
  const inMemory = (context.needsContent === true ? "" : join(context.directory, "tree")) as RootName;
  const refusal = await checkSigner(context, base, trust);
  if (refusal === null && previous?.isIncluded === true)
    return { kind: "ready", source: { source: inMemory, prepared: { tree: index, runs: [] } } };
  const prepared = refusal ?? (await context.prepare(context, previous?.base ?? null, base));
  if (prepared !== null && "kind" in prepared) return { kind: "exit", exit: prepared };
  const baseText = { text, runs: [{ before: 0, after: 0, count: index.entryCount }] };
  const size = prepared?.length ?? sizeOfRegularFile(context.staged);
  if (previous === null)
    warnAboutNamedFiles(context.reporter, [
      { path: context.command.file, size, content: prepared ?? context.staged },
    ]);
  if (file !== null && isSmallChange(base, context.command.file, size)) {
    const bytes = new Uint8Array(prepared ?? readFileSync(context.staged));
    const content = { file: context.command.file, bytes, executable: file.executable };
    return { kind: "ready", source: { source: inMemory, base: index, baseText, content } };
  }
  const { directory, staged } = context;
  if (prepared !== null) writeFileSync(staged, prepared);
  const isExecutable = file?.executable ?? (statSync(staged).mode & 0o100) !== 0;
  setExecutable(staged, isExecutable);
  if (file === null && previous === null && context.name.startsWith(`${context.command.path}/`))
    context.reporter.note(
      `warning: --file is relative to ${context.command.path}, so this creates ${quoted(context.command.path + context.name)}`,
    );
  if (IS_WINDOWS && file === null && previous === null)
    warnAboutUnmarkedPrograms(
      [context.command.file],
      () => staged,
      "`ciruela patch --set-exec PATH`",
      context.reporter,
    );
  const source = { source: join(directory, "tree") as RootName, base: index, baseText };
  return { kind: "ready", source, written: [context.command.file] };
}

function sizeOfRegularFile(path: string): number {
  const stats = lstatSync(path);
  return stats.isFile() ? stats.size : 0;
}

/** Checks the signer of the base version, prompting if possible. Returns null if the change may proceed. */
async function checkSigner(
  { command, prompt, reporter }: FileChangeContext,
  base: BaseVersion,
  trust: TrustPolicy,
): Promise<FileChangeResult | null> {
  if (base.provenance.signers.length > 0) return null;
  const ifRevoked = command.oldImage ? "warn" : undefined;
  const message = await checkSignerOfRead(trustScopeOf(command, command.path), base, trust, reporter, {
    ifRevoked,
    prompt,
  });
  return message === null ? null : { kind: "failed", code: "not_signed", message };
}

function reportUpload(
  { command, reporter }: FileChangeContext,
  session: ReplaceSession,
  result: ReplaceResult,
): FileChangeResult {
  const { outcome, winner, blockedBy, refusals, sourceFailed } = result;
  if (blockedBy !== null) reporter.error("arriving", formatNewerVersionConflict(command.path, blockedBy));
  if (outcome.kind === "failed" && areAllConflicts(refusals) && command.clusters.length > 1)
    reporter.note(
      `note: the change was based on the version at ${command.clusters[0]?.name}: if another cluster has a different version, run the command separately for that cluster`,
    );
  session.reportFinished(result);
  const succeeded = outcome.kind === "made";
  if (winner !== null && !("by" in outcome))
    reporter.note(formatDeployedThenReplaced(command.path, displayId(reporter, winner)));
  return {
    kind: "uploaded",
    ended: { succeeded, sourceFailed },
    ...("by" in outcome ? { isApplied: outcome.isIn === true } : {}),
  };
}

/** Returns true if the user agrees to reapply the change to the winning image. */
async function confirmRedo(
  { command, reporter, prompt }: FileChangeContext,
  winner: ImageId,
): Promise<boolean> {
  const message = formatSuperseded(command.path, displayId(reporter, winner));
  if (prompt === undefined) {
    reporter.error("superseded", `${message}: run the command again, or use --redo`, { winner });
    return false;
  }
  reporter.terminal?.clearProgress();
  return prompt(`${message}. Apply your change to it?`);
}
