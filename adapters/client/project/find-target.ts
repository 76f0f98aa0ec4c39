/**
 * Finds the project file, in the working directory or above it, and selects one of its targets.
 *
 * The search ends at the root of a Git repository, and at a directory of another user, so that a file in a shared
 * directory such as /tmp cannot redirect someone else's deployment.
 */
import { existsSync, readdirSync, realpathSync, statSync } from "node:fs";
import { homedir } from "node:os";
import { dirname, isAbsolute, join, relative, resolve } from "node:path";
import { type Result, errorResult, okResult } from "../../../kernel/core/base/result.ts";
import {
  type ConfigProblem,
  fileProblem,
  formatConfigProblem,
  quoteForMessage,
} from "../../config/config-problem.ts";
import { readTextFile } from "../../config/text-file.ts";
import { pathWithin } from "../../process/io/path-within.ts";
import { tryOr } from "../../process/io/os-error.ts";
import { homeDirectoryOf } from "../../process/user-directories.ts";
import { quoted } from "../report/text-formatting.ts";
import { workingDirectory } from "../local/working-directory.ts";
import { findNearerTargets } from "./nearer-targets.ts";
import { listNames, parseProjectFile, type Project, SOURCE_OUTSIDE_REMEDY } from "./project-file.ts";
import { PROJECT_FILE_NAME, type SelectedTarget, type Target } from "./target.ts";

const FILE_NAMES = [PROJECT_FILE_NAME, "ciruela.yml"];
/** Names that an editor or a slip gives to a project file. */
const MISNAMED_PATTERN = /^\.?ciruela(?:\.ya?ml){1,2}(?:\.txt)?$/i;
const PROBLEMS_SHOWN_MAX = 10;
const WORLD_WRITABLE = 0o002;

export type ProjectFile = { readonly file: string; readonly bytes: Buffer };

/**
 * Returns the target with this name or, if `name` is null, the default target. Returns null if there is no project
 * file. The message of an error has one line for each problem.
 */
export function findTarget(name: string | null, cwd: string): Result<SelectedTarget | null, "project"> {
  for (const directory of directoriesToSearch(cwd)) {
    const found = readProjectFile(directory, cwd);
    if (!found.ok) return found;
    if (found.value !== null) return parseTarget(found.value, name, directory, cwd);
  }
  return okResult(null);
}

/** Like `findTarget`, but also returns null if the project file has no target of this name. */
export function findOptionalTarget(name: string | null, cwd: string): ReturnType<typeof findTarget> {
  const found = directoriesToSearch(cwd)
    .map((directory) => readProjectFile(directory, cwd))
    .find((each) => !each.ok || each.value !== null);
  const parsed =
    found?.ok === true && found.value !== null && parseProjectFile(found.value.file, found.value.bytes);
  const isAbsent =
    parsed !== false && name !== null && parsed.project?.targets.every((each) => each.name !== name);
  return isAbsent === true ? okResult(null) : findTarget(name, cwd);
}

/** Like `findTarget`, for a project file that the caller names. The paths in the result are absolute. */
export function loadTarget(file: string, name: string | null): Result<SelectedTarget, "project"> {
  const read = readTextFile(file);
  if (read.kind === "missing")
    return projectError([fileProblem(file, "no such file", "create it with `ciruela init`")]);
  if (read.kind === "wrong") return projectError([fileProblem(file, read.what, read.remedy)]);
  const directory = dirname(resolve(file));
  const target = parseTarget({ file, bytes: read.bytes }, name, directory, directory);
  if (!target.ok || target.value.source === null) return target;
  return okResult({ ...target.value, source: resolve(directory, target.value.source) });
}

function parseTarget(
  { file, bytes }: ProjectFile,
  name: string | null,
  directory: string,
  cwd: string,
): Result<SelectedTarget, "project"> {
  const parsed = parseProjectFile(file, bytes);
  if (parsed.project === null) return projectError(parsed.problems);
  const target = selectTarget(parsed.project, name, file);
  if (!target.ok) return target;
  const resolved = resolvePaths(target.value, parsed.project, { file, directory, cwd });
  const nearerTargets =
    name === null ? findNearerTargets(parsed.project.targets, target.value, directory, cwd) : [];
  return resolved.ok && nearerTargets.length > 0 ? okResult({ ...resolved.value, nearerTargets }) : resolved;
}

export function findTargetFromWorkingDirectory(name: string | null): ReturnType<typeof findTarget> {
  const cwd = workingDirectory();
  return cwd === null ? okResult(null) : findTarget(name, cwd);
}

/** Returns the relative path of a project file that a new one in `cwd` would hide, or null. */
export function findProjectFileAbove(cwd: string): string | null {
  const found = directoriesToSearch(cwd)
    .slice(1)
    .map((directory) => readProjectFile(directory, cwd))
    .find((each) => each.ok && each.value !== null);
  return found?.ok === true ? (found.value?.file ?? null) : null;
}

