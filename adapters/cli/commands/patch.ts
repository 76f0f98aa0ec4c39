/**
 * `ciruela patch`: changes several files of a deployed image atomically.
 *
 * The command downloads and verifies the index, applies the changes to it, and uploads the result as one conditional
 * replace. The client needs only the files that `--put` adds.
 *
 *   read -> changed -> staged -> uploading <-> polling the servers -> deployed | superseded (-> read, with --redo)
 */
import { buffer } from "node:stream/consumers";
import { Option } from "commander";
import { unreachable } from "../../../kernel/core/base/assert.ts";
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
import { errnoOf, removeQuietly } from "../../process/io/os-error.ts";
import { defineCommand, type ParsedCommand } from "../command.ts";
import { DEFAULT_STATUSES, SYSEXIT } from "../session/exit-status.ts";
import { withSigningKeys } from "../session/load-credentials.ts";
import { pluralise } from "../../plural.ts";
import { jsonObject } from "../output/json/json-schema.ts";
import { newestTimestampOf } from "../output/notices/version-origin.ts";
import { CHANGE_REASONS, READ_REASONS, formatReasonText } from "../output/reason-codes.ts";
import { formatDeployedThenReplaced, formatSuperseded } from "../output/plain/messages.ts";
import { formatBytes, quoted, shortId, textOfPath } from "../output/text-formatting.ts";
import { displayId, type Reporter } from "../output/reporter.ts";
import { combineResults, parseDirOption } from "../args/path-arguments.ts";
import { parseSingleCluster } from "../args/hosts.ts";
import {
  CONDITIONAL_REMARK,
  flag,
  ONE_CLUSTER_OPTIONS,
  OLD_IMAGE_OPTION,
  optional,
  PLAIN_OPTION,
  REDO_OPTION,
  type OptionSpec,
  TRUSTED_BASE_OPTION,
  type OptionValues,
} from "../args/options.ts";
import { parseDestination } from "../args/upload-argument.ts";
import { checkSignerOfRead } from "../workflows/trust/check-base-signer.ts";
import { printDifferences } from "../workflows/read/version-diff.ts";
import { scanDirectoryIndex, buildIndex } from "../workflows/local/local-index.ts";
import { awaitRescan } from "../workflows/update/local-snapshot.ts";
import {
  type PatchChange,
  PATCH_DIRECTIVES,
  parsePatchChange,
  parseChangesFile,
} from "../workflows/update/patch-changes.ts";
import {
  expandPatch,
  type ExpandedPatch,
  stagePatchFiles,
  stageRequestedFiles,
} from "../workflows/update/patch-staging.ts";
import {
  suspiciousNameHint,
  findSuspiciousSource,
  findSuspiciousTarget,
} from "../workflows/update/suspicious-names.ts";
import {
  withEntryPoints,
  failRead,
  type BaseVersionRead,
  checkOldImage,
  readBaseVersion,
} from "../workflows/read/read-image.ts";
import { replaceVersion } from "../workflows/update/conditional-replace.ts";
import {
  isWriteError,
  runWithCleanup,
  createTemporaryDirectory,
  formatTemporaryFileError,
} from "../workflows/local/temporary-directory.ts";
import { trustScopeOf, loadTrustPolicy } from "../workflows/trust/trusted-keys.ts";
import { areAllServersLegacy, copyFromVersion } from "../workflows/upload/legacy-block-prefetch.ts";

const PRIVATE_NAMES_MAX = 100; // Maximum number of private file names in a warning, the same limit as for a directory upload.

type BaseVersion = Extract<BaseVersionRead, { ok: true }>;
type ChangeArguments = readonly { readonly name: string; readonly text: string }[];

/**
 * The change options, such as `--put` and `--remove`. They all append to one list, which preserves their command-line
 * order.
 */
