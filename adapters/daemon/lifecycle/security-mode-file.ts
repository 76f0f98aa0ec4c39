/**
 * Persists the security mode in the database, so that losing the cluster key file cannot silently turn encryption off.
 *
 * The file `mode` holds one word, `mixed` or `closed`, and does not exist while the server is open. Older releases
 * ignore it. An empty file `follows` next to it marks a new server in mixed mode that has not yet learnt the mode of
 * its peers.
 */
import { constants, readdirSync } from "node:fs";
import { join } from "node:path";
import { type ConfigProblem, fileProblem } from "../../config/config-problem.ts";
import { listDatabaseDirectory, readDatabaseFile, storeDatabaseFile } from "../../disk/database-file.ts";
import { errnoOf, tryOr, isAccessDenied } from "../../process/io/os-error.ts";
import type { PreviousMode, SavedMode } from "./security-mode.ts";

const MODE_FILE = "mode";
const FOLLOWS_FILE = "follows";

export function readSavedMode(db: string): PreviousMode {
  try {
    const word = readDatabaseFile(db, MODE_FILE).trim();
    if (word === "mixed" && readdirSync(db).includes(FOLLOWS_FILE)) return "following";
    return word === "mixed" || word === "closed" ? word : "unreadable";
  } catch (error) {
    if (errnoOf(error) === "ENOENT") return hasNoImages(db) ? "new" : "open";
    // No server can start if it may not enter the database, but `--check-config` reports that and carries on.
    return isAccessDenied(db, constants.X_OK) ? "open" : "unreadable";
  }
}

/**
 * Returns true if the database has no images. An unreadable one counts as empty, which is safer: the server then adopts
 * its peers' mode.
 */
export function hasNoImages(db: string): boolean {
  return tryOr(true, () => listDatabaseDirectory(db, "indexes").length === 0);
}

/** Saves the mode. Returns the problem that prevented it, or null on success. */
export function writeSavedMode(db: string, mode: SavedMode): ConfigProblem | null {
  const word = mode === "following" ? "mixed" : mode;
  try {
    // Write the `follows` file before the `mode` file. Otherwise a power failure could leave the server in mixed mode
    // with no record that it must still adopt its peers' mode.
    if (mode === "following") storeDatabaseFile(db, FOLLOWS_FILE, "");
    storeDatabaseFile(db, MODE_FILE, mode === "open" ? null : `${word}\n`);
    if (mode !== "following") storeDatabaseFile(db, FOLLOWS_FILE, null);
    return null;
  } catch (error) {
    const remedy =
      "free up disk space, or make the server's user the owner of the database; until then, a restart may lose the mode";
    return fileProblem(join(db, MODE_FILE), `cannot save the mode ${word} (${errnoOf(error)})`, remedy);
  }
}
