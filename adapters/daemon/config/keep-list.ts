/**
 * Reads keep lists, which name the images that `auto-clean` must never remove. A running server resolves the lines
 * against its catalog; the configuration check looks for the images on disk instead.
 */
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import type { DirectoryConfig } from "../../../kernel/boundary/config.ts";
import { suffixOf, type VPath } from "../../../kernel/core/model/ids.ts";
import {
  describeLineFormat,
  type ImageLookup,
  type KeepFile,
  type KeepListDirectory,
  resolveKeepList,
  parseKeepList,
} from "../../../kernel/core/model/keep-list.ts";
import { isMarkdownFence, MARKDOWN_FENCE } from "../../../kernel/core/base/text.ts";
import { resolveRealPath } from "./warnings/directory-overlap.ts";
import { type ConfigProblem, quoteForMessage, fileProblem } from "../../config/config-problem.ts";
import { decodeText, readTextFile } from "../../config/text-file.ts";
import { tryOr } from "../../process/io/os-error.ts";

/** Returns the context that is needed to resolve the paths in a directory's keep list. */
export function keepListContext({
  key,
  numLevels,
  root,
}: Pick<DirectoryConfig, "key" | "numLevels" | "root">): KeepListDirectory {
  return { key, numLevels, roots: [...new Set([root, resolveRealPath(root)])] };
}

/** Returns the text of a keep list, or the reason why it could not be read. */
export function readKeepList(file: string): KeepFile {
  const text = readKeepListText(file);
  return typeof text === "string"
    ? withUnicodeForms(text)
    : { kind: "unread", why: `${text.what}: ${text.remedy}` };
}

/** Adds the NFC and NFD forms of the text, because macOS and Linux normalise accented file names differently. */
function withUnicodeForms(text: string): Extract<KeepFile, { kind: "text" }> {
  const forms = ["NFC", "NFD"].map((form) => text.normalize(form)).filter((form) => form !== text);
  return forms.length === 0 ? { kind: "text", text } : { kind: "text", text, forms };
}

function readKeepListText(file: string): string | ConfigProblem {
  const read = readTextFile(file);
  if (read.kind === "read") return decodeText(file, read.bytes);
  if (read.kind === "wrong") return fileProblem(file, read.what, read.remedy);
  return fileProblem(file, "no such file", "create it; to keep nothing, leave it empty");
}

/**
 * Returns the errors in the keep lists of all `auto-clean` directories. Any error suspends clean-up in that directory.
 */
export function keepListProblems(directories: readonly DirectoryConfig[]): readonly ConfigProblem[] {
  return directories.flatMap((directory) => {
    const { key, numLevels, root, autoClean, keepListFile: file } = directory;
    if (!autoClean || file === null) return [];
    const text = readKeepListText(file);
    if (typeof text !== "string")
      return [{ ...text, remedy: `${text.remedy}; nothing is removed from ${key} until you fix this` }];
    const { unread: invalidLines } = resolveKeepList(
      parseKeepList(withUnicodeForms(text), keepListContext(directory)),
      imagesOnDisk(root),
    );
    const remedy = `write ${describeLineFormat(numLevels)}, or comment out the line with #`;
    return invalidLines.map((each) => ({
      file,
      line: each.line,
      col: 1,
      what: isMarkdownFence(each.text)
        ? MARKDOWN_FENCE.what
        : `not a valid path under ${key}: ${quoteForMessage(each.text)}`,
      remedy: `${isMarkdownFence(each.text) ? MARKDOWN_FENCE.remedy : remedy}; nothing is removed from ${key} until you fix this`,
    }));
  });
}

function imagesOnDisk(root: string): ImageLookup {
  const diskPathOf = (path: VPath): string => join(root, ...suffixOf(path));
  return {
    has(path) {
      const stats = tryOr(null, () => statSync(diskPathOf(path), { throwIfNoEntry: false }));
      return stats?.isDirectory() === true;
    },
    in(base) {
      return tryOr([], () => readdirSync(diskPathOf(base)).map((name) => `${base}/${name}` as VPath));
    },
  };
}
