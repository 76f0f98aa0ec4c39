/**
 * `ciruela patch`: changes several files of a deployed image atomically.
 *
 * The command downloads and verifies the index, applies the changes to it, and uploads the result as one conditional
 * replace. The client needs only the files that `--put` adds.
 * `kernel/client/update/change.ts` decides when to read, upload and redo.
 */
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { Option } from "commander";
import { applyChange, type PreparedChange } from "../../../kernel/client/update/change.ts";
import type { BaseVersion } from "../../../kernel/client/update/read-base.ts";
import { unreachable } from "../../../kernel/core/base/assert.ts";
import { adoptWrittenFiles } from "../../../kernel/core/index/retain-manifest.ts";
import { differencesBetween } from "../../../kernel/core/index/trees/difference.ts";
import { applyEdits, type EditResult } from "../../../kernel/core/index/trees/edit.ts";
import { overlay } from "../../../kernel/core/index/trees/overlay.ts";
import { BLOCK_BYTES } from "../../../kernel/core/index/packed.ts";
import { legacyRequestsOf } from "../../../kernel/core/index/blocks/legacy-requests.ts";
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import { okResult, errorResult, type ErrorResult } from "../../../kernel/core/base/result.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { byteString, byteStringOfText } from "../../../kernel/core/base/text.ts";
import { openReadStream } from "../../process/io/open-read-stream.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { errnoOf } from "../../process/io/os-error.ts";
import { removeQuietly } from "../../disk/remove-directory.ts";
import { defineCommand, type ParsedCommand } from "../command.ts";
import { DEFAULT_STATUSES, SYSEXIT, type SysexitReason } from "../session/exit-status.ts";
import { withSigningKeys } from "../session/load-credentials.ts";
import { pluralise } from "../../plural.ts";
import { jsonObject } from "../../client/report/json-schema.ts";
import { CHANGE_REASONS, READ_REASONS, formatReasonText } from "../../client/report/reason-codes.ts";
import { formatBytes, quoted, shortId, textOfPath } from "../../client/report/text-formatting.ts";
import { displayId, type Reporter } from "../../client/report/reporter.ts";
import { combineResults, parseDirOption } from "../args/path-arguments.ts";
import { parseSingleCluster } from "../args/hosts.ts";
import {
  CONDITIONAL_REMARK,
  flag,
  ONE_CLUSTER_OPTIONS,
  optional,
  PLAIN_OPTION,
  EXCLUDE_OPTION,
  type OptionSpec,
  TRUSTED_BASE_OPTION,
  type OptionValues,
  CHANGE_OPTIONS,
} from "../args/options.ts";
import { checkSignerOfRead, describeRefusedBase } from "../../client/trust/check-base-signer.ts";
import { scanDirectoryIndex, buildIndex } from "../../client/local/local-index.ts";
import { awaitRescan } from "../workflows/patch/local-snapshot.ts";
import {
  type PatchChange,
  PATCH_DIRECTIVES,
  parsePatchChange,
  parseChangesFile,
} from "../workflows/patch/patch-changes.ts";
import {
  expandPatch,
  type ExpandedPatch,
  stagePatchFiles,
  stageRequestedFiles,
} from "../workflows/patch/patch-staging.ts";
import {
  suspiciousNameHint,
  findSuspiciousSource,
  findSuspiciousTarget,
} from "../workflows/patch/suspicious-names.ts";
import {
  createReplaceSession,
  formatOldImageMismatch,
  replaceSettingsOf,
  reportRedo,
} from "../../client/update/conditional-replace.ts";
import { locally, runUpdateRoutine } from "../../client/update/run-routine.ts";
import {
  isWriteError,
  runWithCleanup,
  createTemporaryDirectory,
  formatTemporaryFileError,
} from "../../client/local/temporary-directory.ts";
import { createTreeFilters, type TreeFilterFactory } from "../workflows/patch/tree-filter.ts";
import { trustScopeOf, type TrustPolicy, loadTrustPolicy } from "../../client/trust/trusted-keys.ts";
import { copyFromVersion } from "../../client/blocks/copy-version.ts";
import { areAllServersLegacy } from "../../client/upload/legacy-servers.ts";
import { UnstageablePath } from "../../client/local/staged-paths.ts";
import { warnAboutUnmarkedPrograms } from "../../client/local/unmarked-programs.ts";
import { IS_WINDOWS } from "../../process/platform.ts";
import { findFile } from "../../../kernel/core/index/accessors.ts";
import { formatSuperseded } from "../../client/report/notices/upload-messages.ts";
import { parseDestination } from "../../client/input/paths.ts";
import { printDifferences } from "../output/entry-changes.ts";
import { failRead, replaceExitStatusOf, failWithReason } from "../output/failures.ts";

