/**
 * Reads the public keys in `master.key`, `keys/NAME.key` and `retired-keys/NAME.key`, and merges them into one key
 * ring.
 */
import { join } from "node:path";
import type { ExpiringKey, KeyRing } from "../../../../kernel/boundary/config.ts";
import type { PublicKey } from "../../../../kernel/signatures/public-key.ts";
import { type PublicKeys, parsePublicKeys } from "../../../crypto/ssh-keys/public-keys.ts";
import { createChangeDetector, type ChangeDetector } from "../values/change-detection.ts";
import { type ConfigProblem, fileProblem } from "../../../config/config-problem.ts";
import { listSortedNames, type TextFileResult, readTextFile } from "../../../config/text-file.ts";

export const MASTER_KEY_FILE = "master.key";
export const KEY_FILE_SUFFIX = ".key";
/**
 * Directory for keys with an expiry date. It is separate from `keys/` because 0.6.12 cannot parse options before a key.
 */
export const RETIRED_KEYS_DIRECTORY = "retired-keys";

export type KeyFile = Pick<PublicKeys, "keys" | "ending" | "comments"> & {
  /**
   * The name by which `upload-keys` refers to this file, or null for master keys, which are valid in every directory.
   */
  readonly name: string | null;
  readonly isRetired: boolean;
};
/**
 * Parsed key files, keyed by the path that error messages use. A file with invalid lines still has the keys from its
 * valid lines.
 */
export type KeyFiles = ReadonlyMap<string, KeyFile>;

export type LoadedKeyFiles = {
  readonly files: KeyFiles;
  readonly problems: readonly ConfigProblem[];
  readonly warnings: readonly ConfigProblem[];
};

/**
 * The functions that list and read key files, either directly or through a cache. `readKeys` returns null if the file
 * does not exist.
 */
type KeyFileReader = {
  readonly listDirectory: typeof listSortedNames;
  readonly readKeys: (file: string) => PublicKeys | null;
};

/** Reads all key files once. `path` is the configuration directory. */
export function readKeyFiles(path: string): LoadedKeyFiles {
  return collectKeyFiles(path, {
    listDirectory: listSortedNames,
    readKeys: (file) => parseKeyFile(file, readTextFile(file, path)),
  });
}

/**
 * Returns a polling function that re-reads only changed key files. It returns the same object if nothing has changed.
 */
export function createKeyFilePoller(
  path: string,
  changes: ChangeDetector = createChangeDetector(),
): () => LoadedKeyFiles {
  const cache = new Map<string, PublicKeys | null>();
  let last: LoadedKeyFiles | null = null;
  let visited = new Set<string>();
  const reader: KeyFileReader = {
    listDirectory(directory, problems) {
      visited.add(directory);
      changes.beforeRead(directory);
      const { length } = problems;
      const names = listSortedNames(directory, problems);
      if (problems.length > length) changes.readFailed(directory);
      return names;
    },
    readKeys(file) {
      visited.add(file);
      const cached = cache.get(file) ?? null;
      if (cached !== null && changes.isUnchanged(file)) return cached;
      changes.beforeRead(file);
      const read = readTextFile(file, path);
      if (read.kind === "wrong") changes.readFailed(file);
      const keys = parseKeyFile(file, read);
      cache.set(file, keys);
      return keys;
    },
  };
  return () => {
    if (last !== null && changes.allUnchanged()) return last;
    visited = new Set([path]);
    changes.beforeRead(path); // A dangling symlink has no fingerprint, so watch its directory to notice it.
    last = collectKeyFiles(path, reader);
    changes.retainOnly(visited);
    for (const file of cache.keys()) if (!visited.has(file)) cache.delete(file);
    return last;
  };
}

function collectKeyFiles(path: string, reader: KeyFileReader): LoadedKeyFiles {
  const files = new Map<string, KeyFile>();
  const problems: ConfigProblem[] = [];
  const warnings: ConfigProblem[] = [];
  const add = (file: string, name: string | null, isRetired: boolean): void => {
    const found = reader.readKeys(file);
    if (found === null) return;
    const { keys, ending: expiring, comments } = found;
    files.set(file, { name, isRetired, keys: isRetired ? [] : keys, ending: expiring, comments });
    problems.push(...found.problems);
    warnings.push(...found.warnings);
    if (!isRetired || keys.length === 0) return;
    const what = `${keys.length} of its keys have no expiry date`;
    problems.push(fileProblem(file, what, 'put expiry-time="YYYYMMDDZ" and a space before each key'));
  };
  add(join(path, MASTER_KEY_FILE), null, false);
  for (const directory of ["keys", RETIRED_KEYS_DIRECTORY]) {
    const isRetired = directory === RETIRED_KEYS_DIRECTORY;
    for (const name of reader.listDirectory(join(path, directory), problems) ?? []) {
      if (name.startsWith(".") || !name.endsWith(KEY_FILE_SUFFIX)) continue;
      add(
        join(path, directory, name),
        isRetired && name === MASTER_KEY_FILE ? null : name.slice(0, -KEY_FILE_SUFFIX.length),
        isRetired,
      );
    }
  }
  return { files, problems, warnings };
}

export function buildKeyRing(files: KeyFiles): KeyRing {
  let master: readonly PublicKey[] = [];
  const named = new Map<string, readonly PublicKey[]>();
  const expiring: ExpiringKey[] = [];
  const comments = new Map<PublicKey, string>();
  for (const { name, isRetired, ...file } of files.values()) {
    for (const [key, comment] of file.comments) if (!comments.has(key)) comments.set(key, comment);
    expiring.push(...file.ending.map((each) => ({ ...each, name, uploads: !isRetired })));
    if (isRetired) continue;
    if (name === null) master = file.keys;
    else named.set(name, file.keys);
  }
  return { master, named, ending: expiring, ...(comments.size > 0 ? { comments } : {}) };
}

function parseKeyFile(file: string, read: TextFileResult): PublicKeys | null {
  if (read.kind === "missing") return null;
  if (read.kind === "read") return parsePublicKeys(file, read.bytes);
  const problems = [fileProblem(file, read.what, read.remedy)];
  return { keys: [], ending: [], comments: new Map(), problems, warnings: [] };
}
