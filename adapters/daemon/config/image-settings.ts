/** Parses the per-image settings of `server.yaml`: hooks, the number of replaced versions to retain, file times, voters and policies. */
import { isAbsolute, resolve } from "node:path";
import { isMap, isScalar, type Node } from "yaml";
import {
  DEFAULT_SETTLE_MS,
  VERSION_DIRECTORY,
  type DirectorySettings,
  type Hook,
  type ServerSettings,
  UNIT_VERBS,
  type UnitAction,
} from "../../../kernel/boundary/config.ts";
import {
  type ByHookEvent,
  byHookEvent,
  HOOK_EVENTS,
  type HookEvent,
} from "../../../kernel/core/model/hook-events.ts";
import { okResult, type Result, errorResult } from "../../../kernel/core/base/result.ts";
import { parseDuration } from "../../config/duration.ts";
import {
  warnIfMeantToDisable,
  isDisablingWord,
  type ProblemReporter,
  optionReaders,
  optionSpellings,
  type OptionValues,
} from "../../config/yaml-options.ts";
import { quoteForMessage } from "../../config/config-problem.ts";
import { readRecordSettings, RECORD_OPTIONS, type RecordSettings } from "./record-settings.ts";
import { readUnitActions } from "./unit-settings.ts";
import { readVoterSettings, VOTER_OPTIONS, type VoterSettings } from "./voter-settings.ts";

export const IMAGE_OPTIONS = [
  ...HOOK_EVENTS,
  ...UNIT_VERBS,
  "service-settle-time",
  "hook-timeout",
  "hook-directory",
  "keep-versions",
  "mtime-step",
  "versions-directory",
  ...VOTER_OPTIONS,
  ...RECORD_OPTIONS,
] as const;
type ImageOption = (typeof IMAGE_OPTIONS)[number];
const OPTION_SPELLINGS = optionSpellings(IMAGE_OPTIONS);

