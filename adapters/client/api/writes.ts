/** The library's calls that deploy. */
import type {
  RetainOptions,
  DeploymentOptions,
  ReleaseIntent,
} from "../../../kernel/client/deployment/request.ts";
import type { RollbackAmbiguity } from "../../../kernel/client/deployment/outcome.ts";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { type VPath, parseImageId } from "../../../kernel/core/model/ids.ts";
import { isConfirmedNewest } from "../../../kernel/client/update/read-base.ts";
import type { DeploymentCommand } from "../deployment/command.ts";
import { reportHalt } from "../deployment/halt-messages.ts";
import { deploy } from "../deployment/deploy.ts";
import { withGitMetadata } from "../deployment/deployment-record.ts";
import { describeAmbiguity, describeChoices, reportNotLive } from "../deployment/rollback-messages.ts";
import { canaryStepsOf, chooseCanarySteps } from "../input/canary-steps.ts";
import { changeFile } from "../update/change-file.ts";
import { unlessAborted } from "../../runtime/unless-aborted.ts";
import { findRetainPatternMistake, parseRetention } from "../input/retain.ts";
import type { UploadSettings } from "../settings.ts";
import { Call } from "./call.ts";
import { CiruelaError, unwrap } from "./error.ts";
import { decodeContent, patternsArgument, usageError, encodeContent } from "./arguments.ts";
import { createAssetMatcher } from "../../../kernel/client/deployment/retain/retain-plan.ts";
import { previewOf, previewPlan, previewSource, unchanged } from "./dry-runs.ts";
import { namedFilesOf, withStagedFiles } from "./staged-files.ts";
import type * as api from "./declarations.d.ts";
import { warnAboutNamedFiles } from "../local/rewritten-warnings.ts";
import { parseBlockSize } from "../input/block-size.ts";

export async function deploySource(
  call: Call,
  path: VPath,
  content: string | ReadonlyMap<ByteString, Buffer>,
  options: api.DeployOptions,
): Promise<api.Deployment> {
  const { project } = call.settings;
  const { mode = "replace", oldImage, cache = true } = options;
  if (oldImage !== undefined && mode !== "replace")
    throw usageError('oldImage applies only to the mode "replace"');
  const isStaged = typeof content !== "string";
  if (isStaged && options.exclude !== undefined)
    throw usageError("exclude applies only to a directory: leave those entries out of files");
  const settings = {
    ...deploymentSettingsOf(call, options),
    ...(isStaged && isUnrelatedToTarget(call, path, content, options) && { retention: null }),
    record: unwrap(
      await withGitMetadata(call.uploadSettings, options.git !== false && !isStaged, call.reporter),
    ),
    isStaged,
    rollbackOnFailure: options.rollbackOnFailure === true,
    cache: cache && !isStaged,
    copyOutsideLinks: options.copyOutsideLinks === true,
    blockSize: parseBlockSize(options.blockSize ?? "") ?? project?.["block-size"] ?? null,
    exclude: patternsArgument(options.exclude),
    executable: [...(project?.executable ?? []), ...patternsArgument(options.executable)],
  };
  const upload = (directory: string): Promise<api.Deployment> => {
    if (isStaged) call.stagedDirectory = directory;
    const job = {
      isExclusive: true, // Two programs that derive the same content from `oldImage` must not both succeed.
      source: directory as RootName,
      path,
      mode,
      oldImage: parseImageId(oldImage?.toLowerCase() ?? ""),
    };
    const command = { ...settings, intent: "deploy", uploads: [job] } as const;
    return options.dryRun === true ? previewSource(call, command, job) : runCommand(call, path, command);
  };
  if (isStaged) warnAboutNamedFiles(call.reporter, namedFilesOf(content), options.dryRun);
  return isStaged ? withStagedFiles(content, upload) : upload(content);
}

/** Returns true for data that only shares the target's cluster, and has no use for its `retain`. */
function isUnrelatedToTarget(
  { settings: { project } }: Call,
  path: VPath,
  files: ReadonlyMap<ByteString, Buffer>,
  options: api.DeployOptions,
): boolean {
  if (project === undefined || (project.destination ?? path) === path) return false;
  return (
    (options.retain ?? options.retainForMs) === undefined &&
    ![...files.keys()].some(createAssetMatcher(project.retain))
  );
}

function retentionOf({ settings: { project } }: Call, options: api.DeployOptions): RetainOptions | null {
  const retain = patternsArgument(options.retain, findRetainPatternMistake);
  if (retain.length > 0 && (options.mode ?? "replace") !== "replace")
    throw usageError('retain applies only to the mode "replace"');
  const inherited = project?.retain ?? [];
  const periodMs = options.retainForMs ?? (inherited.length > 0 ? project?.["retain-for"] : null) ?? null;
  return unwrap(parseRetention([...inherited, ...retain], periodMs, options.dropRetained === true));
}

/** Returns the settings that `deploy` and `promote` share. */
function deploymentSettingsOf(call: Call, options: api.DeployOptions): UploadSettings & DeploymentOptions {
  return {
    ...call.uploadSettings,
    retention: retentionOf(call, options),
    canary: chooseCanarySteps(
      options.canary === undefined ? null : canaryStepsOf(options.canary),
      call.settings.project,
    ),
    expiresMs: options.expiresMs ?? null,
    allowEmpty: options.allowEmpty === true,
    allowOlderServers: options.allowOlderServers === true,
    withoutMajority: options.withoutMajority === true,
    dryRun: options.dryRun === true,
  };
}

