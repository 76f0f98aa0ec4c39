/**
 * Detects a commit that would delete every file. That is often an accident: the user ran `rm -rf ./site`, taking the
 * mount for a disposable copy. As with an empty source directory, the user must explicitly allow such an upload.
 */
import type { PackedIndex } from "../../kernel/index/packed.ts";
import { KIND_DIRECTORY } from "../../kernel/index/packed.ts";
import { kindOf, pathOf } from "../../kernel/index/view.ts";
import { printable, quoted } from "../cli/output/text.ts";
import { counted } from "../plural.ts";
import type { Draft } from "./draft.ts";

/** File counts for the error message. `hidden` counts the remaining dotfiles, which `rm -rf ./site/*` leaves behind. */
export type Loss = { readonly before: number; readonly hidden: number };

type Counts = { readonly all: number; readonly visible: number };

/** Returns the file counts if the changes empty the directory, or null if it still has files or never had any. */
export function lossOf(index: PackedIndex, { entries }: Draft): Loss | null {
  const left = countsOf(entries.filter(({ kind }) => kind !== "directory").map(({ path }) => path));
  if (left.visible > 0) return null;
  const before = countsOf(pathsIn(index));
  if (before.visible === 0 && (left.all > 0 || before.all === 0)) return null;
  return { before: before.all, hidden: left.all };
}

export function lossSentence(directory: string, path: string, { before, hidden }: Loss): string {
  const what = hidden === 0 ? "has no files left" : `has only ${counted(hidden, "hidden file")} left`;
  return `${quoted(directory)} ${what}, but ${printable(path)} has ${counted(before, "file")}`;
}

function* pathsIn(index: PackedIndex): Generator<string> {
  for (let entry = 0; entry < index.entryCount; entry++)
    if (kindOf(index, entry) !== KIND_DIRECTORY) yield pathOf(index, entry);
}

function countsOf(paths: Iterable<string>): Counts {
  let [all, shown] = [0, 0];
  for (const path of paths) {
    all += 1;
    if (!path.includes("/.")) shown += 1;
  }
  return { all, visible: shown };
}
