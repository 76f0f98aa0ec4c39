/**
 * Implements `--dry-run` for `sync` and `promote`: shows what would be uploaded, how much of it is new, which version each server
 * has, and which files would be added, changed and removed.
 */
import type { DirectoryUpload, DeploymentOptions } from "../../../../kernel/client/deployment/request.ts";
import { filesOf } from "../../../../kernel/client/deployment/retain/retain-plan.ts";
import { previewBuild } from "../../../../kernel/client/deployment/run.ts";
import { okResult, type Result } from "../../../../kernel/core/base/result.ts";
import type { IndexBody } from "../../../../kernel/core/index/builder.ts";
import { KIND_DIRECTORY, KIND_LINK, type PackedIndex } from "../../../../kernel/core/index/packed.ts";
import {
  fileCount,
  hashOfBlock,
  kindOf,
  locateBlock,
  pathOf,
  sizeOf,
} from "../../../../kernel/core/index/accessors.ts";
import { type ClusterJob, SOURCE_EMPTY } from "../../../../kernel/client/upload/uploader.ts";
import { readManifest } from "../../../../kernel/core/index/retain-manifest.ts";
import type { RootName } from "../../../../kernel/storage/io/syscall-types.ts";
import type { DeploymentCommand } from "../../../client/deployment/command.ts";
import { describeRefusal } from "../../../client/deployment/refusals.ts";
import { DeploymentSession } from "../../../client/deployment/session.ts";
import { formatUtcTime } from "../../../client/report/notices/record-messages.ts";
import type { ClientErrorCode } from "../../../client/report/reason-codes.ts";
import { discoverSigningKeys, findKeyErrors } from "../../../crypto/ssh-keys/key-discovery.ts";
import { readPipes } from "../../../crypto/ssh-keys/piped-keys.ts";
import type { SigningKey } from "../../../crypto/ssh-keys/private-keys.ts";
import { pluralise } from "../../../plural.ts";
import { EXIT } from "../../session/exit-status.ts";
import { scanDirectoryIndex, buildIndex } from "../../../client/local/local-index.ts";
import { type ExclusionOptions } from "../../../client/local/source-exclusions.ts";
import { jsonObject } from "../../../client/report/json-schema.ts";
import { readSourceOf } from "../../../client/read/read-image.ts";
import { changesBetween, changeTotalsOf, type EntryChange } from "../../../client/read/version-diff.ts";
import { formatServerName } from "../../../client/report/notices/server-descriptions.ts";
import { renderSyncPreview } from "../../output/terminal/sync-preview.ts";
import { formatBytes, quoted, printable } from "../../../client/report/text-formatting.ts";
import { type Reporter, printWarning } from "../../../client/report/reporter.ts";
import {
  markIndex,
  planUploadExecutables,
  type ExecutableOptions,
} from "../../../client/upload/plan-executables.ts";
import { examineCluster } from "../../../client/diagnosis/examine-cluster.ts";
import { formatReadError } from "../../../client/read/read-errors.ts";
import { entryChangeToJson, formatChangeTotals, formatEntryChange } from "../../output/entry-changes.ts";
import { formatUploadName } from "../../../client/report/notices/upload-messages.ts";
import { describeDenial } from "../../../client/connection/diagnostics.ts";
import type { ClusterFacts } from "../../../client/diagnosis/cluster-facts.ts";
import { predictDeployment } from "../../../client/diagnosis/predict-deployment.ts";
import { keyOf, type MachineId } from "../../../../kernel/core/model/ids.ts";
import type { ClusterOptions } from "../../args/options.ts";
import { suggestRetain } from "../../../client/upload/retain-hint.ts";

const READ_TIMEOUT_MS = 30_000;

type PreviewSettings = ClusterOptions & DeploymentOptions;
type SyncCommand = PreviewSettings &
  ExclusionOptions &
  ExecutableOptions & { readonly uploads: readonly DirectoryUpload[] };

/** `keys` is empty unless every key could be loaded without a passphrase. */
type UserKeys = { readonly keys: readonly SigningKey[]; readonly isUnusable: boolean };
type Preview = UserKeys & { readonly session: DeploymentSession };