/** @param source the call on the cluster that has the path `from` */
export async function promoteVersion(
  call: Call,
  source: Call,
  { from, to }: { readonly from: VPath; readonly to: VPath },
  options: api.PromoteOptions,
): Promise<api.Deployment> {
  const { mode = "replace", version } = options;
  const settings = deploymentSettingsOf(call, options);
  const origin = { ...source.settings, path: from, label: from, version: version?.toLowerCase() ?? null };
  return runCommand(call, to, { ...settings, intent: "promote", path: to, mode, origin });
}

async function runCommand(call: Call, path: VPath, command: DeploymentCommand): Promise<api.Deployment> {
  const outcome = unwrap(
    await deploy(
      { ...command, onRelease: () => void (call.mayHaveSent = true) },
      call.signingKeys(),
      call.reporter,
    ),
  );
  if (outcome.kind === "unchanged" && command.dryRun !== true) return unchanged(path, outcome.image);
  if (outcome.kind === "ambiguous") throw ambiguityError(path, outcome.ambiguity);
  if (outcome.kind === "halted") {
    const { image } = outcome;
    reportHalt(call.reporter, path, outcome, command.dryRun === true);
    return { ...unchanged(path, image), ...(command.dryRun === true && { preview: previewOf(image, []) }) };
  }
  if (outcome.kind === "not_live") {
    reportNotLive(call.reporter, path, outcome);
    const image = outcome.current?.image ?? null;
    return {
      ...unchanged(path, image ?? ""),
      ...(command.dryRun === true && { preview: previewOf(image, []) }),
    };
  }
  if (outcome.kind !== "uploaded") return previewPlan(call, path, command, outcome);
  if (outcome.isUndone === true)
    throw Object.assign(await call.uploadError("not_applied"), { rolledBack: true });
  if (!outcome.succeeded)
    throw await call.uploadError(outcome.isUnswitched === true ? "not_applied" : undefined);
  const removedFiles = command.intent === "deploy" ? (outcome.transfers[0]?.removedFiles ?? 0) : 0;
  return { ...call.deployment(path), ...(removedFiles > 0 && { removedFiles }) };
}

function ambiguityError(path: VPath, ambiguity: RollbackAmbiguity): CiruelaError {
  const choices = describeChoices(ambiguity).map(({ effect, command }) => {
    const [flag, id] = command?.options ?? [];
    const call = flag === undefined ? "stopRollout" : `rollback with { ${flag.slice(2)}: "${id}" }`;
    return `${effect}: ${command === null ? "no call is needed" : call}`;
  });
  const cause = `${path}: ${describeAmbiguity(ambiguity)}, so this rollback is ambiguous, and nothing was changed`;
  return new CiruelaError("ambiguous_rollback", [cause, ...choices].join("\n"));
}

export async function updateFile(
  call: Call,
  { path, file }: { readonly path: VPath; readonly file: ByteString },
  change: api.Change<never>,
  options: api.UpdateOptions & { readonly binary?: boolean },
  queuedMs: number,
): Promise<api.Update> {
  const { uploadSettings, reporter } = call;
  const { withoutMajority = false, oldImage = null } = options;
  let [attempts, image] = [0, ""];
  // Each conflict means that another change has succeeded, so only the deadline limits the attempts.
  const settings = {
    ...uploadSettings,
    path,
    file,
    withoutMajority,
    oldImage: oldImage?.toLowerCase() ?? null,
    calledAt: performance.now() - queuedMs,
    redo: Infinity,
    redoMs: uploadSettings.deadlineMs - queuedMs,
  };
  const result = await changeFile(settings, reporter, call.signingKeys(), {
    mustExist: false,
    needsContent: true,
    async prepare(_paths, _before, base) {
      call.mayHaveSent = false; // Every earlier attempt is known to have lost.
      const old = base.file === null ? undefined : decodeContent(base.file.bytes, file, options);
      [attempts, image] = [attempts + 1, base.index.image];
      const { signal } = uploadSettings.access;
      const changing = (async () => change(old as never))().catch((error: unknown) => call.failWith(error));
      const returned = await unlessAborted(changing, signal);
      signal.throwIfAborted();
      const bytes = encodeContent(returned, options.binary === true ? undefined : base.file?.bytes);
      if (base.file !== null && bytes.equals(base.file.bytes) && isConfirmedNewest(base))
        return { kind: "unchanged", message: "" };
      return bytes;
    },
  });
  const known = result.isApplied === undefined ? undefined : result.isApplied ? "applied" : "not_applied";
  if (result.kind === "failed")
    throw new CiruelaError(result.cause ?? result.code, result.message, { outcome: known ?? "not_applied" });
  if (result.kind === "unchanged") return { ...unchanged(path, image), attempts };
  if (!result.ended.succeeded) throw await call.uploadError(known);
  return { ...call.deployment(path), attempts };
}

/** Makes a kept version current again. */
export async function releaseVersion(
  call: Call,
  intent: ReleaseIntent,
  path: VPath,
  { from, to, canary, dryRun = false }: api.RetryOptions & api.RollbackOptions,
): Promise<api.Deployment> {
  return runCommand(call, path, {
    ...call.uploadSettings,
    intent,
    path,
    dryRun,
    to: to?.toLowerCase() ?? null,
    faulty: from?.toLowerCase() ?? null,
    refusesAmbiguity: call.settings.project?.["on-ambiguity"] === "refuse",
    canary: canary === undefined ? null : chooseCanarySteps(canaryStepsOf(canary)),
  });
}
