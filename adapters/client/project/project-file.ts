/**
 * Parses `ciruela.yaml`, and reports each mistake with its line, column and remedy.
 *
 * The file may come from a cloned repository, so it is untrusted. No key may name a program or an environment variable,
 * and a source must stay inside the project. This module checks the text of a source path; `find-target.ts` checks its
 * symbolic links.
 */
import { posix, win32 } from "node:path";
import { isMap, isScalar, isSeq } from "yaml";
import type { CanaryStep } from "../../../kernel/client/survey/canary-groups.ts";
import type { ConfirmRequirement } from "../../../kernel/client/upload/uploader.ts";
import { type Result, errorResult, okResult } from "../../../kernel/core/base/result.ts";
import { linesOf } from "../../../kernel/core/base/text.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { ENVIRONMENT_PATTERN } from "../../../kernel/core/model/record.ts";
import { parseFingerprints } from "../../net/tls/known-clusters.ts";
import { type ConfigProblem, fileProblem, quoteForMessage } from "../../config/config-problem.ts";
import {
  createOptionLocator,
  type ListedName,
  type OptionLocator,
  optionReaders,
  optionSpellings,
  type OptionValues,
  type ProblemReporter,
  readOptions,
} from "../../config/yaml-options.ts";
import { parseProxyUrl } from "../../net/proxy/proxy-url.ts";
import { CANARY_SYNTAX, canaryStepsOf } from "../input/canary-steps.ts";
import { findPatternMistake } from "../input/exclude-pattern.ts";
import { HOST_EXAMPLES, validateHost } from "../input/hosts.ts";
import { parseDestination } from "../input/paths.ts";
import { confirmRequirementOf } from "../input/values.ts";
import { findRetainPatternMistake } from "../input/retain.ts";
import { parseDuration } from "../../config/duration.ts";
import { ENVIRONMENT_SYNTAX } from "../input/annotations.ts";
import {
  AMBIGUITY_RULES,
  type AmbiguityRule,
  type Target,
  TARGET_NAME_PATTERN,
  TARGET_NAME_RULE,
} from "./target.ts";
import { BLOCK_SIZE_SYNTAX, type BlockSize, parseBlockSize } from "../input/block-size.ts";

export const TARGET_KEYS = [
  "hosts",
  "cluster",
  "identity",
  "source",
  "destination",
  "exclude",
  "executable",
  "retain",
  "retain-for",
  "block-size",
  "confirm",
  "canary",
  "proxy",
  "environment",
  "git",
  "on-ambiguity",
] as const satisfies readonly (keyof Target)[];
type TargetKey = (typeof TARGET_KEYS)[number];
const PATTERN_KEYS: readonly TargetKey[] = ["exclude", "executable", "retain"];

const PROJECT_KEYS = ["default", "targets"] as const;
/** Includes the keys of a target, so that one that is indented too little gets a specific message. */
const ALL_KEYS = optionSpellings([...PROJECT_KEYS, ...TARGET_KEYS]);