const PRIVATE_NAMES_MAX = 100; // Maximum number of private file names in a warning, the same limit as for a directory upload.

/** The state of one `ciruela patch` across its attempts. */
type PatchRun = {
  readonly command: PatchCommand;
  readonly reporter: Reporter;
  readonly changes: readonly PatchChange[];
  readonly trust: TrustPolicy;
  readonly filterTree: TreeFilterFactory;
  expanded: ExpandedPatch;
  /** The number of the current scan of the local files. A scan is repeated if a file changes during it. */
  scans: number;
  /** The staging directory of the current attempt. */
  directory: string | null;
};
type ChangeArguments = readonly { readonly name: string; readonly text: string }[];

/**
 * The change options, such as `--put` and `--remove`. They all append to one list, which preserves their command-line
 * order.
 */
const DIRECTIVE_OPTIONS: OptionSpec<ChangeArguments> = {
  options: Object.entries(PATCH_DIRECTIVES).map(([name, [form, about]]) =>
    new Option(`--${name} <${form}>`, `${about}; can be repeated`).argParser(
      (text, before?: ChangeArguments) => [...(before ?? []), { name, text }],
    ),
  ),
  absent: [],
};
const OPTIONS = {
  ...ONE_CLUSTER_OPTIONS,
  written: DIRECTIVE_OPTIONS,
  changesFile: optional("--changes <FILE>", "read more changes from FILE, or from stdin if FILE is -"),
  exclude: EXCLUDE_OPTION,
  ...CHANGE_OPTIONS,
  dryRun: flag("--dry-run", "show the changes without deploying them"),
  trustedKeys: TRUSTED_BASE_OPTION,
  plain: PLAIN_OPTION,
};
type PatchCommand = ParsedCommand<typeof OPTIONS, typeof parse>;

export default defineCommand({
  options: OPTIONS,
  common: ["--dir", "--put", "--remove", "--rename", "--identity", "--redo", "--dry-run"],
  examples: [
    "ciruela patch -d /site/current --put ./app.js:/app.js --remove /old.js web1",
    "ciruela patch -d /site/current --changes changes.txt --dry-run web1",
  ],
  remarks: [
    "The client applies your changes in the order given, and each server activates either all of the changes or none. Only blocks that the servers are missing are uploaded.",
    CONDITIONAL_REMARK,
    "The --changes file has one change per line, such as `put ./app.js:/app.js` or `remove /old.js`. In the --changes file, a comment starts with # and must be on its own line. To catch misplaced comments, the client rejects a new file name that ends in a space or has a space before a #, unless the source file has the same name.",
  ],
  statuses: {
    ...DEFAULT_STATUSES,
    [SYSEXIT.ok]: "all changes were deployed (with `--dry-run`, printed)",
    [SYSEXIT.data]:
      "a change cannot be applied, a server sent invalid data, or the current version is signed by a revoked key or not by a key in `--trusted-keys`",
    [SYSEXIT.noInput]:
      "no server has the path, a file to change does not exist, or a local file cannot be read",
    [SYSEXIT.local]: "temporary files or stdout cannot be written, or a local file changed during the upload",
    [SYSEXIT.again]:
      "another change was deployed first, the deadline passed, or an `after` hook failed; try again or use `--redo`",
    [SYSEXIT.refused]: "a server rejected the change, or none of your keys has read access",
  },
  uploads: true,
  parse,
  run: withSigningKeys(patch),
});

