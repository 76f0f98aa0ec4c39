/**
 * `mode` in the database: that this server has had a key of the cluster, so that a lost key file does not open it. One word,
 * `mixed` or `closed`; there is no file while the server is open. Older releases leave it alone.
 * The empty file `follows` beside it says that a mixed server is new, and has not learnt the mode of the others yet.
 */
import { accessSync, constants, readdirSync } from "node:fs";
import { join } from "node:path";
import { type Problem, wholeFile } from "../config/problem.ts";
import { listOwn, readOwn, storeOwn } from "../disk/database-file.ts";
import { errnoOf } from "../os-error.ts";
import type { ModeBefore, SavedMode } from "./security.ts";

const MODE = "mode";
const FOLLOWS = "follows";

export function readMode(db: string): ModeBefore {
  try {
    const word = readOwn(db, MODE).trim();
    if (word === "mixed" && readdirSync(db).includes(FOLLOWS)) return "following";
    return word === "mixed" || word === "closed" ? word : "unreadable";
  } catch (error) {
    if (errnoOf(error) === "ENOENT") return hasNoImages(db) ? "new" : "open";
    return isShut(db) ? "open" : "unreadable";
  }
}

/** No server starts in such a folder. `--check-config` of another user says so, and goes on with the files. */
function isShut(db: string): boolean {
  try {
    accessSync(db, constants.X_OK);
    return false;
  } catch (error) {
    return errnoOf(error) === "EACCES";
  }
}

/** A folder that cannot be read counts as empty: a server that follows opens less. */
export function hasNoImages(db: string): boolean {
  try {
    return listOwn(db, "indexes").length === 0;
  } catch {
    return true;
  }
}

/** @returns what has prevented it */
export function writeMode(db: string, mode: SavedMode): Problem | null {
  const word = mode === "following" ? "mixed" : mode;
  try {
    // In this order no power cut leaves `mixed` alone where it was not meant.
    if (mode === "following") storeOwn(db, FOLLOWS, "");
    storeOwn(db, MODE, mode === "open" ? null : `${word}\n`);
    if (mode !== "following") storeOwn(db, FOLLOWS, null);
    return null;
  } catch (error) {
    const mend =
      "free up disk space, or make the server's user the owner of the database; until then, a restart may lose the mode";
    return wholeFile(join(db, MODE), `cannot save the mode ${word} (${errnoOf(error)})`, mend);
  }
}
