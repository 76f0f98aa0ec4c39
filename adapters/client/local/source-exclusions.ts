/**
 * Applies exclusions to the directories that the user names, and refuses a source that would publish a secret or a broken file.
 *
 * Only a walk that carries rules reads ignore files. The temporary directories of `edit`, `put-file`, `patch` and mounts
 * are therefore uploaded whole, even if they contain a `.ciruelaignore`.
 */
import { existsSync, realpathSync } from "node:fs";
import { join, resolve } from "node:path";
import type { ExposedFile } from "../../../kernel/client/deployment/guards.ts";
import { type ErrorResult, type Result, errorResult, okResult } from "../../../kernel/core/base/result.ts";
import { type ByteString, byteStringOfText } from "../../../kernel/core/base/text.ts";
import { fileCount } from "../../../kernel/core/index/accessors.ts";
import {
  type AppliedExclusions,
  createExclusionTest,
  type ExclusionRules,
  IGNORE_FILE_NAME,
  parseIgnoreFile,
  type PatternList,
} from "../../../kernel/storage/source/exclusions.ts";
import type { DiskResult } from "../../../kernel/storage/disk-results.ts";
import { readTextFile } from "../../config/text-file.ts";
import { pathWithin } from "../../process/io/path-within.ts";
import type { Storage } from "../../runtime/ports.ts";
import { jsonObject } from "../report/json-schema.ts";
import type { SourceRefusalCode } from "../report/notices/upload-messages.ts";
import { type Reporter, printWarning } from "../report/reporter.ts";
import { printable, quoted, shellQuote, textOfPath } from "../report/text-formatting.ts";
import { CLUSTERS_DIRECTORY_NAME, PROJECT_FILE_NAME } from "../project/target.ts";
import type { UploadSettings } from "../settings.ts";
import type { WARNING_REASONS } from "../report/warning-codes.ts";
import { describeDanglingLinks, findDanglingLinks } from "./dangling-links.ts";
import { tableOfTree } from "./entry-table.ts";
import { describeIncompleteFiles, findIncompleteFiles } from "./incomplete-files.ts";
import { createConsentTest } from "./named-entries.ts";
import { describePatternMistakes } from "./pattern-mistakes.ts";
import { precompose } from "./precompose.ts";
import { findRewrittenFiles } from "./rewritten-files.ts";
import { describeExposedFiles, summariseNames } from "./sensitive-files.ts";
import { listingOf, type SourceListing } from "./source-listing.ts";
import { findSourceSecrets, localFileOf, type ScannedSource } from "./source-secrets.ts";
import { describeRewrittenFiles } from "./rewritten-warnings.ts";

export type ExclusionOptions = Pick<UploadSettings, "project" | "copyOutsideLinks"> & {
  readonly exclude: readonly string[];
  readonly dryRun?: boolean;
};

/** The outcome of scanning one directory with exclusions. */
export type ExclusionReport = AppliedExclusions &
  ScannedSource & {
    /** Where the source is placed within the version, such as `/assets`, or empty at its root. */
    readonly prefix: string;
    readonly listing: SourceListing;
    readonly hasFiles: boolean;
  };

export type SourceRefusal = ErrorResult<SourceRefusalCode>;

/** The reasons to refuse a source. Mistaken patterns and broken entries are clauses of the message. */
type SourceFaults = {
  readonly secrets: readonly ExposedFile[];
  readonly mistakes: readonly string[];
  readonly broken: readonly string[];
};

const ROOT = "/" as ByteString;
/** Every other pattern takes precedence over this list. */
const GIT_DATA = listOf([".git" as ByteString], "");

/**
 * Returns the rules that apply before a source is read: the options, and the ignore files above the source, up to the
 * project directory or, without a target, the working directory.
 */
