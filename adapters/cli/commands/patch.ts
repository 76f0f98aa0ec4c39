/**
 * `ciruela patch`: changes several files of a deployed image atomically.
 *
 * This file supplies the local files and prints the result. `adapters/client/patch/apply-patch.ts` does the rest.
 */
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { Option } from "commander";
import type { BaseVersion } from "../../../kernel/client/update/read-base.ts";
import { unreachable } from "../../../kernel/core/base/assert.ts";
import { differencesBetween } from "../../../kernel/core/index/trees/difference.ts";
import type { EditResult } from "../../../kernel/core/index/trees/edit.ts";
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import { okResult, errorResult } from "../../../kernel/core/base/result.ts";
import { byteString, byteStringOfText } from "../../../kernel/core/base/text.ts";
import { openReadStream } from "../../process/io/open-read-stream.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { errnoOf } from "../../process/io/os-error.ts";
import { defineCommand, type ParsedCommand } from "../command.ts";
import { DEFAULT_STATUSES, SYSEXIT } from "../session/exit-status.ts";
import { withSigningKeys } from "../session/load-credentials.ts";
import { pluralise } from "../../plural.ts";
import { jsonObject } from "../../client/report/json-schema.ts";
import { formatBytes, quoted, shortId, textOfPath } from "../../client/report/text-formatting.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import { combineResults, parseDirOption } from "../args/path-arguments.ts";
import { parseSingleCluster } from "../args/hosts.ts";
import {
  ALLOW_EMPTY_PIPE_OPTION,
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
import { awaitRescan } from "../workflows/patch/local-snapshot.ts";
import {
  type PatchChange,
  PATCH_DIRECTIVES,
  parsePatchChange,
  parseChangesFile,
} from "../workflows/patch/patch-changes.ts";
import { expandPatch, type ExpandedPatch, stagePatchFiles } from "../workflows/patch/patch-staging.ts";
import {
  suspiciousNameHint,
  findSuspiciousSource,
  findSuspiciousTarget,
} from "../workflows/patch/suspicious-names.ts";
import { createTreeFilters, type TreeFilterFactory } from "../workflows/patch/tree-filter.ts";
import { warnAboutUnmarkedPrograms } from "../../client/local/unmarked-programs.ts";
import { IS_WINDOWS } from "../../process/platform.ts";
import { findFile } from "../../../kernel/core/index/accessors.ts";
import { recordIndex } from "../../../kernel/client/deployment/build-ids.ts";
import { parseDestination } from "../../client/input/paths.ts";
import { printDifferences } from "../output/entry-changes.ts";
import { replaceExitStatusOf, failWithReason } from "../output/failures.ts";
import { applyPatch, formatEdit, type PatchPlan, type PatchStep } from "../../client/patch/apply-patch.ts";
import { warnAboutNamedFiles } from "../../client/local/rewritten-warnings.ts";

const PRIVATE_NAMES_MAX = 100; // Maximum number of private file names in a warning, the same limit as for a directory upload.

/** The state of one `ciruela patch` across its attempts. */
type PatchRun = {
  readonly command: PatchCommand;
  readonly reporter: Reporter;
  readonly changes: readonly PatchChange[];
  readonly filterTree: TreeFilterFactory;
  expanded: ExpandedPatch;
  /** The number of the current scan of the local files. A scan is repeated if a file changes during it. */
  scans: number;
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
  allowEmpty: ALLOW_EMPTY_PIPE_OPTION,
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
      "a change cannot be applied or would publish a secret or a broken file, a server sent invalid data, or the current version is signed by a revoked or untrusted key",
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
  const first = await expandPatch(changes, undefined, filterTree, command.allowEmpty);
  if (!first.ok) return failWithReason(reporter, first.code, first.detail);
  warnAboutNamedFiles(reporter, first.value.named, command.dryRun);
  const run: PatchRun = { filterTree, command, reporter, changes, expanded: first.value, scans: 1 };
  const changeAt = (edit: number): PatchChange | undefined => changes[run.expanded.changeOf[edit] ?? 0];
  const intent = first.value.hasDirectory ? "put_tree" : "change";
  const result = await applyPatch({ ...command, intent }, reporter, keys, {
    async editsFor({ index }) {
      const suspiciousName = findSuspiciousTarget(changes, index);
      if (suspiciousName === null) return okResult(run.expanded.edits);
      return errorResult("usage", `--changes ${quoted(command.changesFile ?? "")}: ${suspiciousName}`);
    },
    describeEdit: (edit) => formatChange(changeAt(edit)),
    stage: (edited, directory, base) => stageLocalFiles(run, base, edited, directory),
    rewriteReport: (report) => rewriteScanReport(report, command.path, run.expanded),
  });
  switch (result.kind) {
    case "failed":
      return failWithReason(reporter, result.code, result.message);
    case "refused":
      return reporter.fail(result.code, result.message, SYSEXIT.data);
    case "inapplicable":
      return result.code === "no_such_entry"
        ? reporter.fail(
            result.code,
            result.message + suspiciousNameHint(changeAt(result.edit)),
            SYSEXIT.noInput,
          )
        : reporter.fail(result.code, result.message, SYSEXIT.data);
    case "unscannable":
      return reporter.fail(result.code, result.message, SYSEXIT.local);
    case "superseded":
      return reporter.fail(result.code, result.message, SYSEXIT.again, { winner: result.winner });
    case "planned":
      return printPlan(result, reporter);
    case "uploaded":
      return replaceExitStatusOf(result.upload);
    default:
      return unreachable(result);
  }
}

async function stageLocalFiles(
  run: PatchRun,
  base: BaseVersion,
  edited: EditResult,
  directory: string,
): Promise<PatchStep<null>> {
  const { reporter, expanded } = run;
  const staged = await stagePatchFiles(edited, expanded, directory, run.scans);
  if (!staged.ok) return staged;
  if (staged.value !== null) {
    // A local file changed while it was being copied.
    const message = await awaitRescan(staged.value, run.scans++, reporter);
    if (message !== null) return errorResult("source_changed", message);
    const rescanned = await expandPatch(run.changes, expanded, run.filterTree);
    if (!rescanned.ok) return rescanned;
    run.expanded = rescanned.value;
    return "retry";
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
  return okResult(null);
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

function printPlan({ index, patchedIndex, stagedBytes }: PatchPlan, reporter: Reporter): number {
  printDifferences(differencesBetween(index, patchedIndex), reporter);
  if (reporter.terminal !== undefined) {
    for (const each of [index, patchedIndex]) recordIndex(reporter.terminal.builds, each);
    const change = `from ${shortId(index.image)} to ${shortId(patchedIndex.image)}`;
    const size = `${formatBytes(stagedBytes)} of local files`;
    reporter.terminal.conclude([
      `Dry run: would change the version ${change} (${size}). Nothing was changed.`,
    ]);
    return SYSEXIT.ok;
  }
  const amount = `${pluralise(stagedBytes, "byte")} read from local files`;
  reporter.note(
    `the version would change from ${index.image} to ${patchedIndex.image}; ${amount}`,
    jsonObject("dry_run of patch", {
      image: patchedIndex.image,
      old_image: index.image,
      bytes: stagedBytes,
    }),
  );
  return SYSEXIT.ok;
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
  if (change.kind !== "put") return formatEdit(change);
  return `put ${quoted(textOfPath(change.local))} ${quoted(textOfPath(change.path))}`;
}
