/** Parses the per-image settings of `server.yaml`: hooks, and the number of replaced versions to retain. */
import { resolve } from "node:path";
import { isMap, isScalar, type Node } from "yaml";
import type { DirectorySettings, Hook, ServerSettings } from "../../kernel/config.ts";
import { type ByEvent, byEvent, HOOK_EVENTS, type HookEvent } from "../../kernel/hook-events.ts";
import { accepted, type Result, refused } from "../../kernel/result.ts";
import { parseDuration } from "./duration.ts";
import { doubtOff, isOff, type Report, readersOf, spellingsOf, type Values } from "./options-file.ts";
import { shown } from "./problem.ts";

export const IMAGE_OPTIONS = [...HOOK_EVENTS, "hook-timeout", "hook-directory", "keep-versions"] as const;
type Option = (typeof IMAGE_OPTIONS)[number];
const KNOWN = spellingsOf(IMAGE_OPTIONS);

const TIMEOUT_MS = 60_000;
const TIMEOUT_MS_MAX = 24 * 3_600_000;
const KEPT_MAX = 100;
/** Matches shell metacharacters, which we reject in a command given as one string because hooks run without a shell. */
const SHELL = /["'`$&|;<>()*?\\]/;

/** Server-wide defaults, plus the overrides of individual base directories. */
export type ImageSettings = Pick<ServerSettings, "everywhere" | "directories">;

/**
 * Settings as written in the file. Timeout and directory are separate from the commands because each is inherited on
 * its own.
 */
type Said = {
  readonly commands: ByEvent<readonly string[] | null>;
  readonly timeoutMs: number;
  readonly directory: string | null;
  readonly keepVersions: number;
};
const NOTHING: Said = {
  commands: byEvent(() => null),
  timeoutMs: TIMEOUT_MS,
  directory: null,
  keepVersions: 0,
};

/** Parses the settings. Relative paths are resolved against `folder`. */
export function readImageSettings<Other extends string>(
  values: Values<Option | "directories" | Other>,
  folder: string,
  report: Report,
  doubt: Report,
): ImageSettings {
  const everywhere = readSaid(values, folder, report, doubt, NOTHING);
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
    const own = valuesOf(KNOWN);
    if (own !== null) directories.set(name, settingsFrom(readSaid(own, folder, report, doubt, everywhere)));
  }
  return { everywhere: settingsFrom(everywhere), directories };
}

function settingsFrom({ commands, timeoutMs, directory, keepVersions }: Said): DirectorySettings {
  const hookOf = (command: readonly string[] | null): Hook | null =>
    command === null ? null : { command, timeoutMs, ...(directory === null ? {} : { directory }) };
  return { ...byEvent((event) => hookOf(commands[event])), keepVersions };
}

/** Parses one level of settings, and falls back to `others` for each option that is not set. */
function readSaid<Other extends string>(
  values: Values<Option | Other>,
  folder: string,
  report: Report,
  doubt: Report,
  others: Said,
): Said {
  const { number, textAt } = readersOf(values, report);
  const wordAt = ({ node, offset }: { readonly node: Node | null; readonly offset: number }): string => {
    if (isScalar(node) && typeof node.value === "string") return node.value;
    if (isMap(node) && node.items.length === 0) return "{}"; // YAML parses an unquoted `{}` as an empty mapping.
    report(offset, "an argument is not a single value", "put it in quotes");
    return "";
  };
  const commandAt = (event: HookEvent): readonly string[] | null => {
    const value = values.get(event);
    if (value === undefined) return others.commands[event];
    const items = value.itemsOf();
    const words = items.length > 0 ? items.map(wordAt) : wordsOf(event, textAt(event), report);
    const [program] = words;
    if (program === undefined || program === "none") return null;
    // Words such as `off` disable the hook. The list `[false]` is an exception: it runs `false`, which rejects every
    // version.
    if (words.length === 1 && isOff(program) && (items.length === 0 || program !== "false")) return null;
    if (program === "" || words.some((word) => word.includes("\0")))
      report(value.offset, `${event} does not specify a program`, `write ${event}: [PROGRAM, ARGUMENT]`);
    return words;
  };
  const directory = textAt("hook-directory")?.text ?? null;
  if (directory !== "none")
    doubtOff(values, "hook-directory", "directory", doubt, "to disable it, set it to none");
  return {
    commands: byEvent(commandAt),
    timeoutMs: number("hook-timeout", parseTimeout) ?? others.timeoutMs,
    directory:
      directory === null ? others.directory : directory === "none" ? null : resolve(folder, directory),
    keepVersions: number("keep-versions", parseCount) ?? others.keepVersions,
  };
}

function wordsOf(
  option: string,
  value: { readonly text: string; readonly offset: number } | null,
  report: Report,
): readonly string[] {
  if (value === null) return [];
  if (SHELL.test(value.text))
    report(
      value.offset,
      `${option} is ${shown(value.text)}`,
      `hooks do not run in a shell; write ${option}: [PROGRAM, ARGUMENT], or specify a script`,
    );
  return value.text.split(/\s+/).filter((word) => word !== "");
}

function parseTimeout(text: string): Result<number, string> {
  const duration = parseDuration(text);
  if (!duration.ok || (duration.value >= 1_000 && duration.value <= TIMEOUT_MS_MAX)) return duration;
  return refused("bad_duration", "use a duration from 1 second to 1 day");
}

function parseCount(text: string): Result<number, string> {
  const count = /^\d{1,4}$/.test(text) ? Number(text) : Number.NaN;
  return count <= KEPT_MAX ? accepted(count) : refused("bad_count", `use a number from 0 to ${KEPT_MAX}`);
}
