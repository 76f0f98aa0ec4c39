/**
 * Decides which of a server's problems explain a symptom. Only the declarations in `problem-codes/` say what a code explains,
 * so that `status`, `doctor` and the simulator's invariants cannot disagree.
 */
import { keyOf, type VPath } from "../../core/model/ids.ts";
import { parseSubject } from "./problem-catalog.ts";
import { PROBLEM_CODES, type ProblemCode } from "./problem-codes/catalog.ts";
import type { Symptom } from "./problem-codes/definition.ts";
import type { ReportedProblem } from "./reported-problem.ts";

/** A later release may report a kind that we do not have. */
const SYMPTOMS_OF_UNKNOWN_KIND: readonly Symptom[] = ["delay", "failure"];

/** An unknown code, and the further faults in a message, which have no codes, may be any code of the subject's kind. */
export function explains({ about, code, fields }: ReportedProblem, symptom: Symptom): boolean {
  const { kind } = parseSubject(about);
  if (kind === null) return SYMPTOMS_OF_UNKNOWN_KIND.includes(symptom);
  const own = Object.hasOwn(PROBLEM_CODES, code)
    ? PROBLEM_CODES[code as ProblemCode].explains[kind]
    : undefined;
  if (own !== undefined && fields.also === undefined) return own.includes(symptom);
  return Object.values(PROBLEM_CODES).some((each) => each.explains[kind]?.includes(symptom) === true);
}

/** Returns how narrowly a problem's subject covers `path`, or null if it names another path or directory. */
function scopeOf(about: string, path: VPath | null): "path" | "directory" | "server" | null {
  const { kind, name } = parseSubject(about);
  if (kind?.endsWith("KEY")) return path === null || name === keyOf(path) ? "directory" : null;
  // A start-up problem may name the database or a disk instead of a path.
  if (!kind?.endsWith("PATH") || !name.startsWith("/")) return "server";
  // A problem of a parent counts, because a failed scan cannot name the paths that it has missed.
  return path === null || `${path}/`.startsWith(`${name}/`) || name.startsWith(`${path}/`) ? "path" : null;
}

/** Returns true if the problem explains the symptom, and names the path, a parent or its directory. */
export function explainsAt(problem: ReportedProblem, symptom: Symptom, path: VPath | null): boolean {
  const scope = scopeOf(problem.about, path);
  return (scope === "path" || scope === "directory") && explains(problem, symptom);
}

/**
 * Returns the problems that could explain why a server is missing an image, with the most likely causes first.
 *
 * @param path an image or a base directory, or null for any path
 */
export function problemsRelevantTo(
  problems: readonly ReportedProblem[],
  path: VPath | null,
): readonly ReportedProblem[] {
  return problems
    .map((problem) => ({ problem, weight: relevanceOf(problem, path) }))
    .filter(({ weight }) => weight > 0)
    .toSorted((a, b) => b.weight - a.weight)
    .map(({ problem }) => problem);
}

/** Zero means that the problem is unrelated to `path`. */
function relevanceOf(problem: ReportedProblem, path: VPath | null): number {
  const scope = scopeOf(problem.about, path);
  if (scope === null) return 0;
  if (explains(problem, "difference")) return { path: 4, directory: 3, server: 2 }[scope];
  if (explains(problem, "delay")) return 2;
  return explains(problem, "current_version") ? 1 : 0;
}

/** Returns true if a problem affects the image at `path` even when the server has the newest version. */
export function affectsCurrentVersion(problem: ReportedProblem, path: VPath): boolean {
  return scopeOf(problem.about, path) !== null && explains(problem, "current_version");
}

export function blocksDownloads(problem: ReportedProblem): boolean {
  return explains(problem, "blocked_download");
}

export function isIsolationProblem(problem: ReportedProblem): boolean {
  return explains(problem, "isolation");
}

export function concernsUnlistedFiles(problem: ReportedProblem): boolean {
  return explainsAt(problem, "unlisted_files", null);
}
