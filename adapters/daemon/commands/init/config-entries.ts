/**
 * Lists the entries of a configuration directory that a server reads, and finds those that the server's user cannot use.
 *
 * The directory may have existed before `init` ran, so it can have any mode, and can hold unrelated or secret files.
 */
import { readdirSync, realpathSync, type Stats, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { CLUSTER_KEY_FILE } from "../../config/credentials/cluster-key-file.ts";
import {
  KEY_FILE_SUFFIX,
  MASTER_KEY_FILE,
  RETIRED_KEYS_DIRECTORY,
} from "../../config/credentials/key-files.ts";
import { PAGE_TOKENS_FILE } from "../../config/credentials/tokens-file.ts";
import { readTextFile } from "../../../config/text-file.ts";
import type { FileOwner } from "./inputs.ts";
import { tryOr } from "../../../process/io/os-error.ts";

/** `name` is relative to the configuration directory. `isPublic` is true if every user can read the entry. */
export type ConfigEntry = { readonly name: string; readonly isPublic: boolean };

export const READ = 0o4;
export const WRITE = 0o2;
const SEARCH = 0o1;
const FILES = [CLUSTER_KEY_FILE, MASTER_KEY_FILE, "peers.txt", "server.yaml", PAGE_TOKENS_FILE];
const SUFFIX_BY_DIRECTORY = {
  configs: ".yaml",
  keys: KEY_FILE_SUFFIX,
  [RETIRED_KEYS_DIRECTORY]: KEY_FILE_SUFFIX,
};

/** A directory precedes its files. */
export function listConfigEntries(base: string): readonly ConfigEntry[] {
  // An unreadable entry is optional, or loading the configuration has already reported it.
  const nested = Object.entries(SUFFIX_BY_DIRECTORY).flatMap(([directory, suffix]) => {
    const files = tryOr([], () => readdirSync(join(base, directory)))
      .filter((name) => name.endsWith(suffix) && !name.startsWith("."))
      .map((name) => `${directory}/${name}`)
      .filter((name) => !isPrivateKey(join(base, name)));
    return files.length === 0 ? [] : [directory, ...files.toSorted()];
  });
  return [...FILES, ...nested].flatMap((name) => {
    const stats = tryOr(null, () => statSync(join(base, name)));
    return stats === null ? [] : [{ name, isPublic: allows(stats, READ, null) }];
  });
}

/**
 * Returns the entry that denies a user access to a path: the path itself, or its topmost parent that the user cannot
 * enter. Only the mode bits are examined, so an access control list can still grant access.
 */
export function findObstacle(path: string, access: number, user: FileOwner): string | null {
  const real = tryOr(null, () => realpathSync(path));
  if (real === null || user.uid === 0) return null;
  const chain = [real];
  for (let at = real; dirname(at) !== at; at = dirname(at)) chain.unshift(dirname(at));
  return chain.find((each) => !allows(statSync(each), each === real ? access : 0, user)) ?? null;
}

/** Any use of a directory also needs the permission to search it. A null user stands for an unrelated one. */
function allows(stats: Stats, access: number, user: FileOwner | null): boolean {
  const needed = access | (stats.isDirectory() ? SEARCH : 0);
  const shift = stats.uid === user?.uid ? 6 : user?.groups.includes(stats.gid) === true ? 3 : 0;
  return ((stats.mode >> shift) & needed) === needed;
}

function isPrivateKey(path: string): boolean {
  const read = readTextFile(path);
  return read.kind === "read" && read.bytes.includes("PRIVATE KEY-----");
}