export const NO_TARGET_PROBLEM = "there is no target";
const VARIABLE_PATTERN = /\$[{\w]|%\w+%/;

export type Project = {
  /** The targets in the order of the file. There is at least one. */
  readonly targets: readonly Target[];
  readonly defaultTarget: string | null;
  readonly locate: OptionLocator;
};
export type ParsedProject =
  { readonly project: Project } | { readonly project: null; readonly problems: readonly ConfigProblem[] };

export function parseProjectFile(file: string, bytes: Uint8Array): ParsedProject {
  const { values, problems, report, positionOf } = readOptions(file, bytes, ALL_KEYS, "targets:");
  const targets = values === null ? [] : readTargets(values, report);
  const named = values === null ? null : optionReaders(values, report).textAt("default");
  if (problems.length === 0 && targets.length === 0)
    problems.push(fileProblem(file, NO_TARGET_PROBLEM, "add one with `ciruela init HOST...`"));
  if (problems.length === 0 && named !== null && !targets.some(({ name }) => name === named.text))
    report(named.offset, `there is no target ${quoteForMessage(named.text)}`, `use ${listNames(targets)}`);
  if (values === null || problems.length > 0)
    return { project: null, problems: selectProblems(problems, Buffer.from(bytes).toString("utf8")) };
  const locate = createOptionLocator(values, ALL_KEYS, positionOf);
  return { project: { targets, defaultTarget: named?.text ?? null, locate } };
}

export function listNames(targets: readonly Target[]): string {
  const names = targets.map(({ name }) => name);
  return names.length === 1 ? names.join() : `${names.slice(0, -1).join(", ")} or ${names.at(-1)}`;
}

/**
 * Keeps the first problem of each line, since the others usually follow from it. YAML reads an unquoted `*.log` as an
 * alias and `!keep` as a tag, so those problems get the remedy that fits a pattern.
 */
function selectProblems(problems: readonly ConfigProblem[], text: string): readonly ConfigProblem[] {
  const lines = linesOf(text);
  // The YAML library often blames the line before a tab, with a message about nested mappings.
  const tabbed = lines.findIndex((line) => /^ *\t\s*[^\s#]/.test(line));
  const [first] = problems;
  if (tabbed >= 0 && first !== undefined) {
    const problem = fileProblem(first.file, "the line is indented with a tab", "indent with spaces");
    return [{ ...problem, line: tabbed + 1, col: 1 }];
  }
  const byLine = new Map<number, ConfigProblem>();
  for (const problem of problems) {
    const line = lines[problem.line - 1] ?? "";
    const match = /^(\s*-\s+|\s*(?:exclude|executable|retain):\s+|.*?[[,]\s*)([*!][^\s,\]]+)/.exec(line);
    const [, before = "", pattern] = match ?? [];
    const unquoted = pattern !== undefined && /alias|tag/i.test(problem.what);
    if (byLine.has(problem.line)) continue;
    byLine.set(
      problem.line,
      unquoted
        ? {
            ...problem,
            col: before.length + 1,
            what: `a value that starts with ${pattern[0]} has a special meaning in YAML`,
            remedy: `put it in quotes: ${quoteForMessage(pattern)}`,
          }
        : problem,
    );
  }
  return [...byLine.values()].toSorted((a, b) => a.line - b.line);
}

function readTargets(values: OptionValues<string>, report: ProblemReporter): readonly Target[] {
  for (const key of TARGET_KEYS) {
    const misplaced = values.get(key);
    if (misplaced !== undefined)
      report(misplaced.keyOffset, `${key} is outside any target`, "indent it below a name in targets");
  }
  const listed = values.get("targets");
  if (listed === undefined || (isScalar(listed.node) && listed.node.value === "")) return [];
  const groups = listed.groupsOf();
  if (groups === null)
    report(listed.offset, "targets is not a mapping", 'start each target with a line such as "production:"');
  return (groups ?? []).flatMap(({ name, offset, values: readValues }) => {
    const isMapping = isMap(listed.node) && isMap(listed.node.get(name, true));
    if (!isMapping && TARGET_KEYS.some((key) => key === name)) {
      report(offset, `${name} is outside any target`, "indent it below a name in targets");
      return [];
    }
    if (!TARGET_NAME_PATTERN.test(name))
      report(offset, `${quoteForMessage(name)} is not a valid target name`, TARGET_NAME_RULE);
    const settings = readValues(optionSpellings(TARGET_KEYS));
    if (settings === null) return [];
    if (!settings.has("hosts"))
      report(offset, `the target ${quoteForMessage(name)} has no hosts`, "add hosts: [HOST, HOST]");
    return [readTarget(name, settings, report)];
  });
}

/** Checks the text of a setting. On failure, `code` says what is wrong and `detail` is the remedy. */
type SettingParser<Value> = (text: string) => Result<Value, string>;

function readTarget(name: string, values: OptionValues<TargetKey>, report: ProblemReporter): Target {
  const { textAt, names, bool } = optionReaders(values, report);
  const check = <Value>({ text, offset }: ListedName, parse: SettingParser<Value>): readonly Value[] => {
    const parsed = parse(text);
    if (!parsed.ok) report(offset, parsed.code, parsed.detail);
    return parsed.ok ? [parsed.value] : [];
  };
  const single = <Value>(key: TargetKey, parse: SettingParser<Value>): Value | null => {
    const value = textAt(key);
    return value === null ? null : (check(value, parse)[0] ?? null);
  };
  /** Reads a YAML list, or a single value that `separator` divides. */
  const list = (key: TargetKey, separator: RegExp, parse: SettingParser<string>): readonly string[] => {
    const { node, offset = 0 } = values.get(key) ?? {};
    const items = isScalar(node)
      ? String(node.value)
          .split(separator)
          .flatMap((text) => (text === "" ? [] : [{ text, offset }]))
      : names(key);
    const keyOffset = values.get(key)?.keyOffset;
    if (items.length === 0 && !PATTERN_KEYS.includes(key) && keyOffset !== undefined)
      report(keyOffset, `${key} is empty`, "add a value after the colon");
    return items.flatMap((item) => check(item, parse));
  };
  for (const key of PATTERN_KEYS) {
    const { node, offset = 0 } = values.get(key) ?? {};
    if (isScalar(node) && node.type === "PLAIN" && /[,\s]/.test(String(node.value)))
      report(offset, `${key} is not a list`, `write ${key}: ["PATTERN", "PATTERN"]`);
    // YAML joins an over-indented item to the previous one, and the result would match neither.
    for (const item of isSeq(node) ? node.items : []) {
      if (!isScalar(item) || item.type !== "PLAIN") continue;
      const [start = 0, end = 0] = item.range ?? [];
      const text = String(item.value);
      if (end - start > text.length && text.includes(" "))
        report(
          start,
          `the pattern ${quoteForMessage(text)} continues on the next line`,
          "start each pattern with a dash, and align the dashes",
        );
    }
  }
  const period = values.get("retain-for");
  if (period !== undefined && !values.has("retain"))
    report(
      period.keyOffset,
      "retain-for has no effect without retain",
      'add a line such as retain: ["assets/**"]',
    );
  const steps = list("canary", /\n/, okResult).join(",");
  const [canary = null] =
    steps === "" ? [] : check({ text: steps, offset: values.get("canary")?.offset ?? 0 }, parseCanary);
  return {
    name,
    hosts: list("hosts", /[\s,]+/, parseHost),
    cluster: list("cluster", /[\s,]+/, parseFingerprint).join(" ") || null,
    identity: single("identity", parseIdentity),
    source: single("source", parseSource),
    destination: single("destination", parseTargetDestination),
    exclude: list("exclude", /\n/, parsePattern),
    executable: list("executable", /\n/, parsePattern),
    retain: list("retain", /\n/, (text) => parsePattern(text, findRetainPatternMistake)),
    "retain-for": single("retain-for", parseRetainPeriod),
    "block-size": single("block-size", parseTargetBlockSize),
    confirm: single("confirm", parseConfirm),
    canary,
    proxy: single("proxy", parseProxy),
    environment: single("environment", parseEnvironment),
    git: bool("git"),
    "on-ambiguity": single("on-ambiguity", parseAmbiguityRule),
  };
}

const NOT_EXPANDED_REMEDY = "write the value itself, because variables are not expanded";

function parseHost(text: string): Result<string, string> {
  const problem = validateHost(text);
  if (problem === null) return okResult(text);
  const remedy = VARIABLE_PATTERN.test(text) ? NOT_EXPANDED_REMEDY : HOST_EXAMPLES;
  return errorResult(`${quoteForMessage(text)}: ${problem}`, remedy);
}

function parseFingerprint(text: string): Result<string, string> {
  return parseFingerprints(text) === null
    ? errorResult(
        `${quoteForMessage(text)} is not a fingerprint`,
        "write SHA256: and the 43 characters that follow it, or remove the line for an open cluster",
      )
    : okResult(text);
}

function parseIdentity(text: string): Result<string, string> {
  // Do not quote the value, which may be a secret.
  if (/PRIVATE KEY|^ssh-\S+ |\n/.test(text))
    return errorResult("identity contains a key", "write the path of the private key file instead");
  const what = `identity is ${quoteForMessage(text)}`;
  if (VARIABLE_PATTERN.test(text))
    return errorResult(what, "variables are not expanded; write ~/ for the home directory");
  return /^~(?![/\\].)/.test(text)
    ? errorResult(what, "write a path such as ~/.ssh/id_ed25519, or remove the line")
    : okResult(text);
}

export const SOURCE_OUTSIDE_REMEDY =
  "use a directory inside the project, or deploy it with --target NAME --replace SRC:DEST";

function parseSource(text: string): Result<string, string> {
  const source = `source ${quoteForMessage(text)}`;
  const path = posix.normalize(text).replace(/(?<=.)\/$/, "");
  if (VARIABLE_PATTERN.test(text)) return errorResult(`${source} contains a variable`, NOT_EXPANDED_REMEDY);
  if (win32.isAbsolute(text) || /^(?:~(?:\/|$)|[A-Za-z]:)/.test(text) || /^\.\.(?:\/|$)/.test(path))
    return errorResult(`${source} is outside the project`, SOURCE_OUTSIDE_REMEDY);
  return text.includes("\\")
    ? errorResult(`${source} contains a backslash`, "separate directories with / on every system")
    : okResult(path);
}

function parseTargetDestination(text: string): Result<VPath, string> {
  const destination = `the destination ${quoteForMessage(text)}`;
  if (VARIABLE_PATTERN.test(text))
    return errorResult(`${destination} contains a variable`, NOT_EXPANDED_REMEDY);
  if (text.includes(":"))
    return errorResult(`${destination} contains a colon`, "write only the path, such as /site/current");
  const path = parseDestination(text);
  return path.ok ? path : errorResult(path.detail, `write a path such as ${path.code}`);
}

function parsePattern(text: string, findMistake = findPatternMistake): Result<string, string> {
  const mistake = findMistake(text);
  return mistake === null
    ? okResult(text)
    : errorResult(`the pattern ${quoteForMessage(text)} ${mistake.what}`, mistake.remedy);
}

function parseRetainPeriod(text: string): Result<number, string> {
  const period = parseDuration(text);
  return period.ok ? period : errorResult(`retain-for is ${quoteForMessage(text)}`, period.detail);
}

function parseTargetBlockSize(text: string): Result<BlockSize, string> {
  const size = parseBlockSize(text);
  return size === null
    ? errorResult(`block-size is ${quoteForMessage(text)}`, `use ${BLOCK_SIZE_SYNTAX}`)
    : okResult(size);
}

function parseEnvironment(text: string): Result<string, string> {
  return ENVIRONMENT_PATTERN.test(text)
    ? okResult(text)
    : errorResult(`environment is ${quoteForMessage(text)}`, `use ${ENVIRONMENT_SYNTAX}`);
}

function parseConfirm(text: string): Result<ConfirmRequirement, string> {
  const confirm = confirmRequirementOf(text.toLowerCase());
  return confirm === null
    ? errorResult(`confirm is ${quoteForMessage(text)}`, "use auto, majority, all or a number of servers")
    : okResult(confirm);
}

function parseCanary(text: string): Result<readonly CanaryStep[], string> {
  const what = `canary is ${quoteForMessage(text)}`;
  if (VARIABLE_PATTERN.test(text)) return errorResult(what, NOT_EXPANDED_REMEDY);
  // These words would otherwise pass as the name of a server.
  const steps = /^(?:true|false|yes|no|on|off|none|null|~)$/i.test(text) ? null : canaryStepsOf(text);
  return steps === null ? errorResult(what, `use ${CANARY_SYNTAX}, or all for no canaries`) : okResult(steps);
}

function parseProxy(text: string): Result<string, string> {
  if (VARIABLE_PATTERN.test(text)) return errorResult("proxy contains a variable", NOT_EXPANDED_REMEDY);
  const proxy = parseProxyUrl(text);
  if (!proxy.ok) return errorResult(`proxy ${proxy.detail}`, "write a URL such as http://proxy:3128");
  return proxy.value.credentials === null
    ? okResult(text)
    : errorResult("proxy contains credentials", "keep them out of the project: set CIRUELA_PROXY instead");
}

function parseAmbiguityRule(text: string): Result<AmbiguityRule, string> {
  const rule = AMBIGUITY_RULES.find((each) => each === text);
  return rule === undefined
    ? errorResult(`on-ambiguity is ${quoteForMessage(text)}`, "use refuse or warn")
    : okResult(rule);
}
