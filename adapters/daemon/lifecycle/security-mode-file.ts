/**
 * Persists the security mode in the database, so that neither a lost cluster key nor an upgrade changes it silently.
 *
 * The file `mode` holds one word, `mixed` or `closed`, and does not exist while the server is open.
 */
import { constants } from "node:fs";
import { join } from "node:path";
import type { SecurityMode } from "../../../kernel/boundary/security-mode.ts";
import { type ConfigProblem, fileProblem } from "../../config/config-problem.ts";
import { readDatabaseFile, storeDatabaseFile } from "../../disk/database-file.ts";
import { errnoOf, isAccessDenied } from "../../process/io/os-error.ts";
import type { PreviousMode } from "./security-mode.ts";

const MODE_FILE = "mode";

export function readSavedMode(db: string): PreviousMode {
  try {
    const word = readDatabaseFile(db, MODE_FILE).trim();
    return word === "mixed" || word === "closed" ? word : "unreadable";
  } catch (error) {
    // No server can start if it may not enter the database, but `--check-config` reports that and carries on.
    return errnoOf(error) === "ENOENT" || isAccessDenied(db, constants.X_OK) ? "open" : "unreadable";
  }
}

/** Saves the mode. Returns the problem that prevented it, or null on success. */
export function writeSavedMode(db: string, mode: SecurityMode): ConfigProblem | null {
  try {
    storeDatabaseFile(db, MODE_FILE, mode === "open" ? null : `${mode}\n`);
    return null;
  } catch (error) {
    const remedy =
      "free up disk space, or make the server's user the owner of the database; until then, a restart may lose the mode";
    return fileProblem(join(db, MODE_FILE), `cannot save the mode ${mode} (${errnoOf(error)})`, remedy);
  }
}
