/**
 * Finds, reads and writes the cluster directory, `ciruela-clusters/NAME` beside the project file.
 *
 * It is found by its fingerprint, because older clients would reject a new key in `ciruela.yaml`. It may come from a
 * cloned repository, so no link in it is followed, for reading or for writing.
 */
import { existsSync, lstatSync, mkdirSync, readdirSync, renameSync, rmSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import type { SelectedTarget } from "../../../client/project/target.ts";
import { type ConfigProblem, fileProblem } from "../../../config/config-problem.ts";
import { decodeText, readTextFile } from "../../../config/text-file.ts";
import { errnoOf, tryOr } from "../../../process/io/os-error.ts";
import { writeUtf8 } from "../../../process/io/utf8-file.ts";
import { fail, faultsOfProblems, SetupFailure } from "../failure.ts";
import { type Baseline, parseBaseline } from "./applied-state.ts";
import {
  CLUSTER_FILE,
  findInvalidHost,
  formatClusterFile,
  parseClusterFile,
  parseEntry,
  type ServerEntry,
} from "./cluster-file.ts";
import {
  changedNames,
  type Files,
  isHook,
  isIgnoredName,
  isSourceName,
  normaliseText,
  PRIVATE_ENTRY,
  privateGroupsOf,
  withPrivateGroups,
} from "./managed-files.ts";

export type ClusterDirectory = {
  readonly path: string;
  readonly fingerprints: readonly string[];
  readonly servers: readonly ServerEntry[];
  readonly source: Files;
  readonly baseline: Baseline;
  /** The files that are unknown or unreadable. They prevent everything but a revocation. */
  readonly problems: readonly ConfigProblem[];
};

const PARENT = "ciruela-clusters";
const BASELINE_FILE = "applied.json";
const IGNORE_FILE = ".ciruelaignore";
export const AUTHORITY_FILE = "authority.pem";
export const ALERTS_FILE = "alerts.yml";
const OWN_FILES = [CLUSTER_FILE, BASELINE_FILE, AUTHORITY_FILE, ALERTS_FILE];
const SUBDIRECTORY = /^(?:keys|retired-keys|servers|servers\/[^/]+|(?:servers\/[^/]+\/)?(?:configs|hooks))$/;
/** Each server's record holds a copy, and `inspect` transfers files of up to 4 MB. */
const SOURCE_BYTES_MAX = 1_000_000;

const isLink = (path: string): boolean => tryOr(false, () => lstatSync(path).isSymbolicLink());
const linkProblem = (path: string): ConfigProblem =>
  fileProblem(path, "a symbolic link, which setup does not follow", "replace it with a copy");

function refuse(problem: ConfigProblem): never {
  throw new SetupFailure(faultsOfProblems([problem]));
}

/** Returns null if the file is missing. */
function readText(path: string): string | ConfigProblem | null {
  if (isLink(path)) return linkProblem(path);
  const read = readTextFile(path);
  if (read.kind !== "read") return read.kind === "missing" ? null : fileProblem(path, read.what, read.remedy);
  const text = decodeText(path, read.bytes);
  return typeof text === "string" ? normaliseText(text) : text;
}

function requireText(path: string): string {
  const text =
    readText(path) ??
    fileProblem(
      path,
      "no such file",
      "restore it from your repository, or delete its directory and run `ciruela setup --import`",
    );
  return typeof text === "string" ? text : refuse(text);
}

/** The result is relative to the working directory, because messages show it. */
export function defaultPathOf(project: string, name: string): string {
  return relative("", join(project, PARENT, name));
}

/** Returns a path for a new cluster directory. That of an earlier cluster is never replaced. */
export function unusedPathOf(project: string, name: string): string {
  for (let count = 1; ; count++) {
    const path = defaultPathOf(project, count === 1 ? name : `${name}-${count}`);
    if (!existsSync(path)) return path;
  }
}

/** Returns the directory that names one of the fingerprints. A target without any uses the directory of its own name. */
export function findClusterDirectory(
  { directory: project, name }: Pick<SelectedTarget, "directory" | "name">,
  fingerprints: readonly string[],
): ClusterDirectory | null {
  const parent = defaultPathOf(project, "");
  if (isLink(parent)) refuse(linkProblem(parent));
  const names = tryOr([], () => readdirSync(parent)).filter((each) => {
    const path = join(parent, each);
    if (isIgnoredName(each)) return false;
    if (isLink(path)) refuse(linkProblem(path));
    const file = join(path, CLUSTER_FILE);
    if (each === name) {
      const own = parseClusterFile(file, requireText(file)).fingerprints;
      return fingerprints.length === 0 || own.some((one) => fingerprints.includes(one));
    }
    // An error in the directory of another cluster must not stop this one.
    const text = readText(file);
    return typeof text === "string" && fingerprints.some((one) => text.includes(one));
  });
  if (names.length > 1)
    refuse(fileProblem(parent, `${names.join(" and ")} name the same cluster`, "keep only one of them"));
  return names[0] === undefined ? null : readClusterDirectory(join(parent, names[0]));
}

export function readClusterDirectory(path: string): ClusterDirectory {
  const [clusterFile, baselineFile] = [join(path, CLUSTER_FILE), join(path, BASELINE_FILE)];
  const { fingerprints, servers, privateGroups } = parseClusterFile(clusterFile, requireText(clusterFile));
  const baseline = parseBaseline(requireText(baselineFile));
  if (baseline === null || baseline.servers.some((each) => findInvalidHost(parseEntry(each)) !== null))
    refuse(
      fileProblem(
        baselineFile,
        "not a file that setup has written",
        "restore its newest version from your repository",
      ),
    );
  const files = new Map<string, string>();
  const problems: ConfigProblem[] = [];
  let bytes = 0;
  const walk = (prefix: string): void => {
    for (const entry of readdirSync(join(path, prefix), { withFileTypes: true })) {
      const name = prefix + entry.name;
      const file = join(path, name);
      if (isIgnoredName(name) || OWN_FILES.includes(name)) continue;
      if (entry.isSymbolicLink()) problems.push(linkProblem(file));
      else if (entry.isDirectory() && SUBDIRECTORY.test(name)) walk(`${name}/`);
      else if (!isSourceName(name))
        problems.push(fileProblem(file, "not a file that setup applies", adviseOn(name)));
      else {
        const text = readText(file) ?? "";
        if (typeof text === "string") files.set(name, text);
        else problems.push(text);
        bytes += Buffer.byteLength(JSON.stringify(text));
        if (bytes > SOURCE_BYTES_MAX)
          refuse(fileProblem(path, "its files exceed 1 MB", "install large hook programs in another way"));
      }
    }
  };
  walk("");
  return { path, fingerprints, servers, source: withPrivateGroups(files, privateGroups), baseline, problems };
}

function adviseOn(name: string): string {
  if (name === "peers.txt") return `list the servers in ${CLUSTER_FILE} instead`;
  if (name === "cluster.key")
    return "delete this secret, and run `ciruela setup --rotate-key` if it was committed";
  return name.startsWith("servers/")
    ? "a server can override only server.yaml, configs/NAME.yaml and hooks/NAME"
    : "use server.yaml, configs/NAME.yaml, master.key, keys/NAME.key, retired-keys/NAME.key, page-tokens.txt or hooks/NAME";
}

/** Writes only what differs from `before`, so that a file that the user edits meanwhile is not reverted. */
export function saveClusterDirectory(before: ClusterDirectory | null, after: ClusterDirectory): void {
  // A new directory appears complete or not at all.
  const path = before === null ? join(dirname(after.path), `.new-${process.pid}`) : after.path;
  const settingsOf = ({ fingerprints, servers, source }: ClusterDirectory) => ({
    fingerprints,
    servers,
    privateGroups: privateGroupsOf(source),
  });
  if (readText(join(path, IGNORE_FILE)) === null)
    writeDirectoryFile(path, IGNORE_FILE, "# The cluster's configuration is never deployed.\n*\n");
  for (const name of changedNames(before?.source ?? new Map(), after.source))
    if (name !== PRIVATE_ENTRY) writeDirectoryFile(path, name, after.source.get(name));
  if (
    before === null ||
    formatClusterFile(settingsOf(before), null) !== formatClusterFile(settingsOf(after), null)
  )
    writeDirectoryFile(
      path,
      CLUSTER_FILE,
      formatClusterFile(settingsOf(after), before && requireText(join(path, CLUSTER_FILE))),
    );
  writeDirectoryFile(path, BASELINE_FILE, `${JSON.stringify(after.baseline, null, 2)}\n`);
  if (before === null) renameSync(path, after.path);
}

/** Replaces a file atomically, or deletes it if `text` is undefined. */
export function writeDirectoryFile(directory: string, name: string, text: string | undefined): void {
  const file = join(directory, name);
  for (let parent = dirname(file); parent !== dirname(dirname(directory)); parent = dirname(parent))
    if (isLink(parent)) refuse(linkProblem(parent));
  if (readText(file) === text) return;
  const temporary = join(dirname(file), `.${process.pid}.tmp`);
  try {
    if (text === undefined) return rmSync(file, { force: true });
    mkdirSync(dirname(file), { recursive: true });
    rmSync(temporary, { force: true });
    writeUtf8(temporary, text, { flag: "wx", mode: isHook(name) ? 0o755 : 0o644, flush: true });
    renameSync(temporary, file);
  } catch (error) {
    fail(
      "local_disk",
      null,
      `${file} cannot be written (${errnoOf(error)}): check the permissions and free space`,
    );
  }
}
