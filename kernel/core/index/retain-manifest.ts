/**
 * The manifest of an image that was deployed with `retain`. It tells the build's own files from those that were carried
 * over from other builds.
 *
 *   /.ciruela-retain/pattern-N-TEXT   the Nth pattern, percent-encoded
 *                    period-MS        how long a file is retained
 *                    derived-KEY      the client took the build with this checksum from the servers, and not from its source
 *                    latest-KEYS      files that are retained from the time when this image went live
 *                    since-S-KEYS     files that are retained from this Unix time, in seconds
 *                    outgoing-KEYS    own files that the next version retires, and thus a basis for block deltas
 *
 * Every entry is an empty file, so the index alone holds the whole manifest. Servers can therefore read it before they
 * have any block, and a client needs no further request. A key is a hash of a file's path, so that one entry lists many
 * files of any depth. The format and the hash are stored in images, and must not change. Unknown entries are ignored.
 */
import { type ByteString, bytesOf, byteStringOfText, compareText, textOfByteString } from "../base/text.ts";
import {
  baseNameOf,
  entryOfDirectory,
  findDirectory,
  findLeaf,
  pathOf,
  entryOf,
  sameContent,
} from "./accessors.ts";
import { addDirectory, addFile, build, createBuilder, type IndexBody } from "./builder.ts";
import { NAME_BYTES_MAX } from "./limits.ts";
import { KIND_DIRECTORY } from "./packed.ts";
import { overlay } from "./trees/overlay.ts";
import { selectEntries } from "./trees/select.ts";

export const MANIFEST_DIRECTORY = "/.ciruela-retain";
const PATTERN_PREFIX_BYTES = "pattern-99999-".length;
/** Each half of a key is a 32-bit number in base 36. */
const HALF_KEY_LENGTH = 7;
const KEYS_PER_NAME = 16;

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

/** The state of two independent multiplicative hashes. They only have to tell the paths of one tree apart. */
type PathHash = readonly [low: number, high: number];
const EMPTY_HASH: PathHash = [0x811c9dc5, 0x9e3779b9];
const SLASH = Uint8Array.of(0x2f);

function extendHash([low, high]: PathHash, bytes: Uint8Array, from = 0, end = bytes.length): PathHash {
  for (let at = from; at < end; at++) {
    const byte = bytes[at] ?? 0;
    low = Math.imul(low ^ byte, 0x01000193);
    high = Math.imul(high ^ (high >>> 15) ^ byte, 0x85ebca6b);
  }
  return [low >>> 0, high >>> 0];
}

function keyOf(hash: PathHash): string {
  return hash.map((half) => half.toString(36).padStart(HALF_KEY_LENGTH, "0")).join("");
}

/** Returns the paths of the files and links that have one of the keys, by key. It builds no string for the others. */
function resolveKeys(index: IndexBody, keys: readonly string[]): ReadonlyMap<string, ByteString> {
  const lows = new Set(keys.map((key) => Number.parseInt(key.slice(0, HALF_KEY_LENGTH), 36)));
  const paths = new Map<string, ByteString>();
  const { directories, directoryStarts, directoryOf, names, nameStarts } = index;
  let prefix = EMPTY_HASH;
  for (let entry = 0; entry < index.entryCount && lows.size > 0; entry++) {
    const directory = directoryOf[entry] ?? 0;
    if (index.kinds[entry] === KIND_DIRECTORY) {
      const [from, end] = [directoryStarts[directory], directoryStarts[directory + 1]];
      prefix = extendHash(extendHash(EMPTY_HASH, directories, from, end), SLASH);
      continue;
    }
    const hash = extendHash(prefix, names, nameStarts[entry], nameStarts[entry + 1]);
    if (lows.has(hash[0]) && !isInManifest(pathOf(index, entry)))
      paths.set(keyOf(hash), pathOf(index, entry));
  }
  return paths;
}

