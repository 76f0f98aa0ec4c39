/**
 * Applies exclusions to the directories that the user names, and reports on each scan.
 *
 * Only a walk that carries rules reads ignore files. The temporary directories of `edit`, `put-file`, `patch` and mounts
 * are therefore uploaded whole, even if they contain a `.ciruelaignore`.
 */
import { existsSync, realpathSync } from "node:fs";
import { basename, join, resolve } from "node:path";
import { type Result, errorResult, okResult } from "../../../../kernel/core/base/result.ts";
import { type ByteString, byteStringOfText } from "../../../../kernel/core/base/text.ts";
import { fileCount } from "../../../../kernel/core/index/accessors.ts";
import type { DiskResult } from "../../../../kernel/storage/disk-requests.ts";
import {
  type AppliedExclusions,
  type ExclusionRules,
  IGNORE_FILE_NAME,
  parseIgnoreFile,
  type PatternList,
} from "../../../../kernel/storage/source/exclusions.ts";
import { readTextFile } from "../../../daemon/config/values/text-file.ts";
import { pathWithin } from "../../../process/io/path-within.ts";
import type { Storage } from "../../../runtime/ports.ts";
import { findPatternMistake } from "../../args/exclude-pattern.ts";
import type { ConnectionOptions } from "../../args/options.ts";
import { jsonObject } from "../../output/json/json-schema.ts";
import type { WARNING_REASONS } from "../../output/reason-codes.ts";
import type { Reporter } from "../../output/reporter.ts";
import { printable, quoted, textOfPath } from "../../output/text-formatting.ts";
import { PROJECT_FILE_NAME } from "../../project/target.ts";
import { findSensitiveEntries, type SourceEntry, suspectEntriesOf } from "./sensitive-files.ts";

export type ExclusionOptions = ConnectionOptions & {
  readonly exclude: readonly string[];
  readonly dryRun?: boolean;
};

/** The outcome of scanning one directory with exclusions. */
export type ExclusionReport = AppliedExclusions & {
  readonly source: string;
  /** The included entries that may be sensitive. Empty if the command does not publish the source. */
  readonly suspects: Iterable<SourceEntry>;
  readonly hasFiles: boolean;
};

const ROOT = "/" as ByteString;
const NAMES_SHOWN_MAX = 5;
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
 */
export function excludingStorage(
  options: ExclusionOptions,
  reporter: Reporter,
  publishes = true,
): (disk: Storage) => Storage {
  const report = createExclusionReporter(options, reporter);
  return (disk) => ({
    run(request, done) {
      if (request.kind !== "walk") return disk.run(request, done);
      const source = request.root;
      const rules = loadExclusionRules(source, options);
      if (!rules.ok) return void setImmediate(done, rules satisfies DiskResult);
      disk.run({ ...request, rules: rules.value }, (result) => {
        if (result.ok && result.value.kind === "tree" && result.value.exclusions !== undefined) {
          const { tree, exclusions } = result.value;
          const suspects = publishes ? suspectEntriesOf(tree) : [];
          report({ source, ...exclusions, suspects, hasFiles: fileCount(tree) > 0 });
        }
        done(result);
      });
    },
  });
}

/** Returns a function that prints warnings and, in a dry run, the excluded entries. A rescan repeats nothing. */
export function createExclusionReporter(
  { dryRun = false, exclude, project }: ExclusionOptions,
  reporter: Reporter,
): (report: ExclusionReport) => void {
  const printed = new Set<string>();
  const isNew = (line: string): boolean => !printed.has(line) && printed.add(line).has(line);
  const warn = (reason: keyof typeof WARNING_REASONS, message: string): void => {
    if (isNew(message)) reporter.note(`warning: ${message}`, jsonObject("warning", { reason, message }));
  };
  return ({ source, rules, excluded, suspects, hasFiles }) => {
    const localPath = (path: ByteString): string => join(source, textOfPath(path));
    for (const message of describeMistakes(source, rules).slice(0, MISTAKES_SHOWN_MAX))
      warn("ignore_pattern", message);
    for (const message of describeSourcePrefixes(source, [...(project?.exclude ?? []), ...exclude]))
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
    const unused =
      project === undefined && existsSync(PROJECT_FILE_NAME)
        ? ` (the exclusions in ${PROJECT_FILE_NAME} apply only if you use --target instead of a host)`
        : "";
    for (const [{ description, remedy }, paths] of findSensitiveEntries(source, suspects, rules)) {
      const names = paths.slice(0, NAMES_SHOWN_MAX).map((path) => quoted(localPath(path)));
      const more = paths.length > NAMES_SHOWN_MAX ? `, ... (${paths.length} in total)` : "";
      warn(
        "sensitive_file",
        `${dryRun ? "would publish" : "publishing"} ${description}: ${names.join(", ")}${more}; ${remedy}${unused}`,
      );
    }
  };
}

/** Describes the patterns that begin with the source directory's own name, as shell completion writes them. */
function describeSourcePrefixes(source: string, patterns: readonly string[]): readonly string[] {
  const name = basename(resolve(source));
  if (existsSync(join(source, name))) return [];
  return patterns.flatMap((pattern) => {
    const rest = pattern.startsWith(`${name}/`) ? pattern.slice(name.length) : "/";
    return rest === "/"
      ? []
      : [
          `the pattern ${quoted(pattern)} matches nothing, because patterns are relative to ${quoted(source)}: use ${quoted(rest)}`,
        ];
  });
}

function describeMistakes(source: string, { files }: ExclusionRules): readonly string[] {
  return files.flatMap(({ patterns, directory, outerPath }) => {
    const upwards = outerPath.replace(/[^/]+/g, "..");
    const file = printable(join(source, upwards, textOfPath(directory), IGNORE_FILE_NAME));
    return patterns.flatMap((bytes, at) => {
      const pattern = Buffer.from(bytes, "latin1").toString("utf8");
      const mistake = /^\s*(?:#|$)|\r/.test(pattern) ? null : findPatternMistake(pattern);
      return mistake === null
        ? []
        : [`${file}:${at + 1}: the pattern ${quoted(pattern)} ${mistake.what}: ${mistake.remedy}`];
    });
  });
}