function parse({ dir, written, changesFile }: OptionValues<typeof OPTIONS>, hosts: readonly string[]) {
  const path = parseDirOption(dir, parseDestination);
  if (!path.ok) return path;
  const changes: PatchChange[] = [];
  for (const { name, text } of written) {
    const change = parsePatchChange(name, byteStringOfText(text), "--");
    if (!change.ok) return errorResult("usage", `--${name} ${quoted(text)}: ${change.detail}`);
    changes.push(change.value);
  }
  if (changes.length === 0 && changesFile === null)
    return errorResult("see_help", "nothing to change: add --put LOCAL:PATH or another change");
  return combineResults({ path, changes: okResult(changes), clusters: parseSingleCluster(hosts) });
}

async function patch(
  command: PatchCommand,
  reporter: Reporter,
  keys: readonly SigningKey[],
): Promise<number> {
  const changes = await loadChanges(command);
  if (typeof changes === "string") return failWithReason(reporter, "usage", changes);
  const filterTree = createTreeFilters(command, reporter);
  const first = await expandPatch(changes, undefined, filterTree);
  if (!first.ok) return failWithReason(reporter, "source", first.detail);
  const trust = await loadTrustPolicy(command, command.path, keys);
  if (!trust.ok) return failWithReason(reporter, "keys", trust.detail);
  const run: PatchRun = {
    filterTree,
    command,
    reporter,
    changes,
    trust: trust.value,
    expanded: first.value,
    scans: 1,
    directory: null,
  };
  return runWithCleanup(
    () => applyPatch(run, keys),
    () => removeStagingDirectory(run),
  );
}

async function applyPatch(run: PatchRun, keys: readonly SigningKey[]): Promise<number> {
  const { command, reporter } = run;
  const { path, redo, oldImage } = command;
  const session = createReplaceSession(command, {
    keys,
    reporter,
    trust: () => run.trust,
    connections: 1,
    rewriteReport: (report) => rewriteScanReport(report, path, run.expanded),
  });
  const settings = {
    ...replaceSettingsOf(command),
    redo,
    oldImage,
    ...(command.dryRun ? { waitMs: 0 } : {}),
  };
  const change = await runUpdateRoutine(
    applyChange(settings, {
      prepare: (base) => locally(() => stagePatch(run, base)),
      beforeRedo(attempt) {
        session.reportFinished(attempt.result);
        // A competing deployment won but already contains our edits. Drop the edits, so that a rename is not applied
        // twice, and retry only to collect the servers' confirmations.
        if (attempt.isIncluded) run.expanded = { ...run.expanded, edits: [], entries: new Map() };
        reportRedo(reporter, path, attempt);
      },
    }),
    session.performers,
  );
  if (change.kind === "exit") return change.exit;
  if (change.kind === "unreadable") return failRead(command, reporter, path, change.error);
  if (change.kind === "revoked") {
    const { code, message } = await describeRefusedBase(path, change.base);
    return reporter.fail(code, message, SYSEXIT.data);
  }
  if (change.kind === "mismatch") {
    const winner = change.current;
    return reporter.fail("superseded", formatOldImageMismatch(command, winner), SYSEXIT.again, { winner });
  }
  session.reportResult(change.result, change.base);
  const { outcome } = change.result;
  if (!("by" in outcome)) return replaceExitStatusOf(change.result);
  const message = `${formatSuperseded(path, displayId(reporter, outcome.by))}: run the command again, or use --redo`;
  return reporter.fail("superseded", message, SYSEXIT.again, { winner: outcome.by });
}

