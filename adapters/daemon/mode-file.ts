/**
 * `mode` in the database: that this server has had a key of the cluster, so that a lost key file does not open it. One word,
 * `mixed` or `closed`; there is no file while the server is open. Older releases leave it alone.
 * The empty file `follows` beside it says that a mixed server is new, and has not learnt the mode of the others yet.
 */
import {
  accessSync,
  closeSync,
  constants,
  existsSync,
  fsyncSync,
  openSync,
  readdirSync,
  renameSync,
  rmSync,
  writeSync,
} from "node:fs";
import { join } from "node:path";
import { type Problem, wholeFile } from "../config/problem.ts";
import { errnoOf, readTextFile } from "../config/text-file.ts";
import type { ModeBefore, SavedMode } from "./security.ts";

const FILE_MODE = 0o600;
const FOLLOWS = "follows";

export function readMode(db: string): ModeBefore {
  const read = readTextFile(modeFileOf(db));
  if (read.kind === "wrong" && isShut(db)) return "open";
  if (read.kind === "missing") return hasNoImages(db) ? "new" : "open";
  const text = read.kind === "read" ? read.bytes.toString("latin1").trim() : "";
  if (text === "mixed" && existsSync(join(db, FOLLOWS))) return "following";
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

/** A folder that cannot be read counts as empty: a server that follows opens less. */
export function hasNoImages(db: string): boolean {
  try {
    return readdirSync(join(db, "indexes")).length === 0;
  } catch {
    return true;
  }
}

function modeFileOf(db: string): string {
  return join(db, "mode");
}

/** @returns what has prevented it */
export function writeMode(db: string, mode: SavedMode): Problem | null {
  const file = modeFileOf(db);
  const word = mode === "following" ? "mixed" : mode;
  try {
    // In this order no power cut leaves `mixed` alone where it was not meant.
    if (mode === "following") {
      replaceWhole(join(db, FOLLOWS), "");
      sync(db);
    }
    if (mode === "open") rmSync(file, { force: true });
    else replaceWhole(file, `${word}\n`);
    sync(db);
    if (mode !== "following") rmSync(join(db, FOLLOWS), { force: true });
    return null;
  } catch (error) {
    const mend =
      "make room, or give the database to the user of the server; until then a restart may forget it";
    return wholeFile(file, `the mode ${word} cannot be saved (${errnoOf(error)})`, mend);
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