export function loadExclusionRules(
  source: string,
  options: ExclusionOptions,
): Result<ExclusionRules, "ignore_file"> {
  const { project, exclude } = options;
  const top = project?.directory ?? ".";
  const parts = ((existsSync(source) ? innerPath(top, source) : null) ?? "")
    .split("/")
    .filter((part) => part !== "");
  const files = [GIT_DATA];
  // The ignore file in a cluster directory excludes its files, but cannot exclude the directory itself.
  if (existsSync(join(source, CLUSTERS_DIRECTORY_NAME)))
    files.push(listOf([byteStringOfText(`/${CLUSTERS_DIRECTORY_NAME}/`)], ""));
  for (let depth = 0; depth < parts.length; depth++) {
    const patterns = readIgnoreFile(join(top, ...parts.slice(0, depth), IGNORE_FILE_NAME));
    if (!patterns.ok) return patterns;
    if (patterns.value !== null) files.push(listOf(patterns.value, parts.slice(depth).join("/")));
  }
  // A target's patterns are relative to its source, even if the command scans only a part of that source.
  const targetSource = project?.source ?? null;
  const overrides = [
    listOf(
      (project?.exclude ?? []).map(byteStringOfText),
      (targetSource === null ? null : innerPath(targetSource, source)) ?? "",
    ),
    listOf(exclude.map(byteStringOfText), ""),
  ];
  return okResult({ files, overrides: overrides.filter(({ patterns }) => patterns.length > 0) });
}

/** Returns the exclusions of a target, for a version that has no local source. */
export function destinationRulesOf(project: UploadSettings["project"]): ExclusionRules {
  return {
    files: [],
    overrides: project?.exclude.length ? [listOf(project.exclude.map(byteStringOfText), "")] : [],
  };
}

/** Returns the path of `source` inside `directory`, as written or after resolving symbolic links, or else null. */
function innerPath(directory: string, source: string): string | null {
  try {
    return (
      pathWithin(resolve(directory), resolve(source)) ??
      pathWithin(realpathSync(directory), realpathSync(source))
    );
  } catch {
    return null; // The scan reports a missing source.
  }
}

function listOf(patterns: readonly ByteString[], outerPath: string): PatternList {
  return { patterns, directory: ROOT, outerPath: byteStringOfText(outerPath === "" ? "" : `${outerPath}/`) };
}

/** Returns the lines of an ignore file, or null if it does not exist. */
export function readIgnoreFile(file: string): Result<readonly ByteString[] | null, "ignore_file"> {
  const read = readTextFile(file);
  if (read.kind === "missing") return okResult(null);
  const lines = read.kind === "read" ? parseIgnoreFile(read.bytes) : `is ${read.what}: ${read.remedy}`;
  return typeof lines === "string" ? errorResult("ignore_file", `${quoted(file)} ${lines}`) : okResult(lines);
}

/**
 * Returns a wrapper for the storage port that adds the rules to every walk, and fails a walk whose result must not be published.
 *
 * @param publishes false if the command only compares the source
 * @param applied receives the rules of each source
 */
export function excludingStorage(
  options: ExclusionOptions,
  reporter: Reporter,
  publishes = true,
  applied?: Map<string | null, ExclusionRules>,
): (disk: Storage) => Storage {
  const review = createSourceReviewer(options, reporter, publishes);
  return (disk) => ({
    run(request, done) {
      if (request.kind !== "walk") return disk.run(request, done);
      const source = request.root;
      const rules = loadExclusionRules(source, options);
      if (!rules.ok) return void setImmediate(done, rules satisfies DiskResult);
      disk.run({ ...request, rules: rules.value }, (result) => {
        if (!result.ok || result.value.kind !== "tree" || result.value.exclusions === undefined)
          return done(result);
        const { tree, exclusions, closed } = result.value;
        applied?.set(source, exclusions.rules);
        const views = { listing: listingOf(tree), table: tableOfTree(tree), hasFiles: fileCount(tree) > 0 };
        done(review({ source, prefix: "", ...exclusions, closed, ...views }) ?? result);
      });
    },
  });
}

/**
 * Returns a function that prints warnings and, in a dry run, the excluded entries, and returns the reason to refuse the
 * source, if any. A rescan repeats no message.
 */
