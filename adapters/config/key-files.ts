/**
 * Reads the public keys in `master.key`, `keys/NAME.key` and `retired-keys/NAME.key`, and merges them into one key
 * ring.
 */
import { join } from "node:path";
import type { EndingKey, KeyRing } from "../../kernel/config.ts";
import type { PublicKey } from "../../kernel/signature/public-key.ts";
import { type PublicKeys, parsePublicKeys } from "../keys/public.ts";
import { createStamps, type Stamps } from "./file-stamps.ts";
import { type Problem, wholeFile } from "./problem.ts";
import { namesIn, type ReadFile, readTextFile } from "./text-file.ts";

export const MASTER = "master.key";
export const KEY_END = ".key";
/**
 * Directory for keys with an expiry date. It is separate from `keys/` because 0.6.12 cannot parse options before a key.
 */
export const RETIRED = "retired-keys";

export type KeyFile = Pick<PublicKeys, "keys" | "ending" | "comments"> & {
  /**
   * The name by which `upload-keys` refers to this file, or null for master keys, which are valid in every directory.
   */
  readonly name: string | null;
  readonly isRetired: boolean;
};
/** Key files by path (the same path that problems report). An invalid file still has the keys from its valid lines. */
export type KeyFiles = ReadonlyMap<string, KeyFile>;

export type FoundKeyFiles = {
  readonly files: KeyFiles;
  readonly problems: readonly Problem[];
  readonly warnings: readonly Problem[];
};

/** File access for loading keys, with or without a cache. `readKeys` returns null if the file does not exist. */
type Reading = {
  readonly listDirectory: typeof namesIn;
  readonly readKeys: (file: string) => PublicKeys | null;
};

/** Reads all key files once. `path` is the configuration directory. */
export function readKeyFiles(path: string): FoundKeyFiles {
  return gather(path, { listDirectory: namesIn, readKeys: (file) => keysOf(file, readTextFile(file, path)) });
}

/**
 * Returns a polling function that re-reads only changed key files. It returns the same object if nothing has changed.
 */
export function followKeyFiles(path: string, stamps: Stamps = createStamps()): () => FoundKeyFiles {
  const known = new Map<string, PublicKeys | null>();
  let last: FoundKeyFiles | null = null;
  let met = new Set<string>();
  const reading: Reading = {
    listDirectory(folder, problems) {
      met.add(folder);
      stamps.beforeRead(folder);
      const { length } = problems;
      const names = namesIn(folder, problems);
      if (problems.length > length) stamps.readFailed(folder);
      return names;
    },
    readKeys(file) {
      met.add(file);
      const before = known.get(file) ?? null;
      if (before !== null && stamps.isUnchanged(file)) return before;
      stamps.beforeRead(file);
      const read = readTextFile(file, path);
      if (read.kind === "wrong") stamps.readFailed(file);
      const keys = keysOf(file, read);
      known.set(file, keys);
      return keys;
    },
  };
  return () => {
    if (last !== null && stamps.allUnchanged()) return last;
    met = new Set([path]);
    stamps.beforeRead(path); // A dangling symlink has no fingerprint, so watch its directory to notice it.
    last = gather(path, reading);
    stamps.retainOnly(met);
    for (const file of known.keys()) if (!met.has(file)) known.delete(file);
    return last;
  };
}

function gather(path: string, reading: Reading): FoundKeyFiles {
  const files = new Map<string, KeyFile>();
  const problems: Problem[] = [];
  const warnings: Problem[] = [];
  const add = (file: string, name: string | null, isRetired: boolean): void => {
    const found = reading.readKeys(file);
    if (found === null) return;
    const { keys, ending, comments } = found;
    files.set(file, { name, isRetired, keys: isRetired ? [] : keys, ending, comments });
    problems.push(...found.problems);
    warnings.push(...found.warnings);
    if (!isRetired || keys.length === 0) return;
    const what = `${keys.length} of its keys have no expiry date`;
    problems.push(wholeFile(file, what, 'put expiry-time="YYYYMMDDZ" and a space before each key'));
  };
  add(join(path, MASTER), null, false);
  for (const folder of ["keys", RETIRED]) {
    const isRetired = folder === RETIRED;
    for (const name of reading.listDirectory(join(path, folder), problems) ?? []) {
      if (name.startsWith(".") || !name.endsWith(KEY_END)) continue;
      add(
        join(path, folder, name),
        isRetired && name === MASTER ? null : name.slice(0, -KEY_END.length),
        isRetired,
      );
    }
  }
  return { files, problems, warnings };
}

export function ringOf(files: KeyFiles): KeyRing {
  let master: readonly PublicKey[] = [];
  const named = new Map<string, readonly PublicKey[]>();
  const ending: EndingKey[] = [];
  const comments = new Map<PublicKey, string>();
  for (const { name, isRetired, ...file } of files.values()) {
    for (const [key, comment] of file.comments) if (!comments.has(key)) comments.set(key, comment);
    ending.push(...file.ending.map((each) => ({ ...each, name, uploads: !isRetired })));
    if (isRetired) continue;
    if (name === null) master = file.keys;
    else named.set(name, file.keys);
  }
  return { master, named, ending, ...(comments.size > 0 ? { comments } : {}) };
}

function keysOf(file: string, read: ReadFile): PublicKeys | null {
  if (read.kind === "missing") return null;
  if (read.kind === "read") return parsePublicKeys(file, read.bytes);
  const problems = [wholeFile(file, read.what, read.remedy)];
  return { keys: [], ending: [], comments: new Map(), problems, warnings: [] };
}