const DEFAULT_HOOK_TIMEOUT_MS = 60_000;
const HOOK_TIMEOUT_MS_MAX = 24 * 3_600_000;
const SETTLE_MS_MAX = 600_000;
const RETAINED_VERSIONS_MAX = 100;
/** Matches shell metacharacters, which we reject in a command given as one string because hooks run without a shell. */
const SHELL_METACHARACTERS = /["'`$&|;<>()*?\\]/;

/** Server-wide defaults, plus the overrides of individual base directories. */
export type ImageSettings = Pick<ServerSettings, "everywhere" | "directories">;

/**
 * Settings as written in the file. Timeout and directory are separate from the commands because each is inherited on
 * its own.
 */
type RawImageSettings = {
  readonly commands: ByHookEvent<readonly string[] | null>;
  readonly units: readonly UnitAction[];
  readonly settleMs: number;
  readonly timeoutMs: number;
  readonly directory: string | null;
  readonly keepVersions: number;
  readonly mtimeStepMs: number | null;
  readonly voting: VoterSettings;
  readonly records: RecordSettings;
};
const DEFAULT_RAW_SETTINGS: RawImageSettings = {
  commands: byHookEvent(() => null),
  units: [],
  settleMs: DEFAULT_SETTLE_MS,
  timeoutMs: DEFAULT_HOOK_TIMEOUT_MS,
  directory: null,
  keepVersions: 0,
  mtimeStepMs: null,
  voting: {},
  records: {},
};

/** Parses the settings. Relative paths are resolved against `folder`. */
export function readImageSettings<Other extends string>(
  values: OptionValues<ImageOption | "directories" | Other>,
  baseDirectory: string,
  report: ProblemReporter,
  warn: ProblemReporter,
): ImageSettings {
  const defaults = readRawSettings(values, baseDirectory, report, warn, DEFAULT_RAW_SETTINGS);
  const directories = new Map<string, DirectorySettings>();
  const value = values.get("directories");
  const groups = value === undefined ? [] : value.groupsOf();
  if (groups === null)
    report(
      value?.offset ?? 0,
      "directories is not a mapping",
      "put NAME: under it, and indent that directory's options under NAME",
    );
  for (const { name, values: valuesOf } of groups ?? []) {
    const own = valuesOf(OPTION_SPELLINGS);
    if (own === null) continue;
    const settings = resolveSettings(readRawSettings(own, baseDirectory, report, warn, defaults));
    const versions = optionReaders(own, report).textAt("versions-directory");
    if (versions === null || versions.text === "none") directories.set(name, settings);
    else if (isAbsolute(versions.text) && !versions.text.includes("\0"))
      directories.set(name, { ...settings, versionsDirectory: resolve(versions.text) });
    else
      report(
        versions.offset,
        `versions-directory is ${quoteForMessage(versions.text)}`,
        "use an absolute path, or none",
      );
  }
  const shared = values.get("versions-directory");
  if (shared !== undefined)
    report(
      shared.offset,
      "versions-directory is set for all base directories, but each needs its own",
      "move it to directories: NAME:",
    );
  return { everywhere: resolveSettings(defaults), directories };
}

function resolveSettings(raw: RawImageSettings): DirectorySettings {
  const { commands, units, settleMs, timeoutMs, directory, keepVersions, mtimeStepMs, voting, records } = raw;
  const hookOf = (command: readonly string[] | null): Hook | null =>
    command === null ? null : { command, timeoutMs, ...(directory === null ? {} : { directory }) };
  return {
    ...byHookEvent((event) => hookOf(commands[event])),
    ...(units.length > 0 && {
      after: { command: [], timeoutMs, ...hookOf(commands.after), units, settleMs },
    }),
    keepVersions,
    ...(mtimeStepMs !== null && { mtimeStepMs }),
    ...voting,
    ...records,
  };
}

/**
 * Parses either the server-wide settings or one directory's overrides. An option that is not set takes its value from
 * `inherited`.
 */
function readRawSettings<Other extends string>(
  values: OptionValues<ImageOption | Other>,
  baseDirectory: string,
  report: ProblemReporter,
  warn: ProblemReporter,
  inherited: RawImageSettings,
): RawImageSettings {
  const { number, textAt } = optionReaders(values, report);
  const argumentAt = ({ node, offset }: { readonly node: Node | null; readonly offset: number }): string => {
    if (isScalar(node) && typeof node.value === "string") return node.value;
    if (isMap(node) && node.items.length === 0) return "{}"; // YAML parses an unquoted `{}` as an empty mapping.
    report(offset, "an argument is not a single value", "put it in quotes");
    return "";
  };
  const commandAt = (event: HookEvent): readonly string[] | null => {
    const value = values.get(event);
    if (value === undefined) return inherited.commands[event];
    const items = value.itemsOf();
    const argv = items.length > 0 ? items.map(argumentAt) : splitCommand(event, textAt(event), report);
    const [program] = argv;
    if (program === undefined || program === "none") return null;
    // A word such as `off` or `false` disables the hook. The list `[false]` does not: it runs the program `false`,
    // which rejects every version.
    if (argv.length === 1 && isDisablingWord(program) && (items.length === 0 || program !== "false"))
      return null;
    if (program === "" || argv.some((word) => word.includes("\0")))
      report(value.offset, `${event} does not specify a program`, `write ${event}: [PROGRAM, ARGUMENT]`);
    return argv;
  };
  const directory = textAt("hook-directory")?.text ?? null;
  if (directory !== "none")
    warnIfMeantToDisable(
      values,
      "hook-directory",
      "directory",
      warn,
      "remove the line for an empty directory, or set it to none for that of the version",
    );
  return {
    commands: byHookEvent(commandAt),
    units: readUnitActions(values, report, inherited.units),
    settleMs: number("service-settle-time", parseSettleTime) ?? inherited.settleMs,
    timeoutMs: number("hook-timeout", parseTimeout) ?? inherited.timeoutMs,
    directory:
      directory === null
        ? inherited.directory
        : directory === "none"
          ? VERSION_DIRECTORY
          : resolve(baseDirectory, directory),
    keepVersions: number("keep-versions", parseCount) ?? inherited.keepVersions,
    mtimeStepMs: number("mtime-step", parseMtimeStep) ?? inherited.mtimeStepMs,
    voting: readVoterSettings(values, report, inherited.voting),
    records: readRecordSettings(values, report, inherited.records),
  };
}

function splitCommand(
  option: string,
  value: { readonly text: string; readonly offset: number } | null,
  report: ProblemReporter,
): readonly string[] {
  if (value === null) return [];
  if (SHELL_METACHARACTERS.test(value.text))
    report(
      value.offset,
      `${option} is ${quoteForMessage(value.text)}`,
      `hooks do not run in a shell; write ${option}: [PROGRAM, "{}/FILE"], where {} is the version's directory, or specify a script`,
    );
  return value.text.split(/\s+/).filter((word) => word !== "");
}

function parseTimeout(text: string): Result<number, string> {
  const duration = parseDuration(text);
  if (!duration.ok || (duration.value >= 1_000 && duration.value <= HOOK_TIMEOUT_MS_MAX)) return duration;
  return errorResult("bad_duration", "use a duration from 1 second to 1 day");
}

function parseSettleTime(text: string): Result<number, string> {
  const duration = parseDuration(text);
  if (!duration.ok || duration.value <= SETTLE_MS_MAX) return duration;
  return errorResult("bad_duration", "use a duration from 0s to 10 minutes");
}

function parseMtimeStep(text: string): Result<number, string> {
  const duration = parseDuration(text);
  if (duration.ok && (duration.value === 1 || duration.value === 1_000)) return duration;
  return errorResult("bad_duration", "use 1s, or 1ms for files that no HTTP cache serves");
}

function parseCount(text: string): Result<number, string> {
  const count = /^\d{1,4}$/.test(text) ? Number(text) : Number.NaN;
  return count <= RETAINED_VERSIONS_MAX
    ? okResult(count)
    : errorResult("bad_count", `use a number from 0 to ${RETAINED_VERSIONS_MAX}`);
}