/** Applies the changes to a version, and copies the local files that they need to a new staging directory. */
async function stagePatch(run: PatchRun, base: BaseVersion): Promise<PreparedChange<number>> {
  const { command, reporter, expanded } = run;
  const fail = (code: SysexitReason, message: string): PreparedChange<number> => ({
    kind: "exit",
    exit: failWithReason(reporter, code, message),
  });
  const edited = editBaseVersion(run, base);
  if (typeof edited === "number") return { kind: "exit", exit: edited };
  const refusal = await checkSignerOfRead(trustScopeOf(command, command.path), base, run.trust, reporter);
  if (refusal !== null) return fail("not_signed", refusal);
  removeStagingDirectory(run);
  const temporary = createTemporaryDirectory("ciruela-patch-");
  if (!temporary.ok) return fail(temporary.code, temporary.detail);
  const directory = temporary.value;
  run.directory = directory;
  const staged = await stagePatchFiles(edited, expanded, directory, run.scans);
  if (!staged.ok) return fail(staged.code, staged.detail);
  if (staged.value !== null) {
    // A local file changed while it was being copied.
    const message = await awaitRescan(staged.value, run.scans++, reporter);
    if (message !== null) return fail("source_changed", message);
    const rescanned = await expandPatch(run.changes, expanded, run.filterTree);
    if (!rescanned.ok) return fail("source", rescanned.detail);
    run.expanded = rescanned.value;
    return { kind: "retry" };
  }
  run.scans = 1;
  if (IS_WINDOWS) {
    const added = edited.puts.filter(({ path, executable }) => !executable && findFile(base.index, path) < 0);
    warnAboutUnmarkedPrograms(
      added.map(({ path }) => path),
      (path) => join(directory, textOfPath(path)),
      "--set-exec PATH",
      reporter,
    );
  }
  if (command.dryRun) return { kind: "exit", exit: await dryRun(base, edited, directory, reporter) };
  const missing = await stageForLegacyServers(command, base, edited, directory);
  if (missing !== null) return fail(missing.code, missing.detail);
  const baseText = { text: base.text, runs: edited.runs };
  return { kind: "ready", source: { source: directory as RootName, base: edited.base, baseText } };
}

/** Applies the changes to the index of a version. If that is impossible, reports why and returns the exit status. */
function editBaseVersion(
  { command, reporter, changes, expanded }: PatchRun,
  { index }: BaseVersion,
): EditResult | number {
  const { path, changesFile } = command;
  if (index.hashName !== "blake2b/256" || index.blockBytes !== BLOCK_BYTES)
    return failRead(command, reporter, path, errorResult("unsupported"));
  const suspiciousName = findSuspiciousTarget(changes, index);
  if (suspiciousName !== null)
    return failWithReason(reporter, "usage", `--changes ${quoted(changesFile ?? "")}: ${suspiciousName}`);
  const edited = applyEdits(index, expanded.edits);
  if (edited.ok) return edited.value;
  const change = changes[expanded.changeOf[Number(edited.detail)] ?? 0];
  const advice = edited.code === "no_such_entry" ? suspiciousNameHint(change) : "";
  const message = `${path}: ${formatChange(change)}: ${edited.code}: ${formatReasonText(CHANGE_REASONS[edited.code])}${advice}`;
  return reporter.fail(
    edited.code,
    message,
    edited.code === "no_such_entry" ? SYSEXIT.noInput : SYSEXIT.data,
  );
}

function removeStagingDirectory(run: PatchRun): void {
  if (run.directory !== null) removeQuietly(run.directory);
  run.directory = null;
}

