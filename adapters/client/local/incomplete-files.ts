/**
 * Finds local files whose content is elsewhere, so that a deployed copy would be wrong: SQLite databases whose latest
 * commits are still in the write-ahead log, and the pointers that Git leaves if it has not fetched a file from LFS.
 */
import { constants, realpathSync, statSync } from "node:fs";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import { readHead } from "../../process/io/open-file.ts";
import { tryOr } from "../../process/io/os-error.ts";
import type { EntryTable } from "./entry-table.ts";
import { isInPackageDirectory } from "./installed-packages.ts";
import { SQLITE_MAGIC, SQLITE_PAGE_BYTES_MIN, sample } from "./rewritten-files.ts";
import { summariseNames } from "./sensitive-files.ts";

export type IncompleteFile = { readonly path: ByteString; readonly cause: keyof typeof DESCRIPTIONS };

const LFS_MAGIC = "version https://git-lfs.github.com/spec/v1";
/** A pointer has three lines, of which only the size and the line endings vary in length. */
const LFS_POINTER_BYTES = { min: 126, max: 141 };
const POINTER_READS_MAX = 1_000;
const LOG_SUFFIX = "-wal";
const DESCRIPTIONS = {
  sqlite_log: [
    "a SQLite database without the commits in its -wal file",
    "deploy a copy from `sqlite3 FILE \"VACUUM INTO 'COPY'\"`",
  ],
  lfs_pointer: ["Git LFS pointers in place of files", "run `git lfs pull`"],
} as const;

/**
 * @param fileOf returns the local file of an entry
 * @param excluded the entries that are left out, which may include the log of a database
 */
export function findIncompleteFiles(
  table: EntryTable,
  excluded: readonly ByteString[],
  fileOf: (path: ByteString) => Buffer,
): readonly IncompleteFile[] {
  const logs = new Set(excluded.filter((path) => path.endsWith(LOG_SUFFIX)));
  const pointers: number[] = [];
  const databases: number[] = [];
  for (let at = 0; at < table.count; at++) {
    const size = table.sizeAt(at);
    if (size === 0) continue;
    if (table.nameAt(at).endsWith(LOG_SUFFIX)) logs.add(table.pathAt(at));
    else if (hasPointerSize(size)) pointers.push(at);
    else if (size % SQLITE_PAGE_BYTES_MIN === 0) databases.push(at);
  }
  const suspects = [
    ...(logs.size === 0 ? [] : databases.map(table.pathAt)).filter((path) =>
      logs.has((path + LOG_SUFFIX) as ByteString),
    ),
    // Packages ship pointers as test data.
    ...sample(pointers, POINTER_READS_MAX)
      .map(table.pathAt)
      .filter((path) => !isInPackageDirectory(path)),
  ];
  return suspects.flatMap((path) => {
    const cause = examineFile(fileOf(path));
    return cause === null ? [] : [{ path, cause }];
  });
}

/** Returns one clause for each cause, with its files and its remedy. */
export function describeIncompleteFiles(
  files: readonly IncompleteFile[],
  nameOf: (path: ByteString) => string,
): readonly string[] {
  return Array.from(
    Map.groupBy(files, ({ cause }) => cause),
    ([cause, group]) => {
      const [what, remedy] = DESCRIPTIONS[cause];
      return `${what}: ${summariseNames(group, ({ path }) => nameOf(path))} (${remedy})`;
    },
  );
}

/** Returns the reason to refuse a regular file that the user has named, or null. No pattern applies to such a file. */
export function checkNamedFile(file: Buffer, name: string): string | null {
  const cause = examineFile(file);
  if (cause === null) return null;
  const [what, remedy] = DESCRIPTIONS[cause];
  return `nothing was uploaded, because ${name} would publish ${what}: ${remedy}, or pass the file through a pipe to publish it as it is`;
}

export function describeEmptyPipe(name: string): string {
  return `nothing was uploaded, because ${name} has no data: check the command that writes to it, or add --allow-empty to deploy an empty file`;
}

function hasPointerSize(size: number): boolean {
  return size >= LFS_POINTER_BYTES.min && size <= LFS_POINTER_BYTES.max;
}

/** The upload reports a file that cannot be read. */
function examineFile(file: Buffer): IncompleteFile["cause"] | null {
  return tryOr(null, () => {
    const head = readHead(file, LFS_POINTER_BYTES.max + 1, constants.O_RDONLY | constants.O_NONBLOCK);
    const text = head.toString("latin1");
    if (text.startsWith(LFS_MAGIC) && hasPointerSize(head.length)) return "lfs_pointer";
    if (!text.startsWith(SQLITE_MAGIC)) return null;
    // SQLite keeps the log beside the target of a symbolic link.
    const log = Buffer.concat([realpathSync.native(file, "buffer"), Buffer.from(LOG_SUFFIX)]);
    return statSync(log).size > 0 ? "sqlite_log" : null;
  });
}
