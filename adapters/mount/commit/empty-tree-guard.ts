/**
 * Detects a commit that would delete every file. That is often an accident: the user ran `rm -rf ./site`, taking the
 * mount for a disposable copy. As with an empty source directory, the user must explicitly allow such an upload.
 */
import { KIND_DIRECTORY, type PackedIndex } from "../../../kernel/core/index/packed.ts";
import { kindOf, pathOf } from "../../../kernel/core/index/accessors.ts";
import { printable, quoted } from "../../client/report/text-formatting.ts";
import { pluralise } from "../../plural.ts";
import type { Draft } from "./draft.ts";

/**
 * File counts for the error about an emptied directory: the files it had `before`, and the `hidden` dotfiles that
 * remain, as after `rm -rf ./site/*`.
 */
export type EmptiedTree = { readonly before: number; readonly hidden: number };

type FileCounts = { readonly all: number; readonly visible: number };

/**
 * Returns the file counts if the changes delete every file in the mounted directory. Returns null if files remain or
 * there never were any.
 */
export function detectEmptiedTree(index: PackedIndex, { entries }: Draft): EmptiedTree | null {
  const remaining = countFiles(entries.filter(({ kind }) => kind !== "directory").map(({ path }) => path));
  if (remaining.visible > 0) return null;
  const before = countFiles(pathsIn(index));
  if (before.visible === 0 && (remaining.all > 0 || before.all === 0)) return null;
  return { before: before.all, hidden: remaining.all };
}

export function emptiedTreeMessage(directory: string, path: string, { before, hidden }: EmptiedTree): string {
  const state = hidden === 0 ? "has no files left" : `has only ${pluralise(hidden, "hidden file")} left`;
  return `${quoted(directory)} ${state}, but ${printable(path)} has ${pluralise(before, "file")}`;
}

function* pathsIn(index: PackedIndex): Generator<string> {
  for (let entry = 0; entry < index.entryCount; entry++)
    if (kindOf(index, entry) !== KIND_DIRECTORY) yield pathOf(index, entry);
}

function countFiles(paths: Iterable<string>): FileCounts {
  let [all, visible] = [0, 0];
  for (const path of paths) {
    all += 1;
    if (!path.includes("/.")) visible += 1;
  }
  return { all, visible };
}