function directoriesToSearch(directory: string): readonly string[] {
  const parent = dirname(directory);
  const isTop = parent === directory || existsSync(join(directory, ".git")) || isShared(parent, directory);
  return isTop ? [directory] : [directory, ...directoriesToSearch(parent)];
}

/** Returns true if somebody other than this user and the owner of `child` can create a file in `parent`. */
function isShared(parent: string, child: string): boolean {
  const user = process.getuid?.(); // Undefined on Windows, where `stat` reports neither owners nor permissions.
  if (user === undefined) return false;
  try {
    const { uid, mode } = statSync(parent);
    const { uid: childUid, mode: childMode } = statSync(child);
    // Some file systems, such as Windows drives under WSL, report every directory as world-writable.
    const isOpen = (mode & WORLD_WRITABLE) !== 0 && mode !== childMode;
    return isOpen || (uid !== user && uid !== childUid);
  } catch {
    return true;
  }
}

/** Reads the project file of one directory, or returns null if it has none. `file` is relative to `cwd`. */
export function readProjectFile(directory: string, cwd: string): Result<ProjectFile | null, "project"> {
  const shown = (name: string): string => relative(cwd, join(directory, name));
  const names = listQuietly(directory);
  const [name, second] = FILE_NAMES.flatMap((wanted) =>
    names.filter((each) => each.toLowerCase() === wanted),
  );
  if (name === undefined) {
    const misnamed = names.find((each) => MISNAMED_PATTERN.test(each));
    if (misnamed === undefined) return okResult(null);
    const remedy = `rename it to ${PROJECT_FILE_NAME}`;
    return projectError([fileProblem(shown(misnamed), "not the name of a project file", remedy)]);
  }
  if (second !== undefined)
    return projectError([fileProblem(shown(second), `${name} exists too`, "keep only one of the two")]);
  const read = readTextFile(join(directory, name));
  if (read.kind === "wrong") return projectError([fileProblem(shown(name), read.what, read.remedy)]);
  return okResult(read.kind === "read" ? { file: shown(name), bytes: read.bytes } : null);
}

function listQuietly(directory: string): readonly string[] {
  try {
    return readdirSync(directory);
  } catch {
    return FILE_NAMES.filter((name) => existsSync(join(directory, name)));
  }
}

export function projectError(problems: readonly ConfigProblem[]): Result<never, "project"> {
  return errorResult("project", problems.slice(0, PROBLEMS_SHOWN_MAX).map(formatConfigProblem).join("\n"));
}

function selectTarget(
  { targets, defaultTarget }: Project,
  requested: string | null,
  file: string,
): Result<Target, "project"> {
  const name = requested ?? defaultTarget;
  const [target, other] = targets.filter((each) => name === null || each.name === name);
  if (target !== undefined && other === undefined) return okResult(target);
  return errorResult(
    "project",
    name === null
      ? `${quoted(file)} has several targets: add --target with ${listNames(targets)}, or add a line "default: NAME" to the file`
      : `${quoted(file)} has no target ${quoted(name)}: use ${listNames(targets)}`,
  );
}

function resolvePaths(
  target: Target,
  { locate }: Project,
  { file, directory, cwd }: { readonly file: string; readonly directory: string; readonly cwd: string },
): Result<SelectedTarget, "project"> {
  const invalid = (key: "source" | "identity", what: string, remedy: string): Result<never, "project"> => {
    const problem = fileProblem(file, `${key} ${quoteForMessage(target[key] ?? "")} ${what}`, remedy);
    return projectError([{ ...problem, ...locate("targets", target.name, key) }]);
  };
  const source = target.source === null ? null : join(directory, target.source);
  if (source !== null && leavesProject(source, directory))
    return invalid("source", "leads outside the project through a symbolic link", SOURCE_OUTSIDE_REMEDY);
  const identity = target.identity === null ? null : resolveIdentity(target.identity, directory);
  if (identity !== null && existsSync(identity) && !statSync(identity).isFile())
    return invalid("identity", "is not a regular file", "write the path of a private key file");
  const fromCwd = (path: string): string => relative(cwd, path) || ".";
  return okResult({ ...target, file, directory, source: source === null ? null : fromCwd(source), identity });
}

/** A source that does not exist yet is allowed, because `ciruela status` must work before the first build. */
function leavesProject(source: string, directory: string): boolean {
  return existsSync(source) && pathWithin(realpathSync(directory), realpathSync(source)) === null;
}

export function resolveIdentity(identity: string, directory: string): string {
  if (/^~[/\\]/.test(identity))
    return join(homeDirectoryOf(process.env) ?? tryOr("~", homedir), identity.slice(2));
  return isAbsolute(identity) ? identity : resolve(directory, identity);
}
