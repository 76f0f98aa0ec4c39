/**
 * Generates keep lists in the formats that people and scripts write in practice. All formats except the last three name
 * the same images.
 */
import type { Event } from "../../../kernel/boundary/event.ts";
import { keyOf, type VPath } from "../../../kernel/core/model/ids.ts";
import type { AutoCleanRules } from "./retention-rules.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";

export const KEEP_LIST_FORMATS = [
  "names",
  "paths",
  "disk",
  "notes",
  "quotes",
  "dashes",
  "colours",
  "mac",
  "cut",
  "place",
  "equals",
] as const;
export type KeepListFormat = (typeof KEEP_LIST_FORMATS)[number];

/**
 * Returns the text of a keep list that names `paths` in the given format.
 *
 * @param root the image directory on the disk
 */
export function formatKeepList(paths: readonly string[], format: KeepListFormat, root: string): string {
  const names = paths.map((path) => path.slice(keyOf(path as VPath).length + 2));
  const lines = (lineOf: (name: string) => string): string =>
    names.map((name) => `${lineOf(name)}\n`).join("");
  switch (format) {
    case "paths":
      return paths.map((path) => `${path}\n`).join("");
    case "disk":
      return lines((name) => `${root}/${name}/`);
    case "notes":
      return `# releases\n${lines((name) => `${name}   # in use`)}`;
    case "quotes":
      return lines((name) => `"${name}"`);
    case "dashes":
      return lines((name) => `- ${name}`);
    case "colours":
      return lines((name) => `\u001b[0m\u001b[01;34m${name}\u001b[0m`);
    case "mac":
      return lines((name) => name).replaceAll("\n", "\r");
    case "cut": // The writer stopped in the middle of the last name.
      return lines((name) => name).slice(0, -2);
    case "place": {
      // Append the path of a parent directory of the images, which does not identify any image.
      const [first = "name"] = names;
      const prefix = root.split("/").slice(0, first.split("/").length + 1);
      return `${lines((name) => name)}${prefix.join("/")}\n`;
    }
    case "equals": // The name is ambiguous: it could be the whole word, or only the part after `=`.
      return lines((name) => name.replace(/[^/]+$/, "release=$&"));
    default:
      return lines((name) => name);
  }
}

type KeepListConfig = {
  readonly clean: AutoCleanRules | null;
  readonly levels: number;
  readonly isServing: boolean;
  readonly directories: readonly { readonly key: string; readonly root: RootName }[];
  /** The text of the keep list file, or null if it is unreadable. */
  readonly keepList: string | null;
};

/** Returns the `keep_list` events that deliver a server's keep lists to its kernel. */
export function keepListEvents(config: KeepListConfig): readonly Event[] {
  const { clean, keepList, directories, levels, isServing } = config;
  if (!isServing || clean?.list !== true) return [];
  return directories.map(({ key, root }) => ({
    kind: "keep_list",
    place: { key, numLevels: levels, roots: [root] },
    // For a keep list with quotes or comments, also pass its Unicode-normalised variants (`forms`), to exercise the
    // code that handles them.
    file:
      keepList === null
        ? { kind: "unread", why: "no such file" }
        : { kind: "text", text: keepList, ...(/["#]/.test(keepList) ? { forms: [keepList] } : {}) },
  }));
}