/** Previews every upload without sending it, and returns an exit status with the same meaning as for a real upload. */
export async function previewSync(command: SyncCommand, reporter: Reporter): Promise<number> {
  const userKeys = await loadKeys(command, reporter);
  const marker = await planUploadExecutables(command.uploads, command, reporter);
  if (!marker.ok) return reporter.fail(marker.code, marker.detail, EXIT.upload);
  const session = new DeploymentSession({ ...command, intent: "deploy" }, userKeys.keys, reporter);
  let status: number = EXIT.ok;
  const indexes = new Map<string, PackedIndex>();
  for (const job of command.uploads) {
    let sourceIndex = indexes.get(job.source);
    if (sourceIndex === undefined) {
      const scanned = await scanDirectoryIndex(job.source, reporter, session.storage);
      if (!scanned.ok) return reporter.fail("source", scanned.detail, EXIT.destination);
      sourceIndex = await markIndex(marker.value, job.source, scanned.value);
      indexes.set(job.source, sourceIndex);
    }
    for (const cluster of command.clusters) {
      if (await previewUpload(command, job, cluster, sourceIndex, { ...userKeys, session }, reporter))
        continue;
      const uploadName = formatUploadName({ cluster: cluster.name, path: job.path });
      const advice = command.access.diagnostics.unreachableAdvice("check the host and port");
      status = reporter.fail("unreachable", `${uploadName}: no server responded: ${advice}`, EXIT.upload);
    }
  }
  return status;
}

export async function previewPromotion(
  command: Extract<DeploymentCommand, { intent: "promote" }> & ClusterOptions,
  build: IndexBody,
  keys: readonly SigningKey[],
  reporter: Reporter,
): Promise<number> {
  const { path, mode, origin } = command;
  const upload = { source: origin.label as RootName, path, mode, oldImage: null };
  const preview = { keys, isUnusable: false, session: new DeploymentSession(command, keys, reporter) };
  for (const cluster of command.clusters)
    if (!(await previewUpload(command, upload, cluster, await buildIndex(build), preview, reporter)))
      return reporter.fail(
        "unreachable",
        `no response from ${cluster.entryPoints.join(" ")}: check the host and port`,
        EXIT.upload,
        { path },
      );
  return EXIT.ok;
}

/** Warns about key problems that would make the real upload fail. A dry run needs no key, so it continues. */
async function loadKeys(
  { identityFiles, identityVariables }: SyncCommand,
  reporter: Reporter,
): Promise<UserKeys> {
  await readPipes(identityFiles);
  const choice = { files: identityFiles, variables: identityVariables };
  const { keys, problems } = await discoverSigningKeys(choice, process.env, () => null);
  if (problems.length === 0) return { keys, isUnusable: false };
  const errors = await findKeyErrors(choice, process.env);
  for (const problem of errors)
    printWarning(reporter, { reason: "unusable_key", message: `the upload would fail: ${problem}` });
  return { keys: [], isUnusable: errors.length > 0 };
}

