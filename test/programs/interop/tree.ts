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

export type Entry =
  | { readonly kind: "file"; readonly bytes: Buffer; readonly exec: boolean }
  | { readonly kind: "directory" }
  | { readonly kind: "link"; readonly target: string };
/** Maps absolute paths such as `/a/b` to entries. Intermediate directories may be omitted. */
export type Tree = ReadonlyMap<string, Entry>;

export type Leaf = string | Buffer | Entry;

export const EMPTY: Entry = { kind: "directory" };
export const link = (target: string): Entry => ({ kind: "link", target });
export const program = (text: string): Entry => ({ kind: "file", bytes: Buffer.from(text), exec: true });

export function tree(entries: Readonly<Record<string, Leaf>>): Tree {
  const out = new Map<string, Entry>();
  for (const [path, leaf] of Object.entries(entries)) {
    for (let up = dirname(path); up !== "/"; up = dirname(up)) out.set(up, EMPTY);
    const bytes = typeof leaf === "string" ? Buffer.from(leaf) : leaf;
    out.set(path, Buffer.isBuffer(bytes) ? { kind: "file", bytes, exec: false } : bytes);
  }
  return out;
}

/** Returns deterministic pseudo-random bytes, seeded by the string `about`. */
export function noise(about: string, length: number): Buffer {
  return createHash("shake256", { outputLength: length }).update(about).digest();
}

export function writeTree(folder: string, content: Tree): string {
  mkdirSync(folder, { recursive: true });
  for (const [path, entry] of content) {
    const full = `${folder}${path}`;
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
  return folder;
}

/**
 * Returns true if a server set the file's time explicitly. 0.6.12 uses the first second of 1970 and our server uses the
 * signature time; neither leaves the time of writing.
 */
const hasSetTime = ({ mtimeMs }: Stats): boolean =>
  mtimeMs >= 1_000 && Math.abs(mtimeMs - Math.round(mtimeMs)) < ROUNDED_MS;
const ROUNDED_MS = 0.001; // Tolerance for a time that an injected fault restored.

/**
 * Compares a server's directory with a tree by content, modes, links and times. Returns the first difference, or null.
 */
export function differs(folder: string, content: Tree): string | null {
  const seen = new Set<string>();
  const walk = (path: string): string | null => {
    for (const { name } of readdirSync(`${folder}${path}`, { withFileTypes: true })) {
      const below = `${path}/${name}`;
      const entry = content.get(below);
      if (entry === undefined) return `${below} is not in the tree that was uploaded`;
      seen.add(below);
      const wrongHere = entryDiffers(`${folder}${below}`, entry);
      if (wrongHere !== null) return `${below} ${wrongHere}`;
      const deeper = entry.kind === "directory" ? walk(below) : null;
      if (deeper !== null) return deeper;
    }
    return null;
  };
  try {
    if (!lstatSync(folder).isDirectory()) return `${folder} is no directory`;
    const found = walk("");
    if (found !== null) return found;
  } catch (error) {
    return error instanceof Error ? error.message : "unreadable";
  }
  const missing = [...content.keys()].find((path) => !seen.has(path));
  return missing === undefined ? null : `${missing} is missing`;
}

function entryDiffers(full: string, entry: Entry): string | null {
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
