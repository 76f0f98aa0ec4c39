/**
 * `mode` in the database: that this server has had a key of the cluster, so that a lost key file does not open it. One word,
 * `mixed` or `closed`; there is no file while the server is open. Older releases leave it alone.
 */
import {
  accessSync,
  closeSync,
  constants,
  fsyncSync,
  openSync,
  renameSync,
  rmSync,
  writeSync,
} from "node:fs";
import { join } from "node:path";
import type { SecurityMode } from "../../kernel/security.ts";
import { type Problem, wholeFile } from "../config/problem.ts";
import { errnoOf, readTextFile } from "../config/text-file.ts";
import type { ModeBefore } from "./security.ts";

const FILE_MODE = 0o600;

export function readMode(db: string): ModeBefore {
  const read = readTextFile(modeFileOf(db));
  if (read.kind === "missing" || (read.kind === "wrong" && isShut(db))) return "open";
  const text = read.kind === "read" ? read.bytes.toString("latin1").trim() : "";
  return text === "mixed" || text === "closed" ? text : "unreadable";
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

function modeFileOf(db: string): string {
  return join(db, "mode");
}

/** @returns what has prevented it */
export function writeMode(db: string, mode: SecurityMode): Problem | null {
  const file = modeFileOf(db);
  try {
    if (mode === "open") rmSync(file, { force: true });
    else replaceWhole(file, `${mode}\n`);
    sync(db);
    return null;
  } catch (error) {
    const mend =
      "make room, or give the database to the user of the server; until then a restart may forget it";
    return wholeFile(file, `the mode ${mode} cannot be saved (${errnoOf(error)})`, mend);
  }
}

function replaceWhole(file: string, text: string): void {
  const fresh = openSync(`${file}.new`, "w", FILE_MODE);
  try {
    writeSync(fresh, text);
    fsyncSync(fresh);
  } finally {
    closeSync(fresh);
  }
  renameSync(`${file}.new`, file);
}

function sync(folder: string): void {
  const opened = openSync(folder, "r");
  try {
    fsyncSync(opened);
  } finally {
    closeSync(opened);
  }
}
