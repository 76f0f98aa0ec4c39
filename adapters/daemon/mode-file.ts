/**
 * Persists the security mode in the database, so that losing the cluster key file cannot silently turn encryption off.
 *
 * The file `mode` holds one word, `mixed` or `closed`, and does not exist while the server is open. Older releases
 * ignore it. An empty file `follows` next to it marks a new server in mixed mode that has not yet learnt the mode of
 * its peers.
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

/**
 * Returns true if we may not enter the database. No server can start then, but `--check-config` reports it and carries
 * on.
 */
function isShut(db: string): boolean {
  try {
    accessSync(db, constants.X_OK);
    return false;
  } catch (error) {
    return errnoOf(error) === "EACCES";
  }
}

/**
 * Returns true if the database has no images. An unreadable one counts as empty, which is safer: the server then adopts
 * its peers' mode.
 */
export function hasNoImages(db: string): boolean {
  try {
    return listOwn(db, "indexes").length === 0;
  } catch {
    return true;
  }
}

/** Saves the mode. Returns the problem that prevented it, or null on success. */
export function writeMode(db: string, mode: SavedMode): Problem | null {
  const word = mode === "following" ? "mixed" : mode;
  try {
    // Write `follows` first, so that a power failure cannot leave `mixed` without its marker.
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