const CHANGE_OPTIONS: OptionSpec<ChangeArguments> = {
  options: Object.entries(PATCH_DIRECTIVES).map(([name, [form, about]]) =>
    new Option(`--${name} <${form}>`, `${about}; can be repeated`).argParser(
      (text, before?: ChangeArguments) => [...(before ?? []), { name, text }],
    ),
  ),
  absent: [],
};
const OPTIONS = {
  ...ONE_CLUSTER_OPTIONS,
  written: CHANGE_OPTIONS,
  changesFile: optional("--changes <FILE>", "read more changes from FILE, or from stdin if FILE is -"),
  redo: REDO_OPTION,
  oldImage: OLD_IMAGE_OPTION,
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
      "a change cannot be applied, a server sent invalid data, or the current version is not signed by a key in `--trusted-keys`",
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
  if (typeof changes === "string") return reporter.fail("usage", changes, SYSEXIT.usage);
  const first = await expandPatch(changes);
  if (!first.ok) return reporter.fail("source", first.detail, SYSEXIT.noInput);
  const trust = await loadTrustPolicy(command, command.path, keys);
  if (!trust.ok) return reporter.fail("keys", trust.detail, SYSEXIT.config);
  const { path } = command;
  let expanded = first.value;
  let redosLeft = command.redo;
  let scans = 1;
  /**
   * Scans the local files again after one has changed. Returns null if the attempt can be retried, or else an exit
   * status.
   */
  const rescan = async (changed: Buffer): Promise<number | null> => {
    const refusal = await awaitRescan(changed, scans++, reporter);
    if (refusal !== null) return reporter.fail("source_changed", refusal, SYSEXIT.local);
    const rescanned = await expandPatch(changes, expanded);
    if (!rescanned.ok) return reporter.fail("source", rescanned.detail, SYSEXIT.noInput);
    expanded = rescanned.value;
    return null;
  };
  for (;;) {
    const baseVersion = await readBaseVersion(
      command,
      { kind: "index" },
      trust.value,
      reporter,
      command.dryRun ? { waitMs: 0 } : {},
    );
    if (!baseVersion.ok) return failRead(reporter, path, baseVersion);
    if (baseVersion.index.hashName !== "blake2b/256" || baseVersion.index.blockBytes !== BLOCK_BYTES)
      return failRead(reporter, path, errorResult("unsupported"));
    const mismatch = checkOldImage(command, baseVersion.index.image);
    if (mismatch !== null)
      return reporter.fail("superseded", mismatch, SYSEXIT.again, { winner: baseVersion.index.image });
    const suspiciousName = findSuspiciousTarget(changes, baseVersion.index);
    if (suspiciousName !== null)
      return reporter.fail(
        "usage",
        `--changes ${quoted(command.changesFile ?? "")}: ${suspiciousName}`,
        SYSEXIT.usage,
      );
    const edited = applyEdits(baseVersion.index, expanded.edits);
    if (!edited.ok) {
      const change = changes[expanded.changeOf[Number(edited.detail)] ?? 0];
      const advice = edited.code === "no_such_entry" ? suspiciousNameHint(change) : "";
      const message = `${path}: ${formatChange(change)}: ${edited.code}: ${formatReasonText(CHANGE_REASONS[edited.code])}${advice}`;
      return reporter.fail(
        edited.code,
        message,
        edited.code === "no_such_entry" ? SYSEXIT.noInput : SYSEXIT.data,
      );
    }
    const refusal = await checkSignerOfRead(trustScopeOf(command, path), baseVersion, trust.value, reporter);
    if (refusal !== null) return reporter.fail("not_signed", refusal, SYSEXIT.data);
    const temporary = createTemporaryDirectory("ciruela-patch-");
    if (!temporary.ok) return reporter.fail(temporary.code, temporary.detail, SYSEXIT.local);
    const directory = temporary.value;
    /** Stages and uploads the patch once. Returns the exit status, or null if the patch must be applied again. */
    const attempt = async (): Promise<number | null> => {
      const staged = await stagePatchFiles(edited.value, expanded, directory, scans);
      if (!staged.ok) {
        const status = staged.code === "source" ? SYSEXIT.noInput : SYSEXIT.local;
        return reporter.fail(staged.code, staged.detail, status);
      }
      if (staged.value !== null) return await rescan(staged.value);
      scans = 1;
      if (command.dryRun) return await dryRun(baseVersion, edited.value, directory, reporter);
      const missing = await stageForLegacyServers(command, baseVersion, edited.value, directory);
      if (missing !== null) {
        const status = missing.code === "local_disk" ? SYSEXIT.local : SYSEXIT.unreachable;
        return reporter.fail(missing.code, missing.detail, status);
      }
      const { index, origin, entryPoints } = baseVersion;
      const source = {
        source: directory as RootName,
        base: edited.value.base,
        baseText: { text: baseVersion.text, runs: edited.value.runs },
        newest: newestTimestampOf(origin),
        oldImage: index.image,
      };
      const result = await replaceVersion(withEntryPoints(command, entryPoints), source, keys, {
        reporter,
        redosLeft,
        arriving: origin.arriving?.image ?? null,
        change: { before: index, base: edited.value.base, directory, trust: trust.value },
        rewriteReport: (report) => rewriteScanReport(report, path, expanded),
      });
      if (!("by" in result)) return result.status;
      const message = formatSuperseded(path, displayId(reporter, result.by));
      if (result.kind === "superseded")
        return reporter.fail(
          "superseded",
          `${message}: run the command again, or use --redo`,
          SYSEXIT.again,
          {
            winner: result.by,
          },
        );
      // A competing deployment won but already contains our edits. Drop the edits, so that a rename is not applied
      // twice, and retry only to collect the servers' confirmations.
      if (result.isIn === true) expanded = { ...expanded, edits: [], entries: new Map() };
      redosLeft -= 1;
      reporter.note(
        result.isIn === true
          ? formatDeployedThenReplaced(path, displayId(reporter, result.by))
          : `${message}: reapplying your change on top of it`,
      );
      return null;
    };
    const status = await runWithCleanup(attempt, () => removeQuietly(directory));
    if (status !== null) return status;
  }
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
  const patchedIndex = await buildIndex(overlay(base, staged.value));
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
