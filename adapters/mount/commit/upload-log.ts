/**
 * Write-ahead log of a mount's upload attempts whose outcome is not yet known. An upload may reach the servers even if
 * its command is killed.
 *
 * `N.index` holds the mount's tree at the time of the attempt, and `N.json` lists the images that were uploaded for it.
 * Both are durable before anything is sent. Other releases read these files, so their fields are frozen.
 */
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { CommitLog, EarlierCommit, LoggedAttempt } from "../../../kernel/client/update/mount-commit.ts";
import type { ImageId } from "../../../kernel/core/model/ids.ts";
import { parseTrustedIndex, type SerialisedIndex } from "../../client/local/local-index.ts";
import { osErrorName, ignoreOsError } from "../../process/io/os-error.ts";
import { readUtf8, writeUtf8 } from "../../process/io/utf8-file.ts";
import { fsyncDirectory } from "../tree/journal/journal.ts";
import { removeQuietly } from "../../disk/remove-directory.ts";

export type UploadAttempt = SerialisedIndex & Omit<EarlierCommit, "index">;

export type UploadLog = {
  /** Returns true if any upload of changes to version `base` was attempted. */
  hasAttempts(base: ImageId): boolean;
  /** Returns the attempts for version `base`, newest first. */
  read(base: ImageId): Promise<readonly UploadAttempt[]>;
  /**
   * Records a new upload attempt of the local tree `own`. Returns a handle with which to record each image that the
   * attempt sends.
   */
  begin(base: ImageId, own: SerialisedIndex): CommitLog;
  has(base: ImageId, image: ImageId): boolean;
  /** Records that a majority of the servers have this image. */
  markArrived(base: ImageId, image: ImageId): void;
  /** Deletes the log, after the changes were committed or discarded. */
  clear(): void;
};

type UploadLogRecord = {
  readonly format: 1;
  /** The version on which the changes are based. */
  readonly base: ImageId;
  /** Image ID of the mount's own tree, before any merge. */
  readonly own: ImageId;
  readonly images: readonly ImageId[];
  readonly hasArrived?: true;
  readonly attempts?: readonly LoggedAttempt[];
};

/** Maximum number of upload attempts in the log. An attempt stays in the log if its outcome is unknown. */
const RECORDS_MAX = 3;
/** Maximum number of attempt IDs in a record. The next commit may query the voters about each of them. */
const ATTEMPTS_MAX = 16;

/** @param directory  the log's directory, which is created on first use */
export function openUploadLog(directory: string): UploadLog {
  const fileOf = (number: number, kind: "json" | "index"): string => join(directory, `${number}.${kind}`);

  /** Returns the records for version `base`, newest first. */
  function recordsFor(base: ImageId): readonly { readonly number: number; readonly note: UploadLogRecord }[] {
    return recordNumbersIn(directory).flatMap((number) => {
      const record = readRecord(fileOf(number, "json"));
      return record?.base === base ? [{ number, note: record }] : [];
    });
  }

  function write(number: number, record: UploadLogRecord): void {
    const path = fileOf(number, "json");
    writeUtf8(`${path}.new`, `${JSON.stringify(record)}\n`, { flush: true });
    renameSync(`${path}.new`, path);
    fsyncDirectory(directory);
  }

  function drop(number: number): void {
    for (const kind of ["json", "index"] as const) rmSync(fileOf(number, kind), { force: true });
  }

  return {
    hasAttempts: (base) => recordsFor(base).some(({ note: record }) => record.images.length > 0),
    async read(base) {
      const all: UploadAttempt[] = [];
      for (const { number, note: record } of recordsFor(base)) {
        const { images, hasArrived = false, attempts = [] } = record;
        if (images.length === 0) continue;
        const text = readFileSync(fileOf(number, "index"));
        all.push({ index: await parseTrustedIndex(text), text, images, hasArrived, attempts });
      }
      return all;
    },
    begin(base, { index, text }) {
      mkdirSync(directory, { recursive: true, mode: 0o700 });
      const existing = recordsFor(base);
      const [last] = existing;
      const isSame = last?.note.own === index.image; // True when the same changes are being sent again.
      const number = isSame ? last.number : (recordNumbersIn(directory)[0] ?? 0) + 1;
      let record: UploadLogRecord = isSame ? last.note : { format: 1, base, own: index.image, images: [] };
      for (const each of recordNumbersIn(directory))
        if (!existing.slice(0, RECORDS_MAX - 1).some((other) => other.number === each)) drop(each);
      if (!isSame) {
        writeFileSync(fileOf(number, "index"), text, { flush: true });
        write(number, record);
      }
      const save = (images: readonly ImageId[], attempts: readonly LoggedAttempt[]): void => {
        record = { ...record, images, attempts };
        write(number, record);
      };
      const attemptsWithout = (image: ImageId): readonly LoggedAttempt[] =>
        (record.attempts ?? []).filter((each) => each.image !== image);
      return {
        add(image, attempt) {
          const attempts = [...(record.attempts ?? []), ...(attempt === undefined ? [] : [attempt])];
          save([...new Set([...record.images, image])], attempts.slice(-ATTEMPTS_MAX));
        },
        drop: (image) =>
          save(
            record.images.filter((each) => each !== image),
            attemptsWithout(image),
          ),
        dropAttempts(image) {
          // The upload is already running. At worst, the next commit applies the changes again.
          ignoreOsError(() => save(record.images, attemptsWithout(image)));
        },
      };
    },
    has: (base, image) => recordsFor(base).some(({ note: record }) => record.images.includes(image)),
    markArrived(base, image) {
      const found = recordsFor(base).find(({ note: record }) => record.images.includes(image));
      if (found !== undefined && found.note.hasArrived !== true)
        write(found.number, { ...found.note, hasArrived: true });
    },
    // Records that could not be deleted are harmless, because they refer to a version that is no longer mounted.
    clear: () => removeQuietly(directory),
  };
}

/** Returns the record numbers in descending order. */
function recordNumbersIn(directory: string): readonly number[] {
  try {
    const names = readdirSync(directory).filter((name) => name.endsWith(".json"));
    return names.map((name) => Number.parseInt(name, 10)).toSorted((a, b) => b - a);
  } catch (error) {
    if (osErrorName(error) === "ENOENT") return []; // No upload has been attempted.
    throw error;
  }
}

/** Reads a record. Returns null if it is incomplete, which means that the upload never started. */
function readRecord(path: string): UploadLogRecord | null {
  try {
    const record = JSON.parse(readUtf8(path)) as UploadLogRecord;
    return record.format === 1 ? record : null;
  } catch (error) {
    if (error instanceof SyntaxError || osErrorName(error) === "ENOENT") return null;
    throw error;
  }
}
