/**
 * Reads the history of a cluster directory from Git, without checking anything out.
 *
 * One Git process lists the commits, and one more reads each level of the directory for all of them. The history starts
 * where the directory got its present path. A partial clone counts as a shallow one. Nothing here throws, because nothing may block a revocation.
 */
import { relative, sep } from "node:path";
import {
  CLUSTER_FILE,
  type ClusterDirectory,
  EMPTY_BASELINE,
} from "../../../../kernel/client/setup/files/applied-state.ts";
import { withPrivateGroups } from "../../../../kernel/client/setup/files/managed-files.ts";
import { type Commit, type GitHistory, shortIdOf } from "../../../../kernel/client/setup/git-history.ts";
import { isUnchanged } from "../../../client/project/git-metadata.ts";
import { findWorkTree, realPathOf, runGit } from "../../../client/project/git-process.ts";
import { TEXT_FILE_BYTES_MAX } from "../../../config/text-file.ts";
import { tryOr } from "../../../process/io/os-error.ts";
import {
  BASELINE_FILE,
  classifyEntry,
  decodeFile,
  type EntryType,
  parseMergedBaseline,
  recordedBytesOf,
  SOURCE_BYTES_MAX,
} from "./cluster-directory.ts";
import { parseClusterFile } from "./cluster-file.ts";

type GitObject = { readonly id: string; readonly type: string; readonly content: Buffer };
/** One version of a file or subdirectory, which all commits that have it share. */
type Entry = {
  readonly name: string;
  readonly id: string;
  readonly children: Entry[];
  text: string | null;
  isMissing?: true;
};
type Git = (args: readonly string[], input?: string) => Promise<Buffer>;

const LIMITS = { timeoutMs: 60_000, outputBytesMax: 1024 ** 3 };
const TYPE_BY_MODE: Readonly<Record<string, EntryType>> = {
  "40000": "directory",
  "100644": "file",
  "100755": "file",
  "120000": "link",
};
const REMEDIES = [
  [/not in PATH/, "install Git"],
  [/safe\.directory/, "run `git status` for the command that trusts it"],
  [/too long/, "run `git commit-graph write --reachable --changed-paths`"],
] as const;
const DEFAULT_REMEDY = "clone the repository again, without `--filter`";

/** The history is null outside a repository, and if the current commit does not have the directory. */
export async function readHistory(
  directory: ClusterDirectory,
): Promise<{ history: GitHistory | null; failure: string | null }> {
  const top = findWorkTree(directory.path);
  if (top === null) return { history: null, failure: null };
  const git: Git = async (args, input = "") => {
    const { output, failure } = await runGit(top, args, { ...LIMITS, input });
    if (failure !== null) throw new Error(failure);
    return output;
  };
  try {
    return { history: await listCommits(git, prefixOf(top, directory), directory), failure: null };
  } catch (error) {
    const cause = error instanceof Error ? error.message : String(error);
    const remedy = REMEDIES.find(([pattern]) => pattern.test(cause))?.[1] ?? DEFAULT_REMEDY;
    return { history: null, failure: `${cause}: ${remedy}` };
  }
}

/** Returns those of the servers' commits that are ancestors of HEAD, although the history of the directory does not have them. */
export async function findOtherAncestors(
  { path }: ClusterDirectory,
  { head, commits }: GitHistory,
  ids: readonly string[],
): Promise<readonly string[]> {
  const top = findWorkTree(path);
  const ancestors: string[] = [];
  // A server supplies the ID, and Git receives it as an argument.
  for (const id of new Set(ids.filter((each) => /^[0-9a-f]{16}$/.test(each)))) {
    if (top === null || commits.some((each) => shortIdOf(each) === id)) continue;
    const { output } = await runGit(top, ["merge-base", id, head], LIMITS);
    if (output.toString().startsWith(id)) ancestors.push(id);
  }
  return ancestors;
}

/** Returns the names, relative to the directory, that an ignore rule matches, whether or not Git tracks them. */
export async function findIgnored(
  directory: ClusterDirectory,
  names: readonly string[],
): Promise<readonly string[]> {
  const top = findWorkTree(directory.path);
  if (top === null || names.length === 0) return [];
  const prefix = `./${prefixOf(top, directory)}`;
  const input = names.map((name) => `${prefix}${name}\0`).join("");
  const { output } = await runGit(top, ["check-ignore", "--no-index", "--stdin", "-z"], { ...LIMITS, input });
  const ignored = output.toString().split("\0");
  return names.filter((name) => ignored.includes(prefix + name));
}

/** Returns the directory's path in the repository with a final slash, or nothing if it is the top. */
function prefixOf(top: string, { path }: ClusterDirectory): string {
  return relative(top, realPathOf(path)).replaceAll(sep, "/").replace(/.$/, "$&/");
}

