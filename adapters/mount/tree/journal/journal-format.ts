/**
 * The on-disk format of the journal: a header line that names the base version, followed by one line per change.
 *
 * Each line is JSON preceded by its CRC-32. The first corrupted line ends the journal, because it marks where the
 * process or the host crashed. Other releases read the journal, so its fields are frozen.
 *
 *   9ab04c11 {"kind":"changes","format":1,"image":"5f0c..."}
 *   31cd9e02 {"kind":"file","path":"/a","at":1700000000000,"executable":false,"size":0,"base":null,"data":7,"pieces":[]}
 *   c0518d7a {"kind":"write","data":7,"from":0,"to":4096,"at":1700000000010}
 */
import { crc32 } from "node:zlib";
import type { ImageId } from "../../../../kernel/core/model/ids.ts";
import type { ByteString } from "../../../../kernel/core/base/text.ts";
import { ErrnoError } from "../../../process/libc.ts";
import { msToNanoseconds, splitTime } from "../../timestamps.ts";

/**
 * A journal record. `at` is the mtime that it gives the affected files and directories, in nanoseconds since the Unix
 * epoch.
 */
export type JournalRecord = { readonly at: bigint } & (
  | {
      readonly kind: "file";
      readonly path: ByteString;
      /**
       * The executable bit. It determines the file's mode in journals from older releases, which have no `mode` field.
       */
      readonly executable: boolean;
      readonly mode?: number;
      readonly size: number;
      readonly base: { readonly entry: number; readonly size: number } | null;
      readonly data: number | null;
      /** The locally stored byte ranges, as a flat list of start and end offsets. */
      readonly pieces: readonly number[];
    }
  /**
   * Creates a directory. It inherits the entries of directory number `base` in the mounted version, or starts empty if
   * `base` is -1.
   */
  | { readonly kind: "directory"; readonly path: ByteString; readonly base: number; readonly mode?: number }
  | { readonly kind: "link"; readonly path: ByteString; readonly target: ByteString }
  /** Creates a hard link, so that both paths refer to the same file. */
  | { readonly kind: "name"; readonly path: ByteString; readonly to: ByteString }
  | { readonly kind: "remove"; readonly path: ByteString }
  | {
      readonly kind: "rename";
      readonly path: ByteString;
      readonly to: ByteString;
      readonly isExchange: boolean;
    }
  | { readonly kind: "time"; readonly path: ByteString }
  | { readonly kind: "mode"; readonly path: ByteString; readonly mode: number }
  | JournalWriteRecord
  | { readonly kind: "resize"; readonly data: number; readonly size: number }
);
export type JournalWriteRecord = {
  readonly kind: "write";
  readonly data: number;
  readonly from: number;
  readonly to: number;
};

const FORMAT = 1;
const CRC_DIGITS = 8;
const NEWLINE = 0x0a;

type JournalHeader = { readonly kind: "changes"; readonly format: number; readonly image: ImageId };
/**
 * On disk, `at` is in milliseconds and `ns` holds the remaining nanoseconds. Older releases wrote a fractional `at`
 * instead.
 */
type StoredTime = { readonly at: number; readonly ns?: number };

export type ParsedJournal = {
  readonly image: ImageId;
  readonly changes: readonly JournalRecord[];
  /** Total length of the valid lines. */
  readonly bytes: number;
};

/** Parses a journal up to its first corrupted line. Returns null if it has no valid header line. */
export function parseJournal(text: Buffer): ParsedJournal | null {
  let header: JournalHeader | null = null;
  const changes: JournalRecord[] = [];
  let at = 0;
  for (let end = text.indexOf(NEWLINE); end >= 0; end = text.indexOf(NEWLINE, at)) {
    const json = text.subarray(at + CRC_DIGITS + 1, end);
    if (text.toString("latin1", at, at + CRC_DIGITS) !== checksumOf(json)) break;
    const line: unknown = JSON.parse(json.toString("latin1"));
    if (header !== null) changes.push(decodeRecord(line as StoredTime));
    else if ((line as JournalHeader).format === FORMAT) header = line as JournalHeader;
    else throw new ErrnoError("ENOTSUP"); // The journal is from a newer release.
    at = end + 1;
  }
  return header && { image: header.image, changes, bytes: at };
}

function decodeRecord({ ns, ...line }: StoredTime): JournalRecord {
  const ms = Math.trunc(line.at);
  return { ...line, at: msToNanoseconds(ms, ns ?? Math.round((line.at - ms) * 1e6)) } as JournalRecord;
}

export function encodeJournalHeader(image: ImageId): Buffer {
  return encodeLine({ kind: "changes", format: FORMAT, image } satisfies JournalHeader);
}

export function encodeJournalRecord(change: JournalRecord): Buffer {
  const { ms, more: extraNs } = splitTime(change.at);
  return encodeLine({ ...change, at: ms, ...(extraNs === 0 ? {} : { ns: extraNs }) } satisfies StoredTime);
}

/**
 * Encodes a journal line as Latin-1, so that file names keep their raw bytes. JSON escapes newlines and leaves bytes
 * from 0x80 upwards unchanged.
 */
function encodeLine(value: object): Buffer {
  const json = JSON.stringify(value);
  const line = Buffer.allocUnsafe(CRC_DIGITS + json.length + 2);
  line.write(json, CRC_DIGITS + 1, "latin1");
  line.write(`${checksumOf(line.subarray(CRC_DIGITS + 1, -1))} `, 0, "latin1");
  line[line.length - 1] = NEWLINE;
  return line;
}

function checksumOf(json: Uint8Array): string {
  return crc32(json).toString(16).padStart(CRC_DIGITS, "0");
}
