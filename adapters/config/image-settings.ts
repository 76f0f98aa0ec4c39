/** What `server.yaml` says of images: hooks, and how many replaced versions stay. */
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
/** In a command that is one text these would need a shell. */
const SHELL = /["'`$&|;<>()*?\\]/;

/** What counts for all directories, and for each that has settings of its own. */
export type ImageSettings = Pick<ServerSettings, "everywhere" | "directories">;

/** As it is written: the options of hooks count also for commands that another level names. */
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

/** @param folder  where relative paths begin */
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

/** @param others  what counts where an option is missing */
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
    if (isMap(node) && node.items.length === 0) return "{}"; // as YAML reads it in a list without quotes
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
    // A list names a program, so that `[false]` still refuses every version.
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
