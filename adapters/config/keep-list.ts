/**
 * Files of keep lists: images that stay whatever their age. The server resolves their lines with its list of images; a check of
 * the configuration looks for the images on the disk.
 */
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import type { DirectoryConfig } from "../../kernel/config.ts";
import { suffixOf, type VPath } from "../../kernel/ids.ts";
import {
  formOf,
  type Images,
  type KeepFile,
  type ListPlace,
  meaningOf,
  parseKeepList,
} from "../../kernel/keep-list.ts";
import { isMarkdownFence, MARKDOWN_FENCE } from "../../kernel/text.ts";
import { truePath } from "./overlap.ts";
import { type Problem, shown, wholeFile } from "./problem.ts";
import { decodeText, readTextFile } from "./text-file.ts";

export function listPlace({
  key,
  numLevels,
  root,
}: Pick<DirectoryConfig, "key" | "numLevels" | "root">): ListPlace {
  return { key, numLevels, roots: [...new Set([root, truePath(root)])] };
}

/** The text of a list, or why there is none. */
export function readKeepList(file: string): KeepFile {
  const text = textOf(file);
  return typeof text === "string" ? keepText(text) : { kind: "unread", why: `${text.what}: ${text.mend}` };
}

/** A name that was typed on a Mac has its accents in another form than one that came from Linux. */
function keepText(text: string): Extract<KeepFile, { kind: "text" }> {
  const forms = ["NFC", "NFD"].map((form) => text.normalize(form)).filter((form) => form !== text);
  return forms.length === 0 ? { kind: "text", text } : { kind: "text", text, forms };
}

function textOf(file: string): string | Problem {
  const read = readTextFile(file);
  if (read.kind === "read") return decodeText(file, read.bytes);
  if (read.kind === "wrong") return wholeFile(file, read.what, read.mend);
  return wholeFile(file, "no such file", "create it; to keep nothing, leave it empty");
}

/** Errors in the keep lists of all directories with `auto-clean`: each stops the removal there. */
export function keepListProblems(directories: readonly DirectoryConfig[]): readonly Problem[] {
  return directories.flatMap((directory) => {
    const { key, numLevels, root, autoClean, keepListFile: file } = directory;
    if (!autoClean || file === null) return [];
    const text = textOf(file);
    if (typeof text !== "string")
      return [{ ...text, mend: `${text.mend}; nothing is removed from ${key} until you fix this` }];
    const { unread } = meaningOf(parseKeepList(keepText(text), listPlace(directory)), imagesBelow(root));
    const mend = `write ${formOf(numLevels)}, or comment out the line with #`;
    return unread.map((each) => ({
      file,
      line: each.line,
      col: 1,
      what: isMarkdownFence(each.text)
        ? MARKDOWN_FENCE.what
        : `not a valid path under ${key}: ${shown(each.text)}`,
      mend: `${isMarkdownFence(each.text) ? MARKDOWN_FENCE.mend : mend}; nothing is removed from ${key} until you fix this`,
    }));
  });
}

function imagesBelow(root: string): Images {
  const placeOf = (path: VPath): string => join(root, ...suffixOf(path));
  return {
    has(path) {
      try {
        return statSync(placeOf(path), { throwIfNoEntry: false })?.isDirectory() === true;
      } catch {
        return false;
      }
    },
    in(base) {
      try {
        return readdirSync(placeOf(base)).map((name) => `${base}/${name}` as VPath);
      } catch {
        return [];
      }
    },
  };
}
