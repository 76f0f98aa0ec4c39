/** Changes that an operator makes to a live directory by hand, and the check that the operator's own files survive. */
import {
  chmodSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { basename, dirname, join } from "node:path";
import { VERSION_FILE } from "../cluster.ts";

/** A file that the operator has put in `directory`. */
export type OwnFile = { readonly directory: string; readonly name: string; readonly text: string };

/**
 * Each change removes the version file, so its return shows that the path was restored. `tag` is unique, so that the
 * files of an earlier change cannot stand in for those of this one.
 */
export const DAMAGE = {
  delete(directory) {
    rmSync(directory, { recursive: true });
    return [];
  },
  empty(directory) {
    removeEntries(directory);
    return [];
  },
  /** `rsync -a --delete` also copies the mode and modification time of its empty source. */
  "empty with rsync"(directory) {
    removeEntries(directory);
    chmodSync(directory, 0o755);
    utimesSync(directory, new Date(2020, 0), new Date(2020, 0));
    return [];
  },
  "delete and replace"(directory, tag) {
    rmSync(directory, { recursive: true });
    return writeMaintenanceSite(directory, tag);
  },
  "rename and replace"(directory, tag) {
    const renamed = `${directory}.${tag}`;
    renameSync(directory, renamed);
    const text = readFileSync(join(renamed, VERSION_FILE), "utf8");
    return [{ directory: renamed, name: VERSION_FILE, text }, ...writeMaintenanceSite(directory, tag)];
  },
  "empty and refill"(directory, tag) {
    removeEntries(directory);
    return writeMaintenanceSite(directory, tag);
  },
  "rename a file"(directory, tag) {
    const name = `${VERSION_FILE}.${tag}`;
    renameSync(join(directory, VERSION_FILE), join(directory, name));
    return [{ directory, name, text: readFileSync(join(directory, name), "utf8") }];
  },
} satisfies Record<string, (directory: string, tag: string) => readonly OwnFile[]>;

/** Returns true if the file is in its place, or in a tree that the server keeps as foreign. */
export function hasSurvived({ directory, name, text }: OwnFile): boolean {
  const isIn = (root: string): boolean => {
    try {
      return readFileSync(join(root, name), "utf8") === text;
    } catch {
      return false;
    }
  };
  const [parent, prefix] = [dirname(directory), `.tmp.foreign.${basename(directory)}.`];
  return (
    isIn(directory) || readdirSync(parent).some((each) => each.startsWith(prefix) && isIn(join(parent, each)))
  );
}

function removeEntries(directory: string): void {
  for (const name of readdirSync(directory)) rmSync(join(directory, name), { recursive: true });
}

function writeMaintenanceSite(directory: string, tag: string): readonly OwnFile[] {
  mkdirSync(join(directory, "orders"), { recursive: true });
  return ["index.html", "orders/today.csv"].map((name) => {
    const text = `${name} of ${tag}\n`;
    writeFileSync(join(directory, name), text);
    return { directory, name, text };
  });
}
