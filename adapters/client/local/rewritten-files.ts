/**
 * Finds files of a source that their readers rewrite or write beside, which fails or damages a deployed version: Python
 * bytecode that depends on file times, and SQLite databases in WAL mode.
 *
 * This is a heuristic behind a warning. Both are recognised by their headers, but only a sample of the plausible files is
 * read, so that a large source does not become slower to deploy.
 */
import { constants } from "node:fs";
import { type ByteString, bytesOf } from "../../../kernel/core/base/text.ts";
import type { ExclusionRules } from "../../../kernel/storage/source/exclusions.ts";
import { readHead } from "../../process/io/open-file.ts";
import { tryOr } from "../../process/io/os-error.ts";
import type { EntryTable } from "./entry-table.ts";
import { createConsentTest } from "./named-entries.ts";

export type RewrittenFiles = {
  readonly bytecode: readonly ByteString[];
  readonly databases: readonly ByteString[];
};

/** Applies separately to bytecode, to files that are named like databases, and to other files. */
const READS_MAX = 100;
const HEADER_BYTES = 20;
const BYTECODE_PATH = /\/__pycache__\/[^/]+$/;
/** A magic number that ends in CR LF, and then 32 bits of flags, which are 0 unless the file is hash-based (PEP 552). */
const TIMED_BYTECODE = { offset: 2, bytes: "\r\n\0\0\0\0" };
export const SQLITE_MAGIC = "SQLite format 3\0";
/** The file format's write and read versions. */
const WAL_MODE = { offset: 18, bytes: "\x02\x02" };
/** A database consists of whole pages, whose size is a multiple of this. */
export const SQLITE_PAGE_BYTES_MIN = 512;
const LIKELY_DATABASE_NAME = /db3?$|sqlite/i;

/** Returns the local file or the bytes of an entry. */
type ContentLookup = (path: ByteString) => string | Uint8Array;

/** A file that a negated pattern names is intended, and is not returned. For bytecode, it may also name the directory. */
export function findRewrittenFiles(
  source: string | ContentLookup,
  table: EntryTable,
  rules: ExclusionRules,
): RewrittenFiles {
  const [compiled, likely, possible]: [number[], number[], number[]] = [[], [], []];
  for (let at = 0; at < table.count; at++) {
    const size = table.sizeAt(at);
    if (size === 0) continue;
    const name = table.nameAt(at);
    if (name.endsWith(".pyc")) compiled.push(at);
    else if (size % SQLITE_PAGE_BYTES_MIN === 0)
      (LIKELY_DATABASE_NAME.test(name) ? likely : possible).push(at);
  }
  const isIntended = createConsentTest(rules);
  const bytecode = sample(compiled)
    .map(table.pathAt)
    .filter((path) => BYTECODE_PATH.test(path) && isTimedBytecode(readHeader(source, path)))
    .filter((path) => !isIntended(path, false))
    .filter((path) => !isIntended(path.slice(0, path.lastIndexOf("/")) as ByteString, true));
  const databases = [...sample(likely), ...sample(possible)]
    .map(table.pathAt)
    .filter((path) => isWalDatabase(readHeader(source, path)) && !isIntended(path, false));
  return { bytecode, databases };
}

/** Spreads the reads evenly, because neighbouring files usually come from the same tool. */
export function sample(entries: readonly number[], countMax = READS_MAX): readonly number[] {
  const stride = Math.ceil(entries.length / countMax);
  return entries.filter((_, nth) => nth % stride === 0);
}

function readHeader(source: string | ContentLookup, path: ByteString): string {
  const content = typeof source === "string" ? source : source(path);
  if (typeof content !== "string") return Buffer.from(content.subarray(0, HEADER_BYTES)).toString("latin1");
  const file = typeof source === "string" ? Buffer.concat([Buffer.from(source), bytesOf(path)]) : content;
  const flags = constants.O_RDONLY | constants.O_NONBLOCK;
  // The scan reports an unreadable file.
  return tryOr("", () => readHead(file, HEADER_BYTES, flags).toString("latin1"));
}

function isTimedBytecode(header: string): boolean {
  return header.startsWith(TIMED_BYTECODE.bytes, TIMED_BYTECODE.offset);
}

function isWalDatabase(header: string): boolean {
  return header.startsWith(SQLITE_MAGIC) && header.startsWith(WAL_MODE.bytes, WAL_MODE.offset);
}