/** Prints the preview of one upload to one cluster. Returns false if no server responded. */
async function previewUpload(
  command: PreviewSettings,
  job: DirectoryUpload,
  cluster: ClusterJob,
  build: PackedIndex,
  { keys, isUnusable, session }: Preview,
  reporter: Reporter,
): Promise<boolean> {
  const { path, source, mode } = job;
  const { name } = cluster;
  const from = readSourceOf(command, READ_TIMEOUT_MS, cluster);
  const facts = await examineCluster(path, from, false);
  const servers = facts.servers.map(({ survey }) => survey);
  const target = { path, cluster, upload: job };
  const planned = await session.run((request, host) => previewBuild(request, host, target, build));
  const { current: currentRead, next } = planned;
  const old = currentRead.ok ? currentRead.index : null;
  const index = next === build ? build : await buildIndex(next);
  const plan =
    "refusal" in planned.job
      ? await describeRefusal(await session.contextOf(target), planned.job.refusal)
      : okResult(planned.job.canary?.steps.flat() ?? []);
  if (!command.retention && mode === "replace" && old !== null && readManifest(old) === null)
    suggestRetain(reporter, path, { older: old, newer: build }, "would delete");
  const counts = countEntries(build);
  const newBytes = countNewBytes(index, old);
  const changed = old === null ? null : changesBetween(old, index).length;
  const uploadName = formatUploadName({ cluster: name, path });
  const needsAllowEmpty =
    mode === "replace" &&
    !command.allowEmpty &&
    filesOf(build).length === 0 &&
    old !== null &&
    fileCount(old) > 0;
  // A server that denies read access still counts as reachable, because the user's key may be allowed to upload.
  const hasResponded = servers.some(({ answered, denial }) => answered || denial === "may_not_read");
  const isKnown = currentRead.ok || currentRead.code === "nothing_there";
  if (hasResponded && !isKnown)
    reporter.note(
      `warning: cannot list the files that would change: ${formatReadError(uploadName, currentRead, command.access.diagnostics)}`,
    );
  const obstacle = isKnown ? findObstacle(job, index, old) : null;
  const code = mode === "append" ? "already_exists" : "replace_doesnt_match_index";
  const conflict = obstacle === null || mode === "append_weak" ? null : { code, detail: obstacle };
  const failure = predictFailure(command, job, facts, keys, plan) ?? conflict;
  if (failure !== null) {
    const message = `the upload would fail: ${failure.detail}`;
    printWarning(reporter, { reason: "would_fail", cause: failure.code, message, cluster: name, path });
  }
  const { expiresMs = null } = command;
  if (expiresMs !== null && failure === null && obstacle === null)
    reporter.note(`note: ${printable(path)} would expire at ${formatUtcTime(Date.now() + expiresMs)}`);
  const required = Math.max(
    1,
    ...facts.up.map(({ settings }) => Number(settings.get(keyOf(path))?.["required-signatures"]) || 1),
  );
  if (required > Math.max(1, keys.length))
    reporter.note(
      `note: ${printable(path)} needs ${required} keys, and a dry run does not check the approvals`,
    );
  const failureCode = failure?.code ?? (isUnusable ? "keys" : null);
  const predicted = failureCode === null ? null : `the upload would fail (${failureCode})`;
  const failureText = failure !== null && failure === conflict ? obstacle : predicted;
  const changes = !isKnown ? null : obstacle === null ? listChanges(old === null ? build : index, old) : [];
  const changeLines = (changes ?? []).map(formatEntryChange);
  const totals = changes === null ? null : formatChangeTotals(changeTotalsOf(changes));
  if (reporter.terminal !== undefined) {
    const label = reporter.terminal.labelOf({ cluster: name, path });
    const sizes = { files: counts.files, bytes: build.totalBytes, newBytes };
    const preview = { ...sizes, source, label, image: index.image, needsAllowEmpty, servers };
    if (hasResponded)
      reporter.terminal.conclude(
        renderSyncPreview({ ...preview, obstacle: failureText ?? obstacle, changeLines, totals }),
      );
    return hasResponded;
  }
  const refusal = needsAllowEmpty
    ? "; the source has no files but the current version does, so the upload needs --allow-empty"
    : failure === null
      ? ""
      : `; ${failureText}`;
  const files = `${pluralise(counts.files, "file")}, ${formatBytes(build.totalBytes)}, ${formatBytes(newBytes)} of it new${refusal}`;
  const line = `${uploadName}: would ${mode === "replace" ? "replace the current version with" : "deploy"} ${quoted(source)}: ${files}`;
  const object = jsonObject("dry_run of sync", {
    cluster: name,
    path,
    source,
    mode,
    image: index.image,
    ...counts,
    ...(needsAllowEmpty ? { reason: SOURCE_EMPTY } : {}),
    bytes: build.totalBytes,
    new_bytes: newBytes,
    present: old?.image ?? null,
    entries_changed: changed,
    ...(changes === null ? {} : { changes: changes.map(entryChangeToJson) }),
    hosts: servers.map(({ address, hostname, answered, denial, holdings }) => ({
      address,
      hostname,
      answered: answered || denial === "may_not_read",
      image: holdings[0]?.image ?? null,
      state: holdings[0]?.state ?? null,
    })),
  });
  reporter.data(line, object);
  for (const server of servers) {
    const [holding] = server.holdings;
    const state = !server.answered
      ? server.denial === null
        ? "unreachable"
        : describeDenial(server.denial)
      : holding === undefined
        ? "has no version at this path"
        : `has ${holding.image}`;
    reporter.data(
      `  ${formatServerName(server)}  ${holding?.image === index.image ? "already has this version" : state}`,
      null,
    );
  }
  for (const each of changeLines) reporter.data(each, null);
  const outcome = failureText ?? (totals === null ? null : (obstacle ?? totals));
  if (outcome !== null) reporter.note(`${uploadName}: ${outcome}; nothing was changed`);
  return hasResponded;
}

