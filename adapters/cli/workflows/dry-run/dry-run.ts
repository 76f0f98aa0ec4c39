/**
 * Implements `--dry-run` for `sync` and `promote`: shows what would be uploaded, how much of it is new, which version each server
 * has, and which files would be added, changed and removed.
 */
import type { DirectoryUpload, DeploymentOptions } from "../../../../kernel/client/deployment/request.ts";
import type { IndexBody } from "../../../../kernel/core/index/builder.ts";
import { KIND_DIRECTORY, KIND_LINK, type PackedIndex } from "../../../../kernel/core/index/packed.ts";
import { hashOfBlock, kindOf, locateBlock } from "../../../../kernel/core/index/accessors.ts";
import { type ClusterJob, SOURCE_EMPTY } from "../../../../kernel/client/upload/uploader.ts";
import type { VPath } from "../../../../kernel/core/model/ids.ts";
import type { RootName } from "../../../../kernel/storage/io/syscall-types.ts";
import { buildIdOf, recordIndex, recordSurvey } from "../../../../kernel/client/deployment/build-ids.ts";
import type { DeploymentCommand } from "../../../client/deployment/command.ts";
import { withGitMetadata } from "../../../client/deployment/deployment-record.ts";
import { DeploymentSession } from "../../../client/deployment/session.ts";
import { formatUtcTime } from "../../../client/report/notices/record-messages.ts";
import { discoverSigningKeys, findKeyErrors } from "../../../crypto/ssh-keys/key-discovery.ts";
import { readPipes } from "../../../crypto/ssh-keys/piped-keys.ts";
import type { SigningKey } from "../../../crypto/ssh-keys/private-keys.ts";
import { pluralise } from "../../../plural.ts";
import { EXIT } from "../../session/exit-status.ts";
import { scanDirectoryIndex, buildIndex } from "../../../client/local/local-index.ts";
import { type ExclusionOptions } from "../../../client/local/source-exclusions.ts";
import { jsonObject } from "../../../client/report/json-schema.ts";
import { changesBetween, changeTotalsOf } from "../../../client/read/version-diff.ts";
import { formatServerName } from "../../../client/report/notices/server-descriptions.ts";
import { renderSyncPreview } from "../../output/terminal/sync-preview.ts";
import { formatBytes, quoted, printable } from "../../../client/report/text-formatting.ts";
import { type Reporter, printWarning } from "../../../client/report/reporter.ts";
import {
  markIndex,
  planUploadExecutables,
  type ExecutableOptions,
} from "../../../client/upload/plan-executables.ts";
import { entryChangeToJson, formatChangeTotals, formatEntryChange } from "../../output/entry-changes.ts";
import { formatUploadName } from "../../../client/report/notices/upload-messages.ts";
import { describeDenial } from "../../../client/connection/diagnostics.ts";
import type { ClusterOptions } from "../../args/options.ts";
import { type DeploymentPreview, previewDeployment } from "../../../client/deployment/preview.ts";
import { describePredictedEmptying } from "../../../client/deployment/empty-messages.ts";
import { commonBlockBytes } from "../../../../kernel/core/index/block-size.ts";
import { describeBlockSizeChange } from "../../../client/report/notices/upload-warnings.ts";

type PreviewSettings = ClusterOptions & DeploymentOptions;
type SyncCommand = PreviewSettings &
  ExclusionOptions &
  ExecutableOptions & { readonly uploads: readonly DirectoryUpload[]; readonly git: boolean };

/** `keys` is empty unless every key could be loaded without a passphrase. */
type UserKeys = { readonly keys: readonly SigningKey[]; readonly isUnusable: boolean };
type Preview = UserKeys & { readonly session: DeploymentSession };

