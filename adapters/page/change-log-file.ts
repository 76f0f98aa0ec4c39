/**
 * The log of changes in a file of the database, a change a line. New ones are appended every few seconds and at the end, so that a
 * crash costs the last seconds; a file of twice the changes that count is written anew. A disk that does not take it is no trouble
 * of the server: the log in memory goes on.
 */
import { appendOwn, readOwn, replaceOwn } from "../disk/database-file.ts";
import { type Change, CHANGES_MAX, createChangeLog, type ChangeLog, parseChange } from "./change-log.ts";

const NAME = "changes.jsonl";
const SAVE_MS = 10_000;

export type SavedChangeLog = ChangeLog & {
  /** Writes what is new. */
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
    const fresh = changeLog.after(saved);
    if (fresh.length === 0) return;
    const last = changeLog.last();
    if (lines + fresh.length > 2 * CHANGES_MAX) {
      const all = changeLog.after(0);
      await replaceOwn(db, NAME, linesOf(all));
      lines = all.length;
    } else {
      await appendOwn(db, NAME, linesOf(fresh));
      lines += fresh.length;
    }
    saved = last;
  }

  /** One after the other: a disk may take long. What it has not taken is still in memory, and the next time tries it again. */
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
  }, SAVE_MS).unref();
  return { ...changeLog, save };
}

/** Begins with an end of line: what a crash has torn costs one change. */
function linesOf(changes: readonly Change[]): string {
  return changes.map((change) => `\n${JSON.stringify(change)}`).join("");
}

function readChanges(db: string): readonly Change[] {
  try {
    const lines = readOwn(db, NAME).split("\n");
    return lines.map(parseChange).filter((change) => change !== null);
  } catch {
    return []; // none yet
  }
}
