/** Finds the lines of the kernel that differ from a commit, including uncommitted changes and planted bugs. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { SimUsageError } from "../command-spec.ts";
import { PROJECT_DIR, runGit } from "../current-build.ts";
import { mutate, type SourceChange } from "../mutation/mutant-file.ts";

/** The numbers of the changed lines, counted from 1, for each path relative to the project root. */
export type ChangedLines = ReadonlyMap<string, ReadonlySet<number>>;

/** These options override any Git configuration that would change the format of the patch. */
const DIFF_OPTIONS =
  "--unified=0 --inter-hunk-context=0 --find-renames --no-color --no-ext-diff --no-textconv --no-prefix";
const KERNEL_SOURCES = "kernel/*.ts";

/** Throws `SimUsageError` if Git does not know the commit. */
export function readChangedLines(
  commit: string,
  bugs: readonly SourceChange[],
  directory = PROJECT_DIR,
): ChangedLines {
  const git = (...args: readonly string[]): string | null => runGit(directory, args);
  const read = (file: string): string => readFileSync(join(directory, file), "utf8");
  const base = git("rev-parse", "--verify", "--end-of-options", `${commit}^{commit}`);
  const patch = base === null ? null : git("diff", ...DIFF_OPTIONS.split(" "), base, "--", KERNEL_SOURCES);
  if (patch === null)
    throw new SimUsageError(
      `--since ${commit}: Git finds no such commit in ${directory}; in a shallow clone, run \`git fetch --unshallow\``,
    );
  const changed = parsePatch(patch);
  const untracked = git("ls-files", "--others", "--exclude-standard", "-z", "--", KERNEL_SOURCES) ?? "";
  for (const file of untracked.split("\0").filter((name) => name !== ""))
    changed.set(file, new Set(linesOfHunk(1, read(file).split("\n").length)));
  const texts = new Map<string, string>();
  for (const bug of bugs) {
    const text = texts.get(bug.file) ?? read(bug.file);
    texts.set(bug.file, mutate(text, bug));
    changed.set(bug.file, linesAfterEdit(changed.get(bug.file) ?? new Set(), text, mutate(text, bug)));
  }
  return changed;
}

function parsePatch(patch: string): Map<string, ReadonlySet<number>> {
  const changed = new Map<string, ReadonlySet<number>>();
  for (const section of patch.split(/^diff --git /m)) {
    const file = /^\+\+\+ (kernel\/.*?)\t?$/m.exec(section)?.[1];
    const hunks = [...section.matchAll(/^@@ \S+ \+(\d+)(?:,(\d+))? @@/gm)];
    if (file !== undefined)
      changed.set(
        file,
        new Set(hunks.flatMap(([, first, count = "1"]) => linesOfHunk(Number(first), Number(count)))),
      );
  }
  return changed;
}

/** A hunk that only deletes lines after `first` changes the lines on both sides of the gap. */
function linesOfHunk(first: number, count: number): readonly number[] {
  return Array.from({ length: count === 0 ? 2 : count }, (_, nth) => first + nth);
}

/** Adds the lines of one contiguous edit, and renumbers those that follow it. */
function linesAfterEdit(lines: ReadonlySet<number>, before: string, after: string): ReadonlySet<number> {
  const old = before.split("\n");
  const edited = after.split("\n");
  const common = Math.min(old.length, edited.length);
  let head = 0;
  while (head < common && old[head] === edited[head]) head += 1;
  let tail = 0;
  while (head + tail < common && old.at(-1 - tail) === edited.at(-1 - tail)) tail += 1;
  const added = edited.slice(head, edited.length - tail);
  const isDeletion = added.every((line) => line.trim() === "");
  return new Set([
    ...[...lines].filter((line) => line <= head),
    ...(isDeletion ? [head, head + added.length + 1] : linesOfHunk(head + 1, added.length)),
    ...[...lines].filter((line) => line > old.length - tail).map((line) => line + edited.length - old.length),
  ]);
}
