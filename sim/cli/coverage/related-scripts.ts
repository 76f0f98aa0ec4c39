/**
 * Finds the scripts that have exposed a bug in some kernel files before.
 *
 * Coverage cannot guide a search to a line that every run reaches. Such a script also has the state and the sequel in which a
 * mistake in its file becomes visible, which is the harder part.
 */
import { basename, dirname } from "node:path";
import { PROJECT_DIR, runGit } from "../current-build.ts";
import { allMutants, scriptVariantsOf } from "../mutation/mutant-file.ts";
import { listFixedScripts, SCRIPT_DIRECTORIES } from "./fixed-scripts.ts";

const SCRIPTS_MAX = 60;
/** A commit with more files is a move or a feature, and says little about any one of them. */
const COMMIT_FILES_MAX = 40;
/** The weight of a file in the same directory, relative to a changed one. */
const NEIGHBOUR_WEIGHT = 0.1;

/** Returns the texts of the scripts, most relevant first: those of the files' planted bugs, and those that were committed with the files. */
export function findRelatedScripts(files: readonly string[]): readonly string[] {
  const directories = new Set(files.map(dirname));
  const weightOf = (file: string): number =>
    files.includes(file) ? 1 : NEIGHBOUR_WEIGHT * Number(directories.has(dirname(file)));
  const scores = new Map<string, number>();
  const credit = (text: string | undefined, weight: number): void => {
    if (text !== undefined && weight > 0) scores.set(text, (scores.get(text) ?? 0) + weight);
  };
  for (const { file, script } of allMutants())
    credit(script ? scriptVariantsOf(script)[0] : undefined, weightOf(file));
  // Scripts move between directories, so they are matched by name.
  const texts = new Map(listFixedScripts().map(({ file, text }) => [basename(file), text]));
  for (const changed of readCommits()) {
    const sources = changed.filter((file) => file.startsWith("kernel/"));
    const weight = Math.max(0, ...sources.map(weightOf)) / Math.sqrt(changed.length);
    for (const file of changed) credit(texts.get(basename(file)), weight);
  }
  return [...scores]
    .toSorted(([, a], [, b]) => b - a)
    .slice(0, SCRIPTS_MAX)
    .map(([text]) => text);
}

/** Returns the kernel files and the scripts of each small commit. */
function readCommits(): readonly (readonly string[])[] {
  const log = runGit(PROJECT_DIR, [
    "log",
    "--format=%x00",
    "--name-only",
    "--no-renames",
    "--",
    "kernel",
    ...SCRIPT_DIRECTORIES,
  ]);
  return (log ?? "")
    .split("\0")
    .map((commit) => commit.trim().split("\n"))
    .filter(({ length }) => length <= COMMIT_FILES_MAX);
}
