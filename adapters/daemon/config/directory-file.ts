/** Parses one `configs/NAME.yaml`, which configures a base directory. */
import { isAbsolute, resolve } from "node:path";
import { isScalar } from "yaml";
import { type DirectoryConfig, directoryConfig } from "../../../kernel/boundary/config.ts";
import { type Result, errorResult } from "../../../kernel/core/base/result.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { parseDuration } from "../../config/duration.ts";
import {
  warnIfMeantToDisable,
  type ListedName,
  type OptionLocator,
  createOptionLocator,
  type OptionsFile,
  PROBLEMS_PER_FILE_MAX,
  type OptionValues,
  readOptions,
  optionReaders,
  optionSpellings,
} from "../../config/yaml-options.ts";
import {
  NOT_EXPANDED_MESSAGE,
  type ConfigProblem,
  quoteForMessage,
  SHELL_EXPANSION,
} from "../../config/config-problem.ts";
import { parseSize } from "../../config/integer.ts";

/** A key name and its position in the YAML file. The caller checks whether the key file exists. */
export type KeyReference = { readonly name: string; readonly line: number; readonly col: number };

export type ParsedDirectoryFile =
  | {
      readonly ok: true;
      readonly directory: DirectoryConfig;
      readonly keyNames: readonly KeyReference[];
      /** Settings that are probably mistakes, but which we accept because 0.6.12 does. */
      readonly warnings: readonly ConfigProblem[];
      readonly locate: OptionLocator;
    }
  | { readonly ok: false; readonly problems: readonly ConfigProblem[] };

/** Keep this list in sync with `docs/reference/configuration.md`. */
export const DIRECTORY_OPTIONS = [
  "directory",
  "append-only",
  "num-levels",
  "upload-keys",
  "download-keys",
  "auto-clean",
  "keep-list-file",
  "keep-min-directories",
  "keep-max-directories",
  "keep-recent",
] as const;
type DirectoryOption = (typeof DIRECTORY_OPTIONS)[number];
const OPTION_SPELLINGS = optionSpellings(DIRECTORY_OPTIONS);

const REQUIRED = ["directory", "append-only", "num-levels"] as const;
const EXAMPLES = { directory: "/srv/images", "append-only": "true", "num-levels": "1" } as const;
const LEVELS_MAX = 16;
const COUNT_MAX = 2 ** 32 - 1; // More images than any directory will hold.
const DEFAULT_KEEP_MIN = 2; // These defaults match ciruela 0.6.12.
const DEFAULT_KEEP_MAX = 100;
const DEFAULT_KEEP_RECENT_MS = 2 * 24 * 3_600_000;

/** Parses one `configs/NAME.yaml`. `key` is NAME, the first component of the directory's virtual paths. */
export function parseDirectoryFile(file: string, key: string, bytes: Uint8Array): ParsedDirectoryFile {
  const read = readOptions(file, bytes, OPTION_SPELLINGS, "directory: /srv/images");
  const { problems, warnings } = read;
  const found = read.values === null ? null : readDirectoryConfig(key, read.values, read);
  if (found === null || problems.length > 0)
    return { ok: false, problems: problems.slice(0, PROBLEMS_PER_FILE_MAX) };
  return {
    ok: true,
    ...found,
    warnings,
    locate: createOptionLocator(read.values ?? new Map(), OPTION_SPELLINGS, read.positionOf),
  };
}