/** Returns the changes from the command line followed by those in the `--changes` file, or an error message. */
async function loadChanges({ changes, changesFile }: PatchCommand): Promise<readonly PatchChange[] | string> {
  if (changesFile === null) return changes;
  const name = `--changes ${quoted(changesFile)}`;
  try {
    const stream = changesFile === "-" ? process.stdin : openReadStream(changesFile);
    const more = parseChangesFile(byteString(await buffer(stream)));
    if (!more.ok) return `${name}: ${more.detail}`;
    const suspiciousName = findSuspiciousSource(more.value);
    return suspiciousName === null ? [...changes, ...more.value] : `${name}: ${suspiciousName}`;
  } catch (error) {
    return `${name} cannot be read (${errnoOf(error)}): give a readable file, or - for stdin`;
  }
}

async function dryRun(
  { index }: BaseVersion,
  { base }: EditResult,
  directory: string,
  reporter: Reporter,
): Promise<number> {
  const staged = await scanDirectoryIndex(directory);
  if (!staged.ok) return reporter.fail("source", staged.detail, SYSEXIT.local);
  const patchedIndex = await buildIndex(adoptWrittenFiles(overlay(base, staged.value), index, staged.value));
  printDifferences(differencesBetween(index, patchedIndex), reporter);
  if (reporter.terminal !== undefined) {
    const change = `from ${shortId(index.image)} to ${shortId(patchedIndex.image)}`;
    const size = `${formatBytes(staged.value.totalBytes)} of local files`;
    reporter.terminal.conclude([
      `Dry run: would change the version ${change} (${size}). Nothing was changed.`,
    ]);
    return SYSEXIT.ok;
  }
  const amount = `${pluralise(staged.value.totalBytes, "byte")} read from local files`;
  reporter.note(
    `the version would change from ${index.image} to ${patchedIndex.image}; ${amount}`,
    jsonObject("dry_run of patch", {
      image: patchedIndex.image,
      old_image: index.image,
      bytes: staged.value.totalBytes,
    }),
  );
  return SYSEXIT.ok;
}

/**
 * Stages renamed, copied and newly executable files, because 0.6.12 servers request them from the client. Returns null
 * on success.
 */
async function stageForLegacyServers(
  command: PatchCommand,
  { index, text, entryPoints }: BaseVersion,
  { base, runs }: EditResult,
  directory: string,
): Promise<ErrorResult<"unreachable" | "local_disk"> | null> {
  const { path } = command;
  const files = legacyRequestsOf(base, index, runs);
  const before = { path, index, text, entryPoints };
  if (files.length === 0 || !(await areAllServersLegacy(before, command))) return null;
  try {
    const isRead = await copyFromVersion(before, command, (copy) =>
      stageRequestedFiles(base, files, directory, copy),
    );
    if (isRead) return null;
    return errorResult("unreachable", `${path}: unreachable: ${formatReasonText(READ_REASONS.unreachable)}`);
  } catch (error) {
    if (error instanceof UnstageablePath) return errorResult("local_disk", error.message);
    if (isWriteError(error)) return errorResult("local_disk", formatTemporaryFileError(error));
    throw error;
  }
}

/**
 * Rewrites scan reports to name the destination path instead of the temporary directory, and adds the skipped and
 * private local files.
 */
function rewriteScanReport(
  report: UploaderReport,
  source: string,
  { skipped, closed }: ExpandedPatch,
): UploaderReport {
  if (report.type === "scan") return { ...report, source };
  const warnings = { skipped, closed: closed.slice(0, PRIVATE_NAMES_MAX), closedCount: closed.length };
  return report.type === "scanned" ? { ...report, source, ...warnings } : report;
}

function formatChange(change: PatchChange | undefined): string {
  if (change === undefined) return "a change";
  switch (change.kind) {
    case "put":
      return `put ${quoted(textOfPath(change.local))} ${quoted(textOfPath(change.path))}`;
    case "rename":
    case "copy":
      return `${change.kind} ${quoted(textOfPath(change.from))} ${quoted(textOfPath(change.to))}`;
    case "remove":
      return `remove ${quoted(textOfPath(change.path))}`;
    case "set_exec":
      return `${change.executable ? "set" : "clear"}-exec ${quoted(textOfPath(change.path))}`;
    default:
      return unreachable(change);
  }
}