/** The reason code and the message with which the upload would fail. */
type PredictedFailure = { readonly code: string; readonly detail: string };

/**
 * Predicts why an upload would fail, with the checks of `doctor` and the planner.
 *
 * @param plan the machine IDs of the canaries, or the refusal
 * @param keys the user's keys, or none if they are unknown
 */
function predictFailure(
  command: PreviewSettings,
  job: DirectoryUpload,
  cluster: ClusterFacts,
  keys: readonly SigningKey[],
  plan: Result<readonly MachineId[], ClientErrorCode>,
): PredictedFailure | null {
  const prediction = predictDeployment(cluster, {
    keys: keys.length > 0 ? keys : null,
    replaces: job.mode === "replace",
    confirm: command.confirm,
    expires: (command.expiresMs ?? null) !== null,
    environment: command.record?.environment ?? null,
    canaryMachines: plan.ok ? plan.value : [],
    // A conditional change and `--append-weak` do not wait for servers that are down.
    early: job.oldImage === null && job.mode !== "append_weak" ? command : { earlyHosts: 1, earlyShare: 0 },
  });
  for (const { code, message, remedy } of Object.values(prediction).flatMap(({ findings }) => findings))
    if (code !== undefined && cluster.up.length > 0) return { code, detail: `${message}: ${remedy}` };
  return plan.ok || plan.code === "unreachable" ? null : plan;
}

/** Explains why the servers would keep their current version, or returns null if the upload may replace it. */
function findObstacle(
  { mode, oldImage }: DirectoryUpload,
  index: PackedIndex,
  old: PackedIndex | null,
): string | null {
  if (old?.image === index.image) return null;
  if (mode !== "replace")
    return old === null
      ? null
      : `the path already has another version, which ${mode === "append" ? "--append" : "--append-weak"} does not replace`;
  return oldImage === null || oldImage === old?.image ? null : "the current version is not the expected one";
}

/** Lists the changes to the current version. Removals come last, where a long list cannot hide them. */
function listChanges(index: PackedIndex, old: PackedIndex | null): readonly EntryChange[] {
  const isRemoval = ({ kind }: EntryChange): boolean => kind === "missing" || kind === "expired";
  if (old !== null)
    return changesBetween(old, index).toSorted((a, b) => Number(isRemoval(a)) - Number(isRemoval(b)));
  const entries = Array.from({ length: index.entryCount }, (_, at): EntryChange => {
    const isFile = kindOf(index, at) !== KIND_DIRECTORY && kindOf(index, at) !== KIND_LINK;
    return { kind: "extra", path: pathOf(index, at), before: null, after: isFile ? sizeOf(index, at) : null };
  });
  return entries.filter(({ path }) => path !== "/");
}

function countEntries(index: PackedIndex): { files: number; directories: number; links: number } {
  const counts = { files: 0, directories: 0, links: 0 };
  for (let at = 0; at < index.entryCount; at++) {
    const kind = kindOf(index, at);
    if (kind === KIND_DIRECTORY) counts.directories += 1;
    else if (kind === KIND_LINK) counts.links += 1;
    else counts.files += 1;
  }
  return counts;
}

/** Returns the total size of the distinct blocks that the current image does not have. */
function countNewBytes(index: PackedIndex, old: PackedIndex | null): number {
  const known = new Set<string>();
  for (let block = 0; block < (old?.blockCount ?? 0); block++)
    if (old !== null) known.add(hashOfBlock(old, block));
  let bytes = 0;
  for (let block = 0; block < index.blockCount; block++) {
    const hash = hashOfBlock(index, block);
    if (known.has(hash)) continue;
    known.add(hash);
    bytes += locateBlock(index, block).length;
  }
  return bytes;
}