function readDirectoryConfig(
  key: string,
  values: OptionValues<DirectoryOption>,
  { positionOf, report, warn }: OptionsFile<DirectoryOption>,
): { readonly directory: DirectoryConfig; readonly keyNames: readonly KeyReference[] } | null {
  for (const option of REQUIRED) {
    if (!values.has(option)) report(0, `${option} is missing`, `add a line "${option}: ${EXAMPLES[option]}"`);
  }
  const { textAt, bool, number, names: namesIn } = optionReaders(values, report);

  const root = textAt("directory");
  const appendOnly = bool("append-only");
  const numLevels = number("num-levels", parseLevels);
  const autoClean = bool("auto-clean") ?? false;
  const list = values.get("keep-list-file");
  const hasNoList = isScalar(list?.node) && list.node.value === "";
  if (hasNoList && autoClean)
    warn(
      list.keyOffset,
      "keep-list-file is empty, so no keep list is used",
      "specify a file, or remove the line",
    );
  const keepListFile = hasNoList ? null : textAt("keep-list-file");
  const isListOff = warnIfMeantToDisable(values, "keep-list-file", "file", warn);
  for (const [option, value] of [
    ["directory", root],
    ["keep-list-file", isListOff ? null : keepListFile],
  ] as const) {
    if (value === null || isAbsolute(value.text)) continue;
    const why = SHELL_EXPANSION.test(value.text)
      ? NOT_EXPANDED_MESSAGE
      : "it depends on the server's working directory";
    const what = `${option} ${quoteForMessage(value.text)} is a relative path, which resolves to ${quoteForMessage(resolve(value.text))}`;
    warn(value.offset, what, `${why}, so use an absolute path`);
  }
  const keepMin = number("keep-min-directories", parseCount) ?? DEFAULT_KEEP_MIN;
  const keepMax = number("keep-max-directories", parseCount) ?? DEFAULT_KEEP_MAX;
  const keepRecentMs = number("keep-recent", parseDuration) ?? DEFAULT_KEEP_RECENT_MS;
  const readers = namesIn("download-keys").filter(({ text }) => isFileName(text));
  if (keepMin > keepMax) {
    const setting = values.get("keep-min-directories") ?? values.get("keep-max-directories");
    const what = `keep-min-directories (${keepMin}) is greater than keep-max-directories (${keepMax})`;
    warn(setting?.offset ?? 0, what, "lower the minimum or raise the maximum");
  }
  const names = namesIn("upload-keys").filter(({ text, offset }) => {
    if (isFileName(text)) return true;
    warn(
      offset,
      `${quoteForMessage(text)} is not a valid key name`,
      "use the name of a file in keys/ without the .key extension",
    );
    return false;
  });
  if (root === null || appendOnly === null || numLevels === null) return null;
  const directory = directoryConfig({
    key,
    root: resolve(root.text) as RootName,
    appendOnly,
    numLevels,
    uploadKeys: uniqueNames(names),
    ...(readers.length === 0 ? {} : { downloadKeys: uniqueNames(readers) }),
    autoClean,
    keepListFile: keepListFile === null ? null : resolve(keepListFile.text),
    keepMin,
    keepMax,
    keepRecentMs,
  });
  return { directory, keyNames: names.map(({ text, offset }) => ({ name: text, ...positionOf(offset) })) };
}

function uniqueNames(names: readonly ListedName[]): readonly string[] {
  return [...new Set(names.map(({ text }) => text))];
}

function parseLevels(text: string): Result<number, "bad_levels" | "bad_integer"> {
  const size = parseSize(text);
  const remedy = `use a number from 1 to ${LEVELS_MAX}`;
  if (!size.ok || (size.value >= 1 && size.value <= LEVELS_MAX)) return size;
  const zeroHint = "; the 0.6.12 documentation mentions 0, but it never worked";
  return errorResult("bad_levels", size.value === 0 ? remedy + zeroHint : remedy);
}

function parseCount(text: string): Result<number, "bad_count" | "bad_integer"> {
  const size = parseSize(text);
  if (!size.ok || (size.value >= 1 && size.value <= COUNT_MAX)) return size;
  return errorResult("bad_count", `use a number from 1 to ${COUNT_MAX}`);
}

/** Returns true if `text` is a single path component, so that it cannot escape from `keys/`. */
function isFileName(text: string): boolean {
  return text !== "" && text !== "." && text !== ".." && !/[/\0]/.test(text);
}
