/** `master.key`, `keys/NAME.key` and `retired-keys/NAME.key`: each file by itself, and the ring of all of them. */
import { join } from "node:path";
import type { EndingKey, KeyRing } from "../../kernel/config.ts";
import type { PublicKey } from "../../kernel/signature/public-key.ts";
import { type PublicKeys, parsePublicKeys } from "../keys/public.ts";
import { type Problem, wholeFile } from "./problem.ts";
import { namesIn, readTextFile } from "./text-file.ts";

export const MASTER = "master.key";
export const KEY_END = ".key";
/** Files of the same names beside the others, where 0.6.12 does not look: it takes no options before a key. */
export const RETIRED = "retired-keys";

export type KeyFile = Pick<PublicKeys, "keys" | "ending" | "comments"> & {
  /** The name in `upload-keys`; null: the keys count for all directories. */
  readonly name: string | null;
  readonly isRetired: boolean;
};
/** By their paths, which problems have, too. A file that is wrong has the keys of its sound lines. */
export type KeyFiles = ReadonlyMap<string, KeyFile>;

export type FoundKeyFiles = {
  readonly files: KeyFiles;
  readonly problems: readonly Problem[];
  readonly warnings: readonly Problem[];
};

/** @param path  the configuration folder */
export function readKeyFiles(path: string): FoundKeyFiles {
  const files = new Map<string, KeyFile>();
  const problems: Problem[] = [];
  const warnings: Problem[] = [];
  const add = (file: string, name: string | null, isRetired: boolean): void => {
    const found = readKeyFile(path, file);
    if (found === null) return;
    const { keys, ending, comments } = found;
    files.set(file, { name, isRetired, keys: isRetired ? [] : keys, ending, comments });
    problems.push(...found.problems);
    warnings.push(...found.warnings);
    if (!isRetired || keys.length === 0) return;
    const what = `${keys.length} of its keys have no expiry date`;
    problems.push(wholeFile(file, what, 'put expiry-time="YYYYMMDDZ" and a space in front of each'));
  };
  add(join(path, MASTER), null, false);
  for (const folder of ["keys", RETIRED]) {
    const isRetired = folder === RETIRED;
    for (const name of namesIn(join(path, folder), problems) ?? []) {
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

/** Null when there is no such file. */
function readKeyFile(path: string, file: string): PublicKeys | null {
  const read = readTextFile(file, path);
  if (read.kind === "missing") return null;
  if (read.kind === "read") return parsePublicKeys(file, read.bytes);
  const problems = [wholeFile(file, read.what, read.mend)];
  return { keys: [], ending: [], comments: new Map(), problems, warnings: [] };
}
