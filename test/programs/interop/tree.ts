/** In-memory directory trees for tests, which can be written to disk and compared with a directory entry by entry. */
import { createHash } from "node:crypto";
import {
  chmodSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  symlinkSync,
  type Stats,
  writeFileSync,
} from "node:fs";
import { dirname } from "node:path";

export type FixtureEntry =
  | { readonly kind: "file"; readonly bytes: Buffer; readonly exec: boolean }
  | { readonly kind: "directory" }
  | { readonly kind: "link"; readonly target: string };
/** Maps absolute paths such as `/a/b` to entries. Intermediate directories may be omitted. */
export type FixtureTree = ReadonlyMap<string, FixtureEntry>;

export type FixtureLeaf = string | Buffer | FixtureEntry;

export const EMPTY_DIRECTORY: FixtureEntry = { kind: "directory" };
export const link = (target: string): FixtureEntry => ({ kind: "link", target });
export const executableFile = (text: string): FixtureEntry => ({
  kind: "file",
  bytes: Buffer.from(text),
  exec: true,
});

export function tree(entries: Readonly<Record<string, FixtureLeaf>>): FixtureTree {
  const out = new Map<string, FixtureEntry>();
  for (const [path, leaf] of Object.entries(entries)) {
    for (let up = dirname(path); up !== "/"; up = dirname(up)) out.set(up, EMPTY_DIRECTORY);
    const bytes = typeof leaf === "string" ? Buffer.from(leaf) : leaf;
    out.set(path, Buffer.isBuffer(bytes) ? { kind: "file", bytes, exec: false } : bytes);
  }
  return out;
}

/** Returns deterministic pseudo-random bytes, seeded by the string `seed`. */
export function seededBytes(seed: string, length: number): Buffer {
  return createHash("shake256", { outputLength: length }).update(seed).digest();
}

export function writeTree(directory: string, content: FixtureTree): string {
  mkdirSync(directory, { recursive: true });
  for (const [path, entry] of content) {
    const full = `${directory}${path}`;
    if (entry.kind === "directory") {
      mkdirSync(full, { recursive: true });
      continue;
    }
    mkdirSync(dirname(full), { recursive: true });
    if (entry.kind === "link") symlinkSync(entry.target, full);
    else {
      writeFileSync(full, entry.bytes);
      chmodSync(full, entry.exec ? 0o755 : 0o644);
    }
  }
  return directory;
}

/**
 * Returns true if a server set the file's time explicitly. 0.6.12 uses the first second of 1970 and our server uses the
 * signature time; neither leaves the time of writing.
 */
const hasSetTime = ({ mtimeMs }: Stats): boolean =>
  mtimeMs >= 1_000 && Math.abs(mtimeMs - Math.round(mtimeMs)) < TIME_TOLERANCE_MS;
const TIME_TOLERANCE_MS = 0.001; // Tolerance for a time that an injected fault restored.

/**
 * Compares a server's directory with a tree by content, modes, links and times. Returns the first difference, or null.
 */
export function findTreeDifference(directory: string, content: FixtureTree): string | null {
  const seen = new Set<string>();
  const walk = (path: string): string | null => {
    for (const { name } of readdirSync(`${directory}${path}`, { withFileTypes: true })) {
      const child = `${path}/${name}`;
      const entry = content.get(child);
      if (entry === undefined) return `${child} is not in the tree that was uploaded`;
      seen.add(child);
      const difference = findEntryDifference(`${directory}${child}`, entry);
      if (difference !== null) return `${child} ${difference}`;
      const deeper = entry.kind === "directory" ? walk(child) : null;
      if (deeper !== null) return deeper;
    }
    return null;
  };
  try {
    if (!lstatSync(directory).isDirectory()) return `${directory} is no directory`;
    const found = walk("");
    if (found !== null) return found;
  } catch (error) {
    return error instanceof Error ? error.message : "unreadable";
  }
  const missing = [...content.keys()].find((path) => !seen.has(path));
  return missing === undefined ? null : `${missing} is missing`;
}

function findEntryDifference(full: string, entry: FixtureEntry): string | null {
  const stat = lstatSync(full);
  if (entry.kind === "directory") return stat.isDirectory() ? null : "is no directory";
  if (entry.kind === "link") {
    if (!stat.isSymbolicLink()) return "is no link";
    const target = readlinkSync(full);
    return target === entry.target ? null : `leads to ${target}, not to ${entry.target}`;
  }
  if (!stat.isFile()) return "is no file";
  if (!readFileSync(full).equals(entry.bytes))
    return `has other bytes (${stat.size} of ${entry.bytes.length})`;
  const mode = stat.mode & 0o777;
  if (mode !== (entry.exec ? 0o755 : 0o644)) return `has mode ${mode.toString(8)}`;
  if (entry.bytes.length > 0 && !hasSetTime(stat)) return `has the time ${stat.mtime.toISOString()}`;
  return null;
}
