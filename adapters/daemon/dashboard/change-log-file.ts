/**
 * Persists the change log in the database, one JSON line per change. New changes are appended every few seconds and at
 * shutdown, so a crash loses only the last few seconds. The file is compacted when it holds twice as many changes as we
 * retain.
 *
 * Write errors are ignored: the log is not essential, and it stays available in memory.
 */
import { appendDatabaseFile, readDatabaseFile, replaceDatabaseFile } from "../../disk/database-file.ts";
import {
  type ChangeLogEntry,
  CHANGES_MAX,
  createChangeLog,
  type ChangeLog,
  parseChange,
} from "./change-log.ts";
import { tryOr } from "../../process/io/os-error.ts";

const FILE_NAME = "changes.jsonl";
const SAVE_INTERVAL_MS = 10_000;

export type SavedChangeLog = ChangeLog & {
  /** Writes the changes that have not been saved yet. */
  save(): Promise<void>;
};

export function openChangeLog(db: string, wall: () => number): SavedChangeLog {
  const before = readChanges(db);
  const changeLog = createChangeLog(before, wall);
  let lines = before.length;
  let saved = changeLog.last();
  let saving = Promise.resolve();
  let waiting = 0;

  async function write(): Promise<void> {
    const unsaved = changeLog.after(saved);
    if (unsaved.length === 0) return;
    const last = changeLog.last();
    if (lines + unsaved.length > 2 * CHANGES_MAX) {
      const all = changeLog.after(0);
      await replaceDatabaseFile(db, FILE_NAME, serialiseChanges(all));
      lines = all.length;
    } else {
      await appendDatabaseFile(db, FILE_NAME, serialiseChanges(unsaved));
      lines += unsaved.length;
    }
    saved = last;
  }

  /**
   * Writes the unsaved changes to the change log file. Only one save runs at a time, since a disk may be slow. After a
   * failure, the next save retries.
   */
  function save(): Promise<void> {
    waiting += 1;
    saving = saving
      .then(write)
      .catch(() => {})
      .finally(() => (waiting -= 1));
    return saving;
  }

  setInterval(() => {
    if (waiting === 0) void save();
  }, SAVE_INTERVAL_MS).unref();
  return { ...changeLog, save };
}

/** Starts each entry with a newline, so that a line torn by a crash does not corrupt the next entry. */
function serialiseChanges(changes: readonly ChangeLogEntry[]): string {
  return changes.map((change) => `\n${JSON.stringify(change)}`).join("");
}

function readChanges(db: string): readonly ChangeLogEntry[] {
  const lines = tryOr([], () => readDatabaseFile(db, FILE_NAME).split("\n")); // The file may not exist yet.
  return lines.map(parseChange).filter((change) => change !== null);
}
