/**
 * Finds, reads and writes the cluster directory, `ciruela-clusters/NAME` beside the project file.
 *
 * It is found by its fingerprint, because older clients would reject a new key in `ciruela.yaml`. It may come from a
 * cloned repository, so no link in it is followed, for reading or for writing.
 */
import { existsSync, lstatSync, mkdirSync, readdirSync, renameSync, rmSync } from "node:fs";
import { basename, dirname, join, relative } from "node:path";
import {
  type Baseline,
  CLUSTER_FILE,
  type ClusterDirectory,
  EMPTY_BASELINE,
  parseEntry,
} from "../../../../kernel/client/setup/files/applied-state.ts";
import {
  changedNames,
  isHook,
  isIgnoredName,
  isSourceName,
  normaliseText,
  PRIVATE_ENTRY,
  privateGroupsOf,
  withPrivateGroups,
} from "../../../../kernel/client/setup/files/managed-files.ts";
import type { SelectedTarget } from "../../../client/project/target.ts";
import { type ConfigProblem, fileProblem } from "../../../config/config-problem.ts";
import { decodeText, readTextFile } from "../../../config/text-file.ts";
import { errnoOf, tryOr } from "../../../process/io/os-error.ts";
import { writeUtf8 } from "../../../process/io/utf8-file.ts";
import { fail, faultsOfProblems, SetupFailure } from "../failure.ts";
import { findInvalidHost, formatClusterFile, parseClusterFile } from "./cluster-file.ts";
import { parseBaseline } from "./parse-records.ts";

export type LocalDirectory = ClusterDirectory & {
  /** The files that are unknown or unreadable. They prevent everything but a revocation. */
  readonly problems: readonly ConfigProblem[];
  /** Set if `applied.json` is missing or invalid. The baseline is then empty. */
  readonly baselineProblem: ConfigProblem | null;
};

const PARENT = "ciruela-clusters";
export const BASELINE_FILE = "applied.json";
const IGNORE_FILE = ".ciruelaignore";
export const AUTHORITY_FILE = "authority.pem";
export const ALERTS_FILE = "alerts.yml";
const OWN_FILES = [CLUSTER_FILE, BASELINE_FILE, AUTHORITY_FILE, ALERTS_FILE];
const SUBDIRECTORY = /^(?:keys|retired-keys|servers|servers\/[^/]+|(?:servers\/[^/]+\/)?(?:configs|hooks))$/;
/** Each server's record holds a copy, and `inspect` transfers files of up to 4 MB. */
export const SOURCE_BYTES_MAX = 1_000_000;
/** Captures our side and their side, and skips the common ancestor of the diff3 style. */
const CONFLICT = /^<{7}.*\n((?:.*\n)*?)(?:\|{7}.*\n(?:.*\n)*?)?={7,}\n((?:.*\n)*?)>{7}.*\n?/gm;
const GIT_IGNORE_FILE = ".gitignore";
/** Rules in this directory take precedence over those of its parents and of the user. */
const GIT_IGNORE_RULES = `# Git must track these files, whatever other rules say. Key files contain only public keys.
${[GIT_IGNORE_FILE, IGNORE_FILE, ...OWN_FILES].map((name) => `!/${name}`).join("\n")}
!/master.key
!/page-tokens.txt
!/servers/
!/servers/*/
!server.yaml
!configs/
!**/configs/[!.]*.yaml
!hooks/
!**/hooks/*
**/hooks/.*
**/hooks/*~
**/hooks/*.bak
**/hooks/*.old
**/hooks/*.orig
!/keys/
!/retired-keys/
/*keys/*
!/*keys/[!.]*.key
# The cluster key is secret.
/cluster.key
/servers/*/cluster.key
`;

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
  return decodeFile(path, read.bytes);
}

