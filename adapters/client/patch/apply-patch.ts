/**
 * Changes several files of a deployed image atomically, for `ciruela patch` and the library's `patch`.
 *
 * It downloads and verifies the index, applies the edits to it, and uploads the result as one conditional replace. The client needs only
 * the files that it adds. `kernel/client/update/change.ts` decides when to read, upload and redo.
 */
import type { SourceRefusal } from "../local/source-exclusions.ts";
import {
  applyChange,
  type ChangeSettings,
  type PreparedChange,
} from "../../../kernel/client/update/change.ts";
import { type BaseVersion, isConfirmedNewest } from "../../../kernel/client/update/read-base.ts";
import { adoptWrittenFiles } from "../../../kernel/core/index/retain-manifest.ts";
import { differencesBetween } from "../../../kernel/core/index/trees/difference.ts";
import {
  applyEdits,
  type EditError,
  type EditResult,
  type TreeEdit,
} from "../../../kernel/core/index/trees/edit.ts";
import { overlay } from "../../../kernel/core/index/trees/overlay.ts";
import { type PackedIndex } from "../../../kernel/core/index/packed.ts";
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import { okResult, errorResult, type ErrorResult, type Result } from "../../../kernel/core/base/result.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { removeQuietly } from "../../disk/remove-directory.ts";
import { CHANGE_REASONS, formatReasonText } from "../report/reason-codes.ts";
import { quoted, textOfPath } from "../report/text-formatting.ts";
import { displayId, type Reporter } from "../report/reporter.ts";
import { checkSignerOfRead } from "../trust/check-base-signer.ts";
import { scanDirectoryIndex, buildIndex } from "../local/local-index.ts";
import {
  createReplaceSession,
  formatOldImageMismatch,
  replaceSettingsOf,
  reportRedo,
} from "../update/conditional-replace.ts";
import { describeChangeRefusal, type RefusalMessage } from "../update/change-refusals.ts";
import { locally, runUpdateRoutine } from "../update/run-routine.ts";
import { runWithCleanup, createTemporaryDirectory } from "../local/temporary-directory.ts";
import { trustScopeOf, type TrustPolicy, loadTrustPolicy } from "../trust/trusted-keys.ts";
import { formatSuperseded } from "../report/notices/upload-messages.ts";
import type { ReadErrorCode } from "../../../kernel/client/read/reader.ts";
import type { ReplaceResult } from "../../../kernel/client/update/replace.ts";
import type { ImageId } from "../../../kernel/core/model/ids.ts";
import { formatReadError } from "../read/read-errors.ts";
import type { UploadSettings } from "../settings.ts";
import { stageForLegacyServers } from "./legacy-files.ts";

export type PatchSettings = UploadSettings &
  Pick<ChangeSettings, "path" | "redo" | "redoMs" | "oldImage" | "dependsOnBase" | "intent"> & {
    readonly dryRun: boolean;
    /** If true, a patch that leaves the newest version as it is ends with its plan, as a dry run does. */
    readonly skipsUnchanged?: boolean;
  };

type PatchErrorCode = ReadErrorCode | "usage" | "keys" | "source" | "source_changed" | SourceRefusal["code"];
/** With `retry`, the attempt starts again from reading the current version. */
export type PatchStep<Value> = Result<Value, PatchErrorCode> | "retry";

/** Supplies the edits and the new content for each attempt. An edit is identified by its position. */
export type PatchSource = {
  editsFor(base: BaseVersion): Promise<PatchStep<readonly TreeEdit[]>>;
  describeEdit(edit: number): string;
  /** Writes the files of `edited.puts` to an empty directory. */
  stage(edited: EditResult, directory: string, base: BaseVersion): Promise<PatchStep<null>>;
  readonly rewriteReport?: (report: UploaderReport) => UploaderReport;
};

export type PatchPlan = {
  readonly index: PackedIndex;
  readonly patchedIndex: PackedIndex;
  readonly stagedBytes: number;
};

type PatchFailure = { readonly message: string } & (
  | { readonly kind: "failed"; readonly code: PatchErrorCode }
  | { readonly kind: "refused"; readonly code: RefusalMessage["code"] }
  | { readonly kind: "inapplicable"; readonly code: EditError; readonly edit: number }
  | { readonly kind: "unscannable"; readonly code: "source" }
  | { readonly kind: "superseded"; readonly code: "superseded"; readonly winner: ImageId }
);
export type PatchResult = {
  /** Set if an attempt is known to be part of the current version, even if a later step has failed. */
  readonly isApplied?: boolean;
} & (
  | PatchFailure
  | ({ readonly kind: "planned" } & PatchPlan)
  | { readonly kind: "uploaded"; readonly upload: ReplaceResult }
);

/** The state of one patch across its attempts. */
type PatchRun = {
  readonly settings: PatchSettings;
  readonly reporter: Reporter;
  readonly source: PatchSource;
  readonly trust: TrustPolicy;
  /** True once a competing version that won contains our edits. Later attempts only collect the servers' confirmations. */
  isIncluded: boolean;
  /** The staging directory of the current attempt. */
  directory: string | null;
};

export async function applyPatch(
  settings: PatchSettings,
  reporter: Reporter,
  keys: readonly SigningKey[],
  source: PatchSource,
): Promise<PatchResult> {
  const trust = await loadTrustPolicy(settings, settings.path, keys);
  if (!trust.ok) return failureOf(trust);
  const run: PatchRun = {
    settings,
    reporter,
    source,
    trust: trust.value,
    isIncluded: false,
    directory: null,
  };
  const result = await runWithCleanup(
    () => runAttempts(run, keys),
    () => removeStagingDirectory(run),
  );
  return run.isIncluded ? { ...result, isApplied: true } : result;
}