async function listCommits(
  git: Git,
  prefix: string,
  directory: ClusterDirectory,
): Promise<GitHistory | null> {
  const lines = async (...args: string[]) => (await git(args)).toString().match(/.+/g) ?? [];
  const [shallow, head] = await lines("rev-parse", "--is-shallow-repository", "--verify", "--quiet", "HEAD");
  if (head === undefined) return null;
  const order = ["--topo-order", "--full-history", "--simplify-merges", "--parents"];
  const graph = (await lines("rev-list", ...order, head, "--", `:(literal)./${prefix}`)).map((line) =>
    line.split(" "),
  );
  const trees = await readObjects(
    git,
    graph.map(([id]) => `${id}:${prefix.slice(0, -1)}`),
  );
  if (trees[0]?.type !== "tree") return null;
  const roots = await readEntries(git, trees);
  await adoptFilteredFiles(leavesOf(roots[0]), prefix, directory);
  const parse = memoise((text) => tryOr(null, () => parseClusterFile(CLUSTER_FILE, text)));
  const baselineOf = memoise((text) => parseMergedBaseline(text) ?? EMPTY_BASELINE);
  const sizeOf = memoise(recordedBytesOf);
  const [first, ...rest] = graph.map(([id = "", ...parents], at): Commit => {
    const files = new Map(
      leavesOf(roots[at]).flatMap(({ name, text }) => (text === null ? [] : [[name, text] as const])),
    );
    const [settings, applied] = [parse(files.get(CLUSTER_FILE) ?? ""), files.get(BASELINE_FILE) ?? ""];
    for (const name of [CLUSTER_FILE, BASELINE_FILE]) files.delete(name);
    const { history, grants, servers, removals } = baselineOf(applied);
    const commit = {
      id,
      parents,
      ...(at === 0 && settings === null && ({ isOpaque: true } as const)),
      fingerprints: settings?.fingerprints ?? [],
      revision: history.at(-1) ?? "",
      applied: [...grants, ...servers, ...removals],
    };
    if ([...files.values()].reduce((sum, text) => sum + sizeOf(text), 0) > SOURCE_BYTES_MAX)
      return { ...commit, source: new Map(), servers: null };
    const source = withPrivateGroups(files, settings?.privateGroups ?? []);
    return { ...commit, source, servers: settings?.servers ?? null };
  });
  if (first === undefined) return null;
  const isPartial = roots.flatMap(leavesOf).some(({ isMissing }) => isMissing);
  const commits: GitHistory["commits"] = isPartial ? [{ ...first, parents: [] }] : [first, ...rest];
  return { head, commits, isShallow: shallow === "true" || isPartial, otherAncestors: [], ignored: [] };
}

/** A filter such as git-crypt stores other bytes than a checkout has. If Git reports no change, the checkout has the true text. */
async function adoptFilteredFiles(
  entries: readonly Entry[],
  prefix: string,
  { path, source }: ClusterDirectory,
): Promise<void> {
  const different = entries.filter(({ name, text }) => source.has(name) && source.get(name) !== text);
  const pathspecs = different.map(({ name }) => `:(literal)${prefix}${name}`);
  if (different.length === 0 || !(await isUnchanged(path, pathspecs))) return;
  for (const entry of different) entry.text = source.get(entry.name) ?? null;
}

/** Reads what the trees contain, level by level, and each version of an entry once. */
async function readEntries(git: Git, trees: readonly (GitObject | null)[]): Promise<readonly Entry[]> {
  const known = new Map<string, Entry>();
  const unread: Entry[] = [];
  const addChildren = (parent: Entry, prefix: string, tree: GitObject): void => {
    for (const { name: last, id, type } of parseTree(tree)) {
      const name = prefix + last;
      let entry = known.get(`${id} ${name}`);
      if (entry === undefined) {
        const kind = name === CLUSTER_FILE || name === BASELINE_FILE ? "source" : classifyEntry(name, type);
        if (!((kind === "source" && type === "file") || kind === "directory")) continue;
        entry = { name, id, children: [], text: null };
        known.set(`${id} ${name}`, entry);
        unread.push(entry);
      }
      parent.children.push(entry);
    }
  };
  const roots = trees.map((tree) => {
    const root: Entry = { name: "", id: "", children: [], text: null };
    if (tree?.type === "tree") addChildren(root, "", tree);
    return root;
  });
  while (unread.length > 0) {
    const level = unread.splice(0);
    const objects = await readObjects(
      git,
      level.map(({ id }) => id),
    );
    for (const [at, entry] of level.entries()) {
      const object = objects[at];
      if (!object) entry.isMissing = true;
      else if (object.type === "tree") addChildren(entry, `${entry.name}/`, object);
      else if (object.content.length <= TEXT_FILE_BYTES_MAX) {
        const text = decodeFile(entry.name, object.content);
        if (typeof text === "string") entry.text = text;
      }
    }
  }
  return roots;
}

function leavesOf(directory: Entry | undefined): readonly Entry[] {
  return (directory?.children ?? []).flatMap((entry) =>
    entry.children.length > 0 ? leavesOf(entry) : entry,
  );
}

/** Returns null for each object that is missing. */
async function readObjects(git: Git, names: readonly string[]): Promise<readonly (GitObject | null)[]> {
  const output = await git(["cat-file", "--batch", "--buffer"], names.map((name) => `${name}\n`).join(""));
  let offset = 0;
  return names.map(() => {
    const start = output.indexOf("\n", offset) + 1;
    const [, id, type = "", size] =
      /^(\w+) (\w+) (\d+)\n/.exec(output.toString("latin1", offset, start)) ?? [];
    offset = id === undefined ? start : start + Number(size) + 1;
    return id === undefined ? null : { id, type, content: output.subarray(start, offset - 1) };
  });
}

/** Each entry is `MODE NAME`, a NUL byte and a binary ID. Submodules are left out. */
function* parseTree({
  id: own,
  content,
}: GitObject): Iterable<{ name: string; id: string; type: EntryType }> {
  for (let start = 0; start < content.length;) {
    const [space, end] = [content.indexOf(0x20, start), content.indexOf(0, start)];
    if (end < 0) return;
    const type = TYPE_BY_MODE[content.toString("latin1", start, space)];
    start = end + 1 + own.length / 2;
    if (type !== undefined)
      yield {
        name: content.toString("utf8", space + 1, end),
        id: content.toString("hex", end + 1, start),
        type,
      };
  }
}

function memoise<Value>(compute: (text: string) => Value): (text: string) => Value {
  const values = new Map<string, Value>();
  return (text) => {
    if (!values.has(text)) values.set(text, compute(text));
    return values.get(text) as Value;
  };
}
