/**
 * Applies exclusions to the directories that the user names, and reports on each scan.
 *
 * Only a walk that carries rules reads ignore files. The temporary directories of `edit`, `put-file`, `patch` and mounts
 * are therefore uploaded whole, even if they contain a `.ciruelaignore`.
 */
import { existsSync, realpathSync } from "node:fs";
import { join, resolve } from "node:path";
import { type Result, errorResult, okResult } from "../../../kernel/core/base/result.ts";
import { type ByteString, byteStringOfText } from "../../../kernel/core/base/text.ts";
import { fileCount } from "../../../kernel/core/index/accessors.ts";
import {
  type AppliedExclusions,
  type ExclusionRules,
  IGNORE_FILE_NAME,
  parseIgnoreFile,
  type PatternList,
} from "../../../kernel/storage/source/exclusions.ts";
import type { DiskResult } from "../../../kernel/storage/disk-results.ts";
import { readTextFile } from "../../config/text-file.ts";
import { pathWithin } from "../../process/io/path-within.ts";
import type { Storage } from "../../runtime/ports.ts";
import { findPatternMistake, type PatternMistake } from "../input/exclude-pattern.ts";
import { jsonObject } from "../report/json-schema.ts";
import { type Reporter, printWarning } from "../report/reporter.ts";
import { printable, quoted, textOfPath } from "../report/text-formatting.ts";
import { CLUSTERS_DIRECTORY_NAME, PROJECT_FILE_NAME } from "../project/target.ts";
import type { UploadSettings } from "../settings.ts";
import type { WARNING_REASONS } from "../report/warning-codes.ts";
import { findDanglingLinks, LEAVES_SOURCE } from "./dangling-links.ts";
import { baseDirectoryOf, createPatternCorrector } from "./ineffective-patterns.ts";
import { type EntryTable, findRewrittenFiles, tableOfTree } from "./rewritten-files.ts";
import {
  findSensitiveEntries,
  type SourceEntry,
  summariseNames,
  suspectEntriesOf,
} from "./sensitive-files.ts";
import { listedEntryOf, listingOf, type SourceListing } from "./source-listing.ts";
import { describeRewrittenFiles } from "./rewritten-warnings.ts";

export type ExclusionOptions = Pick<UploadSettings, "project" | "copyOutsideLinks"> & {
  readonly exclude: readonly string[];
  readonly dryRun?: boolean;
};

/** The outcome of scanning one directory with exclusions. */
export type ExclusionReport = AppliedExclusions & {
  readonly source: string;
  /** Where the source is placed within the version, such as `/assets`, or empty at its root. */
  readonly prefix: string;
  readonly listing: SourceListing;
  /** The included entries that may be sensitive. */
  readonly suspects: Iterable<SourceEntry>;
  readonly table: EntryTable;
  readonly hasFiles: boolean;
};

const ROOT = "/" as ByteString;
const MISTAKES_SHOWN_MAX = 10;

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
  const files: PatternList[] = [];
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
 * Returns a wrapper for the storage port that adds the rules to every walk, and reports on its result.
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
  const report = createExclusionReporter(options, reporter, publishes);
  return (disk) => ({
    run(request, done) {
      if (request.kind !== "walk") return disk.run(request, done);
      const source = request.root;
      const rules = loadExclusionRules(source, options);
      if (!rules.ok) return void setImmediate(done, rules satisfies DiskResult);
      disk.run({ ...request, rules: rules.value }, (result) => {
        if (result.ok && result.value.kind === "tree" && result.value.exclusions !== undefined) {
          const { tree, exclusions } = result.value;
          applied?.set(source, exclusions.rules);
          const [listing, suspects, table] = [listingOf(tree), suspectEntriesOf(tree), tableOfTree(tree)];
          report({
            source,
            prefix: "",
            ...exclusions,
            listing,
            suspects,
            table,
            hasFiles: fileCount(tree) > 0,
          });
        }
        done(result);
      });
    },
  });
}