export function decodeFile(path: string, bytes: Uint8Array): string | ConfigProblem {
  const text = decodeText(path, bytes);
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
): LocalDirectory | null {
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

/** Returns the directories of the project's other clusters, except those that cannot be read. */
export function findSiblingDirectories({ path }: ClusterDirectory): readonly ClusterDirectory[] {
  return tryOr([], () => readdirSync(dirname(path), { withFileTypes: true }))
    .filter((entry) => entry.isDirectory() && entry.name !== basename(path) && !isIgnoredName(entry.name))
    .flatMap(({ name }) => tryOr([], () => [readClusterDirectory(join(dirname(path), name))]));
}

export type EntryType = "file" | "directory" | "link";

/** Decides what an entry of the directory is, in a checkout and in a commit alike. */
export function classifyEntry(
  name: string,
  type: EntryType,
): "source" | "directory" | "link" | "unknown" | "ignored" {
  if (isIgnoredName(name) || OWN_FILES.includes(name)) return "ignored";
  if (type === "link") return "link";
  if (type === "directory" && SUBDIRECTORY.test(name)) return "directory";
  return isSourceName(name) ? "source" : "unknown";
}

/** Returns how much of `SOURCE_BYTES_MAX` a file uses. */
export const recordedBytesOf = (text: string): number => Buffer.byteLength(JSON.stringify(text));

export function readClusterDirectory(path: string): LocalDirectory {
  const clusterFile = join(path, CLUSTER_FILE);
  const { fingerprints, servers, privateGroups } = parseClusterFile(clusterFile, requireText(clusterFile));
  const files = new Map<string, string>();
  const problems: ConfigProblem[] = [];
  let bytes = 0;
  const walk = (prefix: string): void => {
    for (const entry of readdirSync(join(path, prefix), { withFileTypes: true })) {
      const name = prefix + entry.name;
      const file = join(path, name);
      const kind = classifyEntry(
        name,
        entry.isSymbolicLink() ? "link" : entry.isDirectory() ? "directory" : "file",
      );
      if (kind === "link") problems.push(linkProblem(file));
      if (kind === "directory") walk(`${name}/`);
      if (kind === "unknown")
        problems.push(fileProblem(file, "not a file that setup applies", adviseOn(name)));
      if (kind !== "source") continue;
      const text = readText(file) ?? "";
      if (typeof text !== "string") problems.push(text);
      else if ((bytes += recordedBytesOf(text)) <= SOURCE_BYTES_MAX) files.set(name, text);
      else refuse(fileProblem(path, "its files exceed 1 MB", "install large hook programs in another way"));
    }
  };
  walk("");
  const source = withPrivateGroups(files, privateGroups);
  return { path, fingerprints, servers, source, ...readBaseline(join(path, BASELINE_FILE)), problems };
}

function readBaseline(file: string): Pick<LocalDirectory, "baseline" | "baselineProblem"> {
  const text = readText(file);
  const baseline = typeof text === "string" ? parseMergedBaseline(text) : null;
  if (baseline !== null) return { baseline, baselineProblem: null };
  const what = text === null ? "no such file" : "not a file that setup has written";
  const remedy = "restore its newest version from your repository";
  const baselineProblem = text === null || typeof text === "string" ? fileProblem(file, what, remedy) : text;
  return { baseline: EMPTY_BASELINE, baselineProblem };
}

/**
 * Returns null if the text is invalid. Of a merge conflict it takes the side with the longer history, and the grants of
 * both sides, so that removing any of them is a revocation.
 *
 * Git merges the servers and the removals separately. If the sides disagree about a server, the result therefore claims to have
 * seen none of its removals, so that its line neither adds it again nor removes it. Without any, it must be on both sides.
 */
export function parseMergedBaseline(text: string): Baseline | null {
  const texts = text.includes("<<<<<<<") ? ["$1", "$2"].map((side) => text.replace(CONFLICT, side)) : [text];
  const sides = texts
    .flatMap((each) => parseBaseline(each) ?? [])
    .filter(({ servers }) => servers.every((each) => findInvalidHost(parseEntry(each)) === null));
  const [newest] = sides.toSorted((one, other) => other.history.length - one.history.length);
  if (newest === undefined) return null;
  const unionOf = (field: "servers" | "grants"): readonly string[] => [
    ...new Set([newest, ...sides].flatMap((side) => side[field])),
  ];
  const isSameServer = (one: string, other: string): boolean =>
    parseEntry(one).address === parseEntry(other).address;
  const disputed = unionOf("servers").filter((each) => sides.some((side) => !side.servers.includes(each)));
  const unseen = sides
    .flatMap(({ removals }) => removals)
    .filter((removal) => disputed.some((each) => isSameServer(each, removal)));
  return {
    ...newest,
    grants: unionOf("grants"),
    servers: unionOf("servers").filter(
      (each) => !disputed.includes(each) || unseen.some((removal) => isSameServer(each, removal)),
    ),
    removals: newest.removals.filter((each) => !unseen.includes(each)),
  };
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
  if (before !== null) return;
  writeIgnoreRules(path);
  renameSync(path, after.path);
}

/** Keeps rules such as `*.key` from hiding the managed files from Git. An existing file belongs to the user. */
export function writeIgnoreRules(path: string): void {
  if (readText(join(path, GIT_IGNORE_FILE)) === null)
    writeDirectoryFile(path, GIT_IGNORE_FILE, GIT_IGNORE_RULES);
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