export function createSourceReviewer(
  { dryRun = false, project, copyOutsideLinks }: ExclusionOptions,
  reporter: Reporter,
  publishes = true,
): (report: ExclusionReport) => SourceRefusal | null {
  const printed = new Set<string>();
  const isNew = (line: string): boolean => !printed.has(line) && printed.add(line).has(line);
  const warn = (reason: keyof typeof WARNING_REASONS, message: string): void => {
    if (isNew(message)) printWarning(reporter, { reason, message });
  };
  return (report) => {
    const { source, rules, excluded, hasFiles } = report;
    const localPath = (path: ByteString): string => join(source, textOfPath(path));
    const mistakes = describePatternMistakes(report, project?.directory ?? ".");
    for (const path of dryRun ? excluded : []) {
      const line = `excluded ${printable(localPath(path))}`;
      if (isNew(line)) reporter.data(line, jsonObject("excluded", { source, path: textOfPath(path) }));
    }
    if (!hasFiles && excluded.length > 0)
      warn(
        "ignore_pattern",
        `${quoted(source)}: the exclusions leave no files; --dry-run lists what is excluded`,
      );
    if (!publishes) {
      for (const message of mistakes) warn("ignore_pattern", message);
      return null;
    }
    const secrets = findSourceSecrets(report, copyOutsideLinks === true);
    const broken = describeBrokenEntries(report, copyOutsideLinks);
    if (secrets.length + mistakes.length + broken.length > 0)
      return describeRefusal(report, { secrets, mistakes, broken }, project !== undefined);
    const omitted = dryRun ? [] : findOmittedGitData(report);
    const note = `note: the scan leaves out Git data: ${summariseNames(omitted, (path) => quoted(localPath(path)))}; to deploy it, add the pattern !.git`;
    if (omitted.length > 0 && isNew(note)) reporter.note(note);
    const rewritten = findRewrittenFiles(source, report.table, rules);
    for (const { reason, message } of describeRewrittenFiles(rewritten, localPath, source, dryRun))
      warn(reason, message);
    return null;
  };
}

/** Returns the entries that only the built-in pattern excludes. */
function findOmittedGitData({ rules, excluded }: ExclusionReport): readonly ByteString[] {
  // The rules have passed through a thread, so the built-in list is known only by its position.
  const isExcludedByUser = createExclusionTest({ ...rules, files: rules.files.slice(1) }, precompose);
  return excluded.filter((path) => /\/\.git\/?$/.test(path) && !isExcludedByUser(path));
}

/** Returns one clause for each kind of entry that would be broken on the servers, and then the override. */
function describeBrokenEntries(report: ExclusionReport, copiesLinks: boolean | undefined): readonly string[] {
  const { source, prefix, rules, table, excluded, listing } = report;
  const nameOf = (path: ByteString): string => quoted(join(source, textOfPath(path)));
  const isIntended = createConsentTest(rules);
  const links = findDanglingLinks(source, listing, report, prefix);
  const files = findIncompleteFiles(table, excluded, (path) => localFileOf(source, path)).filter(
    ({ path }) => !isIntended(path, false),
  );
  const [first] = [...links, ...files];
  if (first === undefined) return [];
  return [
    ...(links.length > 0 ? [describeDanglingLinks(links, nameOf, copiesLinks)] : []),
    ...describeIncompleteFiles(files, nameOf),
    `to publish an entry as it is, name it in a negated pattern such as --exclude ${patternOf(first.path, "!")}`,
  ];
}

function patternOf(path: ByteString, prefix = ""): string {
  return printable(shellQuote(`${prefix}${textOfPath(path).replace(/[*?[\\]| $/g, "\\$&")}`));
}

function describeRefusal(
  { source }: ExclusionReport,
  { secrets, mistakes, broken }: SourceFaults,
  hasTarget: boolean,
): SourceRefusal {
  const [first] = secrets;
  if (first === undefined && broken.length === 0)
    return errorResult("ignore_pattern", `nothing was uploaded: ${mistakes.join("; ")}`);
  const refusal = "nothing was uploaded, because that would publish";
  if (first === undefined)
    return errorResult("broken_source", `${refusal} ${[...broken, ...mistakes].join("; ")}`);
  const files = describeExposedFiles(secrets, (path) => quoted(join(source, textOfPath(path))));
  const unused =
    !hasTarget && existsSync(PROJECT_FILE_NAME)
      ? ` (the exclusions in ${PROJECT_FILE_NAME} apply only if you use --target instead of a host)`
      : "";
  const remedy = `exclude each with a pattern such as ${patternOf(first.path)} in --exclude or .ciruelaignore${unused}, or publish a file on purpose with a negated pattern such as ${patternOf(first.path, "!")}`;
  const others = broken.length > 0 ? [`it would also publish ${broken.join("; ")}`] : [];
  return errorResult("sensitive_file", `${refusal} ${[files, ...mistakes, remedy, ...others].join("; ")}`);
}