async function runAttempts(run: PatchRun, keys: readonly SigningKey[]): Promise<PatchResult> {
  const { settings, reporter, source } = run;
  const { path, intent, redo, redoMs, oldImage, dependsOnBase = false, dryRun } = settings;
  const session = createReplaceSession(settings, {
    keys,
    reporter,
    trust: () => run.trust,
    connections: 1,
    rewriteReport: source.rewriteReport,
  });
  const rules = {
    ...replaceSettingsOf(settings),
    intent,
    redo,
    redoMs,
    oldImage,
    dependsOnBase,
    ...(dryRun && { waitMs: 0 }),
  };
  const change = await runUpdateRoutine(
    applyChange(rules, {
      prepare: (base) => locally(() => prepareAttempt(run, base)),
      beforeRedo(attempt) {
        session.reportFinished(attempt.result);
        run.isIncluded = attempt.isIncluded;
        reportRedo(reporter, path, attempt);
      },
    }),
    session.performers,
  );
  if (change.kind === "exit") return change.exit;
  if (change.kind === "unreadable") return readFailureOf(settings, change.error);
  if (change.kind === "refused")
    return { kind: "refused", ...(await describeChangeRefusal(path, change.refusal)) };
  const superseded = { kind: "superseded", code: "superseded" } as const;
  if (change.kind === "mismatch")
    return {
      ...superseded,
      message: formatOldImageMismatch(settings, change.current),
      winner: change.current,
    };
  session.reportResult(change.result, change.base);
  const { outcome } = change.result;
  if (!("by" in outcome)) return { kind: "uploaded", upload: change.result };
  const advice =
    redoMs === undefined ? "run the command again, or use --redo" : "try again, or raise --deadline";
  const message = `${formatSuperseded(path, displayId(reporter, outcome.by))}: ${advice}`;
  return { ...superseded, message, winner: outcome.by };
}

/** Applies the edits to a version, and writes the files that they need to a new staging directory. */
async function prepareAttempt(run: PatchRun, base: BaseVersion): Promise<PreparedChange<PatchResult>> {
  const { settings, reporter, source, isIncluded } = run;
  const [{ path }, { index }] = [settings, base];
  const exit = (result: PatchResult): PreparedChange<PatchResult> => ({ kind: "exit", exit: result });
  if (index.hashName !== "blake2b/256") return exit(readFailureOf(settings, errorResult("unsupported")));
  const edits = isIncluded ? okResult([]) : await source.editsFor(base);
  if (edits === "retry") return { kind: "retry" };
  if (!edits.ok) return exit(failureOf(edits));
  const applied = applyEdits(index, edits.value);
  if (!applied.ok) {
    const [{ code }, edit] = [applied, Number(applied.detail)];
    const message = `${path}: ${source.describeEdit(edit)}: ${code}: ${formatReasonText(CHANGE_REASONS[code])}`;
    return exit({ kind: "inapplicable", code, message, edit });
  }
  const refusal = await checkSignerOfRead(trustScopeOf(settings, path), base, run.trust, reporter, {
    ifRevoked: settings.oldImage ? "warn" : undefined,
  });
  if (refusal !== null) return exit({ kind: "failed", code: "not_signed", message: refusal });
  removeStagingDirectory(run);
  const temporary = createTemporaryDirectory("ciruela-patch-");
  if (!temporary.ok) return exit(failureOf(temporary));
  const [edited, directory] = [applied.value, temporary.value];
  run.directory = directory;
  const staged = isIncluded ? okResult(null) : await source.stage(edited, directory, base);
  if (staged === "retry") return { kind: "retry" };
  if (!staged.ok) return exit(failureOf(staged));
  if (settings.dryRun || (settings.skipsUnchanged === true && !isIncluded && isConfirmedNewest(base))) {
    const added = await scanDirectoryIndex(directory, undefined, undefined, { blockSize: index.blockBytes });
    if (!added.ok) return exit({ kind: "unscannable", code: "source", message: added.detail });
    const tree = adoptWrittenFiles(overlay(edited.base, added.value), index, added.value);
    if (settings.dryRun || differencesBetween(index, tree).length === 0)
      return exit({
        kind: "planned",
        index,
        patchedIndex: await buildIndex(tree),
        stagedBytes: added.value.totalBytes,
      });
  }
  const missing = await stageForLegacyServers(settings, base, edited, directory);
  if (missing !== null) return exit(failureOf(missing));
  const baseText = { text: base.text, runs: edited.runs };
  const written = edited.puts.map((put) => put.path);
  return { kind: "ready", source: { source: directory as RootName, base: edited.base, baseText }, written };
}

function failureOf({ code, detail }: ErrorResult<PatchErrorCode>): PatchFailure {
  return { kind: "failed", code, message: detail };
}

function readFailureOf({ path, access }: PatchSettings, error: ErrorResult<ReadErrorCode>): PatchFailure {
  return { kind: "failed", code: error.code, message: formatReadError(path, error, access.diagnostics) };
}

function removeStagingDirectory(run: PatchRun): void {
  if (run.directory !== null) removeQuietly(run.directory);
  run.directory = null;
}

export function formatEdit(edit: TreeEdit): string {
  const verb = edit.kind === "set_exec" ? `${edit.executable ? "set" : "clear"}-exec` : edit.kind;
  const paths = "path" in edit ? [edit.path] : [edit.from, edit.to];
  return `${verb} ${paths.map((path) => quoted(textOfPath(path))).join(" ")}`;
}