/** Previews every upload without sending it, and returns the exit status that it predicts. */
export async function previewSync(command: SyncCommand, reporter: Reporter): Promise<number> {
  const userKeys = await loadKeys(command, reporter);
  const marker = await planUploadExecutables(command.uploads, command, reporter);
  if (!marker.ok) return reporter.fail(marker.code, marker.detail, EXIT.upload);
  const record = await withGitMetadata(command, command.git, reporter);
  if (!record.ok) return reporter.fail(record.code, record.detail, EXIT.usage);
  const deployment = { ...command, intent: "deploy", record: record.value } as const;
  const session = new DeploymentSession(deployment, userKeys.keys, reporter);
  const preview = { ...userKeys, session };
  let status: number = userKeys.isUnusable ? EXIT.usage : EXIT.ok;
  const indexes = new Map<string, PackedIndex>();
  for (const job of command.uploads) {
    let sourceIndex = indexes.get(job.source);
    if (sourceIndex === undefined) {
      const scanned = await scanDirectoryIndex(job.source, reporter, session.storage, {
        copyOutsideLinks: command.copyOutsideLinks,
        blockSize: command.blockSize,
        cache: command.cache,
      });
      if (!scanned.ok) return reporter.fail(scanned.code, scanned.detail, EXIT.destination);
      sourceIndex = await markIndex(marker.value, job.source, scanned.value);
      indexes.set(job.source, sourceIndex);
    }
    for (const cluster of command.clusters) {
      const predicted = await previewUpload(command, job, cluster, sourceIndex, preview, reporter);
      status ||= predicted;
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
  const index = await buildIndex(build);
  for (const cluster of command.clusters) {
    const status = await previewUpload(command, upload, cluster, index, preview, reporter);
    // A promotion has no local source, so all of its failures have one status.
    if (status !== EXIT.ok) return EXIT.upload;
  }
  return EXIT.ok;
}

/** Reports key errors that would make the real upload fail. A dry run needs no key, so it continues. */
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
    reporter.error("would_fail", `the upload would fail: ${problem}`, { cause: "keys" });
  return { keys: [], isUnusable: errors.length > 0 };
}

/** Prints the preview of one upload to one cluster. Returns the exit status that the upload would have. */
async function previewUpload(
  command: PreviewSettings,
  job: DirectoryUpload,
  cluster: ClusterJob,
  build: PackedIndex,
  { keys, isUnusable, session }: Preview,
  reporter: Reporter,
): Promise<number> {
  const { path, source, mode } = job;
  const { name } = cluster;
  const planned = await previewDeployment(
    command,
    { path, cluster, upload: job },
    build,
    { keys, session },
    reporter,
  );
  const { servers, hasResponded, old, index, changes, emptying, obstacle, conflict, failure, requiredKeys } =
    planned;
  const counts = countEntries(build);
  const newBytes = countNewBytes(index, old);
  const changed = old === null ? null : changesBetween(old, index).length;
  const uploadName = formatUploadName({ cluster: name, path });
  const status = reportPredictedFailure(command, planned, { cluster: name, path }, reporter);
  if (failure === null && old !== null && commonBlockBytes(old, index) === null) {
    const message = describeBlockSizeChange(path, index.blockBytes);
    printWarning(reporter, { reason: "block_size_changed", message, cluster: name, path });
  }
  const { expiresMs = null } = command;
  if (expiresMs !== null && failure === null && obstacle === null)
    reporter.note(`note: ${printable(path)} would expire at ${formatUtcTime(Date.now() + expiresMs)}`);
  if (requiredKeys > Math.max(1, keys.length))
    reporter.note(
      `note: ${printable(path)} needs ${requiredKeys} keys, and a dry run does not check the approvals`,
    );
  const failureCode = failure?.code ?? (isUnusable ? "keys" : null);
  const predicted = failureCode === null ? null : `the upload would fail (${failureCode})`;
  const failureText = failure !== null && failure === conflict ? obstacle : predicted;
  const changeLines = (changes ?? []).map(formatEntryChange);
  const totals = changes === null ? null : formatChangeTotals(changeTotalsOf(changes));
  if (reporter.terminal !== undefined) {
    const label = reporter.terminal.labelOf({ cluster: name, path });
    const sizes = { files: counts.files, bytes: build.totalBytes, newBytes };
    const { builds } = reporter.terminal;
    recordIndex(builds, index);
    recordSurvey(builds, servers);
    const preview = {
      ...sizes,
      source,
      label,
      image: buildIdOf(builds, index.image),
      builds,
      emptying,
      servers,
    };
    if (hasResponded)
      reporter.terminal.conclude(
        renderSyncPreview({ ...preview, obstacle: failureText ?? obstacle, changeLines, totals }),
      );
    return status;
  }
  const refusal =
    emptying !== null
      ? `; ${describePredictedEmptying(emptying)}`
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
    ...(emptying !== null ? { reason: SOURCE_EMPTY } : {}),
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
  return status;
}

function reportPredictedFailure(
  { access }: PreviewSettings,
  { hasResponded, emptying, failure }: DeploymentPreview,
  subject: { readonly cluster: string; readonly path: VPath },
  reporter: Reporter,
): number {
  const uploadName = formatUploadName(subject);
  if (!hasResponded) {
    const advice = access.diagnostics.unreachableAdvice("check the host and port");
    return reporter.fail(
      "unreachable",
      `${uploadName}: no server responded: ${advice}`,
      EXIT.upload,
      subject,
    );
  }
  const fail = (cause: string, detail: string, status: number): number =>
    reporter.fail("would_fail", `the upload would fail: ${detail}`, status, { ...subject, cause });
  if (emptying !== null) return fail(SOURCE_EMPTY, describePredictedEmptying(emptying), EXIT.destination);
  return failure === null ? EXIT.ok : fail(failure.code, failure.detail, EXIT.upload);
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