/** Returns the manifest of a tree, or null if it has none. Listed files that the tree does not have are omitted. */
export function readManifest(index: IndexBody): Omit<RetainManifest, "isDerived"> | null {
  const directory = findDirectory(index, MANIFEST_DIRECTORY);
  if (directory < 0) return null;
  const patterns: (readonly [number, string])[] = [];
  const listed: { readonly key: string; readonly group: string; readonly seconds: string | undefined }[] = [];
  let periodMs = 0;
  for (let entry = entryOfDirectory(index, directory) + 1; index.directoryOf[entry] === directory; entry++) {
    const name = baseNameOf(index, entry);
    const [, group = "", seconds, keys = ""] = /^(latest|outgoing|since-(\d{1,12}))-(\w+)$/.exec(name) ?? [];
    for (let at = 0; at < keys.length; at += 2 * HALF_KEY_LENGTH)
      listed.push({ key: keys.slice(at, at + 2 * HALF_KEY_LENGTH), group, seconds });
    const [, position, encoded] = /^pattern-(\d{1,5})-([\w%-]+)$/.exec(name) ?? [];
    const pattern = encoded === undefined ? null : decodePattern(encoded);
    if (pattern !== null) patterns.push([Number(position), pattern]);
    periodMs = Number(/^period-(\d{1,16})$/.exec(name)?.[1] ?? periodMs);
  }
  const paths = resolveKeys(
    index,
    listed.map(({ key }) => key),
  );
  const files = new Map<ByteString, number | null>();
  const outgoing: ByteString[] = [];
  for (const { key, group, seconds } of listed) {
    const path = paths.get(key);
    if (path !== undefined && group === "outgoing") outgoing.push(path);
    else if (path !== undefined) files.set(path, seconds === undefined ? null : 1_000 * Number(seconds));
  }
  const ordered = patterns.toSorted(([a], [b]) => a - b).map(([, pattern]) => pattern);
  return { patterns: ordered, periodMs, files, outgoing };
}

/** Returns a tree that consists of the manifest, for the build whose own files are `like`. Times are rounded up. */
export function manifestTreeOf(manifest: RetainManifest, like: IndexBody): IndexBody {
  const groups = new Map<string, string[]>();
  const list = (group: string, path: ByteString): void => {
    const keys = groups.get(group) ?? [];
    keys.push(keyOf(extendHash(EMPTY_HASH, bytesOf(path))));
    groups.set(group, keys);
  };
  for (const [path, since] of manifest.files)
    list(since === null ? "latest" : `since-${Math.ceil(since / 1_000)}`, path);
  for (const path of manifest.outgoing) list("outgoing", path);
  const names = manifest.patterns.map((pattern, at) => `pattern-${at + 1}-${encodePattern(pattern)}`);
  names.push(`period-${manifest.periodMs}`, ...(manifest.isDerived ? [derivedNameOf(like)] : []));
  for (const [group, keys] of groups) {
    keys.sort(compareText);
    for (let at = 0; at < keys.length; at += KEYS_PER_NAME)
      names.push(`${group}-${keys.slice(at, at + KEYS_PER_NAME).join("")}`);
  }
  const builder = createBuilder(like.hashName, like.blockBytes);
  for (const directory of ["/", MANIFEST_DIRECTORY]) addDirectory(builder, directory as ByteString);
  for (const name of new Set(names.toSorted(compareText))) addFile(builder, name as ByteString, false, 0);
  return build(builder);
}

/**
 * Returns true if an image is marked as derived. The mark names its build, so it lapses when a change such as `patch`
 * copies the manifest into another one.
 */
export function isDerivedImage(index: IndexBody, own: IndexBody): boolean {
  return findLeaf(index, `${MANIFEST_DIRECTORY}/${derivedNameOf(own)}`) >= 0;
}

function derivedNameOf(own: IndexBody): string {
  let hash = extendHash(extendHash(EMPTY_HASH, own.hashes), own.targets);
  for (const [entry, kind] of own.kinds.entries())
    if (kind !== KIND_DIRECTORY)
      hash = extendHash(hash, bytesOf(`${kind}${pathOf(own, entry)}` as ByteString));
  return `derived-${keyOf(hash)}`;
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

/**
 * Makes the retained files that a change has written files of the build, so that they do not expire under a live page.
 *
 * @param written files that count as written even if `before` has the same content
 */
export function adoptWrittenFiles(tree: IndexBody, before: IndexBody, written?: IndexBody): IndexBody {
  const manifest = readManifest(tree);
  const isUntouched = (path: ByteString): boolean =>
    hasSameFile(tree, before, path) && !(written && findLeaf(written, path) >= 0);
  const files = new Map([...(manifest?.files ?? [])].filter(([path]) => isUntouched(path)));
  if (manifest === null || files.size === manifest.files.size) return tree;
  const rest = selectEntries(tree, (entry) => !isInManifest(pathOf(tree, entry)));
  return overlay(rest, manifestTreeOf({ ...manifest, files, isDerived: false }, tree));
}

/** Returns true if both trees have a file with the same content at the path, or a link with the same target. */
export function hasSameFile(a: IndexBody, b: IndexBody, path: ByteString): boolean {
  const [at, other] = [findLeaf(a, path), findLeaf(b, path)];
  if (at < 0 || other < 0) return false;
  const targetOf = (tree: IndexBody, entry: number): string | null => {
    const found = entryOf(tree, entry);
    return found.kind === "link" ? found.target : null;
  };
  return targetOf(a, at) === targetOf(b, other) && sameContent(a, at, b, other);
}
