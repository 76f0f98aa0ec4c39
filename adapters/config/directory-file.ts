/** Parses one `configs/NAME.yaml`, which configures a base directory. */
import { isAbsolute, resolve } from "node:path";
import { isScalar } from "yaml";
import { type DirectoryConfig, directoryConfig } from "../../kernel/config.ts";
import { type Result, refused } from "../../kernel/result.ts";
import type { RootName } from "../../kernel/storage/call.ts";
import { parseDuration } from "./duration.ts";
import {
  doubtOff,
  type ListedName,
  type Locate,
  locatorOf,
  type OptionsFile,
  PROBLEMS_MAX,
  type Values,
  readOptions,
  readersOf,
  spellingsOf,
} from "./options-file.ts";
import { NOT_EXPANDED, type Problem, shown, UNEXPANDED } from "./problem.ts";
import { parseSize } from "./size.ts";

/** A key name and its position in the YAML file. The caller checks whether the key file exists. */
export type KeyName = { readonly name: string; readonly line: number; readonly col: number };

export type DirectoryFile =
  | {
      readonly ok: true;
      readonly directory: DirectoryConfig;
      readonly keyNames: readonly KeyName[];
      /** Settings that are probably mistakes, but which we accept because 0.6.12 does. */
      readonly warnings: readonly Problem[];
      readonly locate: Locate;
    }
  | { readonly ok: false; readonly problems: readonly Problem[] };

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
type Option = (typeof DIRECTORY_OPTIONS)[number];
const KNOWN = spellingsOf(DIRECTORY_OPTIONS);

const REQUIRED = ["directory", "append-only", "num-levels"] as const;
const EXAMPLES = { directory: "/srv/images", "append-only": "true", "num-levels": "1" } as const;
const LEVELS_MAX = 16;
const COUNT_MAX = 2 ** 32 - 1; // More images than any directory will hold.
const KEEP_MIN = 2; // These defaults match ciruela 0.6.12.
const KEEP_MAX = 100;
const KEEP_RECENT_MS = 2 * 24 * 3_600_000;

/** Parses the file. `key` is the file name without `.yaml`. */
export function parseDirectoryFile(file: string, key: string, bytes: Uint8Array): DirectoryFile {
  const read = readOptions(file, bytes, KNOWN, "directory: /srv/images");
  const { problems, warnings: doubts } = read;
  const found = read.values === null ? null : readDirectory(key, read.values, read);
  if (found === null || problems.length > 0) return { ok: false, problems: problems.slice(0, PROBLEMS_MAX) };
  return { ok: true, ...found, warnings: doubts, locate: locatorOf(read.values ?? new Map(), KNOWN, read.positionOf) };
}

function readDirectory(
  key: string,
  values: Values<Option>,
  { positionOf: placeOf, report, warn: doubt }: OptionsFile<Option>,
): { readonly directory: DirectoryConfig; readonly keyNames: readonly KeyName[] } | null {
  for (const option of REQUIRED) {
    if (!values.has(option)) report(0, `${option} is missing`, `add a line "${option}: ${EXAMPLES[option]}"`);
  }
  const { textAt, bool, number, names: namesIn } = readersOf(values, report);

  const root = textAt("directory");
  const appendOnly = bool("append-only");
  const numLevels = number("num-levels", parseLevels);
  const autoClean = bool("auto-clean") ?? false;
  const list = values.get("keep-list-file");
  const hasNoList = isScalar(list?.node) && list.node.value === "";
  if (hasNoList && autoClean)
    doubt(
      list.keyOffset,
      "keep-list-file is empty, so no keep list is used",
      "specify a file, or remove the line",
    );
  const keepListFile = hasNoList ? null : textAt("keep-list-file");
  const isListOff = doubtOff(values, "keep-list-file", "file", doubt);
  for (const [option, value] of [
    ["directory", root],
    ["keep-list-file", isListOff ? null : keepListFile],
  ] as const) {
    if (value === null || isAbsolute(value.text)) continue;
    const why = UNEXPANDED.test(value.text) ? NOT_EXPANDED : "it depends on the server's working directory";
    const what = `${option} ${shown(value.text)} is a relative path, which resolves to ${shown(resolve(value.text))}`;
    doubt(value.offset, what, `${why}, so use an absolute path`);
  }
  const keepMin = number("keep-min-directories", parseCount) ?? KEEP_MIN;
  const keepMax = number("keep-max-directories", parseCount) ?? KEEP_MAX;
  const keepRecentMs = number("keep-recent", parseDuration) ?? KEEP_RECENT_MS;
  const readers = namesIn("download-keys").filter(({ text }) => isFileName(text));
  if (keepMin > keepMax) {
    const place = values.get("keep-min-directories") ?? values.get("keep-max-directories");
    const what = `keep-min-directories (${keepMin}) is greater than keep-max-directories (${keepMax})`;
    doubt(place?.offset ?? 0, what, "lower the minimum or raise the maximum");
  }
  const names = namesIn("upload-keys").filter(({ text, offset }) => {
    if (isFileName(text)) return true;
    doubt(
      offset,
      `${shown(text)} is not a valid key name`,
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
    uploadKeys: textsOf(names),
    ...(readers.length === 0 ? {} : { downloadKeys: textsOf(readers) }),
    autoClean,
    keepListFile: keepListFile === null ? null : resolve(keepListFile.text),
    keepMin,
    keepMax,
    keepRecentMs,
  });
  return { directory, keyNames: names.map(({ text, offset }) => ({ name: text, ...placeOf(offset) })) };
}

function textsOf(names: readonly ListedName[]): readonly string[] {
  return [...new Set(names.map(({ text }) => text))];
}

function parseLevels(text: string): Result<number, "bad_levels" | "bad_integer"> {
  const size = parseSize(text);
  const mend = `use a number from 1 to ${LEVELS_MAX}`;
  if (!size.ok || (size.value >= 1 && size.value <= LEVELS_MAX)) return size;
  const never = "; the 0.6.12 documentation mentions 0, but it never worked";
  return refused("bad_levels", size.value === 0 ? mend + never : mend);
}

function parseCount(text: string): Result<number, "bad_count" | "bad_integer"> {
  const size = parseSize(text);
  if (!size.ok || (size.value >= 1 && size.value <= COUNT_MAX)) return size;
  return refused("bad_count", `use a number from 1 to ${COUNT_MAX}`);
}

/** Returns true if `text` is a single path component, so that it cannot escape from `keys/`. */
function isFileName(text: string): boolean {
  return text !== "" && text !== "." && text !== ".." && !/[/\0]/.test(text);
}