/** Returns a function that prints warnings and, in a dry run, the excluded entries. A rescan repeats nothing. */
export function createExclusionReporter(
  { dryRun = false, project, copyOutsideLinks }: ExclusionOptions,
  reporter: Reporter,
  publishes = true,
): (report: ExclusionReport) => void {
  const printed = new Set<string>();
  const isNew = (line: string): boolean => !printed.has(line) && printed.add(line).has(line);
  const warn = (reason: keyof typeof WARNING_REASONS, message: string): void => {
    if (isNew(message)) printWarning(reporter, { reason, message });
  };
  return (report) => {
    const { source, prefix, rules, excluded, listing, suspects, hasFiles } = report;
    const localPath = (path: ByteString): string => join(source, textOfPath(path));
    for (const message of describeMistakes(report, project?.directory ?? "."))
      warn("ignore_pattern", message);
    for (const path of dryRun ? excluded : []) {
      const line = `excluded ${printable(localPath(path))}`;
      if (isNew(line)) reporter.data(line, jsonObject("excluded", { source, path: textOfPath(path) }));
    }
    if (!hasFiles && excluded.length > 0)
      warn(
        "ignore_pattern",
        `${quoted(source)}: the exclusions leave no files; --dry-run lists what is excluded`,
      );
    if (!publishes) return;
    const verb = dryRun ? "would publish" : "publishing";
    const links = findDanglingLinks(source, listing, report, prefix);
    if (links.length > 0) {
      const names = summariseNames(links, ({ path, cause }) => `${quoted(localPath(path))} ${cause}`);
      const fix =
        !links.some(({ cause }) => cause === LEAVES_SOURCE) || copyOutsideLinks === undefined
          ? "replace each link with a copy"
          : copyOutsideLinks
            ? "create the missing targets, which cannot be copied"
            : "use --copy-outside-links, replace each link with a copy";
      warn(
        "dangling_link",
        `${verb} symbolic links without their targets: ${names}; ${fix}, or add the pattern !NAME if the servers have its target`,
      );
    }
    const rewritten = findRewrittenFiles(source, report.table, rules);
    for (const { reason, message } of describeRewrittenFiles(rewritten, localPath, source, dryRun))
      warn(reason, message);
    const unused =
      project === undefined && existsSync(PROJECT_FILE_NAME)
        ? ` (the exclusions in ${PROJECT_FILE_NAME} apply only if you use --target instead of a host)`
        : "";
    for (const [{ description, remedy }, paths] of findSensitiveEntries(source, suspects, rules)) {
      const names = summariseNames(paths, (path) => quoted(localPath(path)));
      warn("sensitive_file", `${verb} ${description}: ${names}; ${remedy}${unused}`);
    }
  };
}

/** Describes the patterns that probably do not match what was intended, up to a limit. */
function describeMistakes(
  { source, rules, excluded, listing }: ExclusionReport,
  top: string,
): readonly string[] {
  const entries = { included: listing.entries, excluded: excluded.map(listedEntryOf) };
  const messages: string[] = [];
  for (const list of [...rules.overrides, ...rules.files]) {
    const base = baseDirectoryOf(source, list);
    const file = rules.overrides.includes(list) ? null : printable(join(base, IGNORE_FILE_NAME));
    const correct = createPatternCorrector(source, list, entries, top);
    const describeEffect = (bytes: ByteString): PatternMistake | null => {
      const correction = correct(bytes);
      if (correction === null) return null;
      const [pattern, example] = [quoted(textOfPath(correction.pattern)), textOfPath(correction.example)];
      const advice = `${pattern} to match ${quoted(join(source, example))}`;
      return correction.mistake === "list"
        ? {
            what: "matches nothing, because it is not a list",
            remedy: `write one pattern for each, such as ${advice}`,
          }
        : { what: `matches nothing, because it is relative to ${quoted(base)}`, remedy: `use ${advice}` };
    };
    for (const [at, bytes] of list.patterns.entries()) {
      if (messages.length === MISTAKES_SHOWN_MAX) return messages;
      const pattern = Buffer.from(bytes, "latin1").toString("utf8");
      if (/^\s*(?:#|$)|\r/.test(pattern)) continue;
      // The parsers of the command line and the project file have already rejected misspelt patterns.
      const mistake = (file === null ? null : findPatternMistake(pattern)) ?? describeEffect(bytes);
      const place = file === null ? "" : `${file}:${at + 1}: `;
      if (mistake !== null)
        messages.push(`${place}the pattern ${quoted(pattern)} ${mistake.what}: ${mistake.remedy}`);
    }
  }
  return messages;
}
