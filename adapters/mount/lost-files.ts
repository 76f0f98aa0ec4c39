/**
 * A directory that has no files any more was often removed like a copy that is not needed any more: `rm -rf ./site`. As of an empty source, the
 * user has to agree before such a change is uploaded.
 */
import type { PackedIndex } from "../../kernel/index/packed.ts";
import { KIND_DIRECTORY } from "../../kernel/index/packed.ts";
import { kindOf, pathOf } from "../../kernel/index/view.ts";
import { printable, quoted } from "../cli/output/text.ts";
import { counted } from "../plural.ts";
import type { Draft } from "./draft.ts";

/** `hidden`: files that are left, whose names begin with a dot; `rm -rf ./site/*` leaves them. */
export type Loss = { readonly before: number; readonly hidden: number };

type Counts = { readonly all: number; readonly shown: number };

/** Null when the directory still has files, or had none. */
export function lossOf(index: PackedIndex, { entries }: Draft): Loss | null {
  const left = countsOf(entries.filter(({ kind }) => kind !== "directory").map(({ path }) => path));
  if (left.shown > 0) return null;
  const before = countsOf(pathsIn(index));
  if (before.shown === 0 && (left.all > 0 || before.all === 0)) return null;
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
  return { all, shown };
}
