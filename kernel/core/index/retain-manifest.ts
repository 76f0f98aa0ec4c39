/**
 * The manifest of an image that was deployed with `retain`. It tells the build's own files from those that were carried
 * over from other builds.
 *
 *   /.ciruela-retain/pattern-N-TEXT   the Nth pattern, percent-encoded
 *                    period-MS        how long a file is retained
 *                    derived          the client took the build from the servers, and not from its source
 *                    latest/PATH      a file that is retained from the time when this image went live
 *                    since-S/PATH     a file that is retained from this Unix time, in seconds
 *                    outgoing/PATH    an own file that the next version retires, and thus a basis for block deltas
 *
 * Every entry is an empty file, so the index alone holds the whole manifest. Servers can therefore read it before they
 * have any block, and a client needs no further request. Entries that do not parse are ignored.
 */
import { type ByteString, byteStringOfText, textOfByteString } from "../base/text.ts";
import { entryOfDirectory, findDirectory, findLeaf, pathOf, subtreeEnd } from "./accessors.ts";
import { addDirectory, addFile, build, createBuilder, type IndexBody } from "./builder.ts";
import { DEPTH_MAX, NAME_BYTES_MAX, PATH_BYTES_MAX } from "./limits.ts";
import { KIND_DIRECTORY } from "./packed.ts";
import { createDirectoryNode, ensureDirectoryNode, indexOfTree, splitPath } from "./trees/mutable-tree.ts";
import { selectEntries } from "./trees/select.ts";

export const MANIFEST_DIRECTORY = "/.ciruela-retain";
/** The longest prefix that the manifest puts before a path, and before a pattern. */
const PATH_PREFIX_BYTES = `${MANIFEST_DIRECTORY}/since-999999999999`.length;
const PATTERN_PREFIX_BYTES = "pattern-99999-".length;

export type RetainPolicy = {
  /** Patterns in gitignore syntax. The last one that matches a file decides. */
  readonly patterns: readonly string[];
  readonly periodMs: number;
};

/** For each retained file, the Unix time in milliseconds from which it is retained. Null stands for `latest`. */
export type RetainedFiles = ReadonlyMap<ByteString, number | null>;

export type RetainManifest = RetainPolicy & {
  readonly files: RetainedFiles;
  readonly outgoing: readonly ByteString[];
  readonly isDerived: boolean;
};

export function isInManifest(path: string): boolean {
  return path.startsWith(MANIFEST_DIRECTORY) && (path[MANIFEST_DIRECTORY.length] ?? "/") === "/";
}

/** Returns true if the manifest can list the path without exceeding the limits of an index. */
export function canListPath(path: string): boolean {
  return path.length + PATH_PREFIX_BYTES <= PATH_BYTES_MAX && splitPath(path).length + 2 <= DEPTH_MAX;
}

export function canListPattern(pattern: string): boolean {
  return PATTERN_PREFIX_BYTES + encodePattern(pattern).length <= NAME_BYTES_MAX;
}

/** The result is a valid file name on every system, and survives a file system that drops trailing dots. */
function encodePattern(pattern: string): string {
  const escape = (byte: string): string => `%${byte.charCodeAt(0).toString(16).padStart(2, "0")}`;
  return byteStringOfText(pattern).replace(/[^\w-]/g, escape);
}

function decodePattern(name: string): string | null {
  const unescape = (_: string, hex: string): string => String.fromCharCode(Number.parseInt(hex, 16));
  return textOfByteString(name.replace(/%([0-9a-f]{2})/g, unescape) as ByteString);
}

/** Returns the manifest of a tree, or null if it has none. Listed files that the tree does not have are omitted. */
export function readManifest(index: IndexBody): RetainManifest | null {
  const directory = findDirectory(index, MANIFEST_DIRECTORY);
  if (directory < 0) return null;
  const first = entryOfDirectory(index, directory) + 1;
  const patterns: (readonly [number, string])[] = [];
  const files = new Map<ByteString, number | null>();
  const outgoing: ByteString[] = [];
  let [periodMs, isDerived] = [0, false];
  for (let entry = first, end = subtreeEnd(index, directory, first); entry < end; entry++) {
    if (index.kinds[entry] === KIND_DIRECTORY) continue;
    const name = pathOf(index, entry).slice(MANIFEST_DIRECTORY.length + 1);
    const [, group, seconds, path] = /^(latest|outgoing|since-(\d{1,12}))(\/.*)$/s.exec(name) ?? [];
    if (path !== undefined && findLeaf(index, path) >= 0 && !isInManifest(path)) {
      if (group === "outgoing") outgoing.push(path as ByteString);
      else files.set(path as ByteString, seconds === undefined ? null : 1_000 * Number(seconds));
    }
    const [, position, encoded] = /^pattern-(\d{1,5})-([\w%-]+)$/.exec(name) ?? [];
    const pattern = encoded === undefined ? null : decodePattern(encoded);
    if (pattern !== null) patterns.push([Number(position), pattern]);
    periodMs = Number(/^period-(\d{1,16})$/.exec(name)?.[1] ?? periodMs);
    isDerived ||= name === "derived";
  }
  const ordered = patterns.toSorted(([a], [b]) => a - b).map(([, pattern]) => pattern);
  return { patterns: ordered, periodMs, files, outgoing, isDerived };
}

/** Returns a tree that consists of the manifest, with the block format of `like`. Times are rounded up. */
export function manifestTreeOf(manifest: RetainManifest, like: IndexBody): IndexBody {
  const groupOf = (since: number | null): string =>
    since === null ? "latest" : `since-${Math.ceil(since / 1_000)}`;
  const names = [
    ...manifest.patterns.map((pattern, at) => `pattern-${at + 1}-${encodePattern(pattern)}`),
    `period-${manifest.periodMs}`,
    ...(manifest.isDerived ? ["derived"] : []),
    ...Array.from(manifest.files, ([path, since]) => groupOf(since) + path),
    ...manifest.outgoing.map((path) => `outgoing${path}`),
  ];
  const builder = createBuilder(like.hashName, like.blockBytes);
  addDirectory(builder, "/" as ByteString);
  addFile(builder, "empty" as ByteString, false, 0);
  const emptyFile = { kind: "indexed", index: build(builder), entry: 1, executable: null } as const;
  const root = createDirectoryNode();
  for (const name of names) {
    const parts = splitPath(`${MANIFEST_DIRECTORY}/${name}`);
    ensureDirectoryNode(root, parts.slice(0, -1)).leaves.set(parts.at(-1) ?? "", emptyFile);
  }
  return indexOfTree(root, like);
}

/** Returns the build's own tree: without the manifest, the retained files, and the directories that hold only those. */
export function ownTreeOf(index: IndexBody, manifest = readManifest(index)): IndexBody {
  if (manifest === null && findLeaf(index, MANIFEST_DIRECTORY) < 0) return index;
  const foreign = new Set<string>();
  for (const path of manifest?.files.keys() ?? [])
    for (let end = path.length; end > 0; end = path.lastIndexOf("/", end - 1))
      foreign.add(path.slice(0, end));
  return selectEntries(index, (entry) => {
    const path = pathOf(index, entry);
    return !foreign.has(path) && !isInManifest(path);
  });
}
