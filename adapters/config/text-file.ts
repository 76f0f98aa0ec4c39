/**
 * Reads and decodes files that an operator has written. Only regular files of limited size are accepted, and opening
 * one never blocks, even if it turns out to be a FIFO.
 */
import { constants, fstatSync, lstatSync, openSync, readdirSync, readSync, realpathSync } from "node:fs";
import { join, sep } from "node:path";
import {
  compareText,
  isMarkdownFence,
  linesOf,
  MARKDOWN_FENCE,
  utf8Decode,
} from "../../kernel/core/base/text.ts";
import { closeQuietly, errnoOf, tryOr } from "../process/io/os-error.ts";
import { type ConfigProblem, fileProblem } from "./config-problem.ts";

export type TextFileResult =
  | { readonly kind: "read"; readonly bytes: Buffer; readonly mode: number }
  | { readonly kind: "missing" }
  | { readonly kind: "wrong"; readonly what: string; readonly remedy: string };

export const TEXT_FILE_BYTES_MAX = 1024 * 1024; // About a thousand times the size of a typical file.
const TOO_LARGE = wrong(`larger than ${TEXT_FILE_BYTES_MAX} bytes`, "reduce its size");
const REPLACE_REMEDY = "replace it with a regular file";

/**
 * Reads a whole file.
 *
 * @param inside if set, the file may be a symlink only to a target inside this directory. Mounted secrets consist of
 *   such links, and any other link could make us read or disclose an unrelated file.
 */
export function readTextFile(path: string, inside: string | null = null): TextFileResult {
  let fd: number;
  try {
    if (inside !== null) {
      const directory = realpathSync(inside);
      if (!realpathSync(path).startsWith(directory.endsWith(sep) ? directory : directory + sep))
        return wrong("a symbolic link to a file outside its directory", "copy the file into the directory");
    }
    fd = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK | constants.O_NOCTTY);
  } catch (error) {
    return resultFromErrno(error, path);
  }
  try {
    const stat = fstatSync(fd);
    if (!stat.isFile()) return wrong("not a regular file", REPLACE_REMEDY);
    if (stat.size > TEXT_FILE_BYTES_MAX) return TOO_LARGE;
    // Read one byte more than the size from `stat`. If that byte exists, the file has grown or its size was wrong, so
    // read again up to the size limit.
    let bytes = readUpTo(fd, stat.size + 1);
    if (bytes.length > stat.size) bytes = readUpTo(fd, TEXT_FILE_BYTES_MAX + 1);
    if (bytes.length > TEXT_FILE_BYTES_MAX) return TOO_LARGE;
    return { kind: "read", bytes, mode: stat.mode & 0o7777 };
  } catch (error) {
    return resultFromErrno(error, path);
  } finally {
    closeQuietly(fd);
  }
}

/** Returns the sorted names in a directory, or null if the directory does not exist. */
export function listSortedNames(directory: string, problems: ConfigProblem[]): readonly string[] | null {
  let raw: readonly Buffer[];
  try {
    raw = readdirSync(directory, { encoding: "buffer" });
  } catch (error) {
    const code = errnoOf(error);
    if (code === "ENOENT") return null;
    const what = code === "ENOTDIR" ? "not a directory" : `not readable (${code})`;
    problems.push(fileProblem(directory, what, "create a directory that the server's user can read"));
    return [];
  }
  const names: string[] = [];
  for (const bytes of raw) {
    const name = utf8Decode(bytes);
    if (name !== null) names.push(name);
    else
      problems.push(
        fileProblem(join(directory, bytes.toString()), "the file name is not valid UTF-8", "rename the file"),
      );
  }
  return names.sort(compareText);
}

function readUpTo(fd: number, capacity: number): Buffer {
  const bytes = Buffer.alloc(capacity);
  let end = 0;
  for (;;) {
    const count = readSync(fd, bytes, end, capacity - end, end);
    end += count;
    if (count === 0 || end === capacity) return bytes.subarray(0, end);
  }
}

/** Decodes a file as UTF-8 and strips the byte-order mark. Returns a problem if the encoding is invalid. */
export function decodeText(file: string, bytes: Uint8Array): string | ConfigProblem {
  const encodingProblem = nonTextProblem(file, bytes);
  if (encodingProblem !== null) return encodingProblem;
  const text = utf8Decode(bytes);
  if (text !== null) return text.replace(/^\ufeff/, "");
  // Find the invalid line by splitting as Latin-1, which keeps every byte and has the same line endings as UTF-8.
  const lines = linesOf(Buffer.from(bytes).toString("latin1"));
  const at = lines.findIndex((line) => utf8Decode(Buffer.from(line, "latin1")) === null);
  return {
    file,
    line: at + 1,
    col: 1,
    what: "the line is not valid UTF-8",
    remedy: "save the file as UTF-8",
  };
}

/**
 * Returns a problem if the file is UTF-16 or binary. Unlike `decodeText`, it accepts invalid UTF-8, for files whose
 * comments may be in any encoding.
 */
export function nonTextProblem(file: string, bytes: Uint8Array): ConfigProblem | null {
  const utf16 = utf16Problem(file, bytes);
  if (utf16 !== null || !bytes.includes(0)) return utf16;
  return fileProblem(file, "a binary file (it contains NUL bytes)", "replace it with a text file");
}

/** Control characters that a binary file has besides NUL, whereas a text file that a crash has damaged does not. */
// eslint-disable-next-line no-control-regex
const BINARY_CONTROLS = /[\x01-\x08\x0e-\x19]/;

/**
 * Blanks out the lines that contain a NUL byte, for files whose invalid lines are skipped. Returns a problem instead if the whole
 * file is UTF-16 or binary.
 */
export function skipDamagedLines(
  file: string,
  bytes: Uint8Array,
): { readonly bytes: Buffer; readonly skipped: readonly ConfigProblem[] } | ConfigProblem {
  const problem = nonTextProblem(file, bytes);
  if (problem === null) return { bytes: Buffer.from(bytes), skipped: [] };
  const text = Buffer.from(bytes).toString("latin1");
  if (utf16Problem(file, bytes) !== null || BINARY_CONTROLS.test(text)) return problem;
  const skipped: ConfigProblem[] = [];
  const lines = linesOf(text).map((line, at) => {
    const col = line.indexOf("\0") + 1;
    if (col === 0) return line;
    skipped.push({
      file,
      line: at + 1,
      col,
      what: "the line contains a NUL byte",
      remedy: "write the line again",
    });
    return "";
  });
  return lines.every((line) => line === "")
    ? problem
    : { bytes: Buffer.from(lines.join("\n"), "latin1"), skipped };
}

/** Returns a problem if the file was saved as UTF-16. */
export function utf16Problem(file: string, bytes: Uint8Array): ConfigProblem | null {
  const [first = 1, second = 1] = bytes;
  const byteOrderMark = first * 256 + second;
  if (byteOrderMark !== 0xfffe && byteOrderMark !== 0xfeff && !(bytes.includes(0) && looksLikeUtf16(bytes)))
    return null;
  const remedy = "save it as UTF-8 (in PowerShell: Out-File -Encoding utf8)";
  return fileProblem(file, "encoded as UTF-16 (which Windows calls Unicode), not UTF-8", remedy);
}

/** Detects UTF-16 without a byte-order mark: Latin text then has zero bytes at only even or only odd offsets. */
function looksLikeUtf16(bytes: Uint8Array): boolean {
  const zeros = [0, 0];
  for (const [at, byte] of bytes.entries()) if (byte === 0) zeros[at % 2] = (zeros[at % 2] ?? 0) + 1;
  const [even = 0, odd = 0] = zeros;
  return bytes.length % 2 === 0 && Math.min(even, odd) === 0 && Math.max(even, odd) > bytes.length / 4;
}

/** Returns a problem if the line is a Markdown code fence, and null otherwise. */
export function markdownFenceProblem(file: string, line: number, text: string): ConfigProblem | null {
  return isMarkdownFence(text) ? { file, line, col: text.search(/\S/) + 1, ...MARKDOWN_FENCE } : null;
}

/** Characters pasted from web pages and word processors that look like a space but do not separate words. */
const UNUSUAL_WHITESPACE = /[\u00a0\u1680\u2000-\u200b\u202f\u205f\u2060\u3000\ufeff]/;

/**
 * Reports the first unusual whitespace character in `piece`, with its code point.
 *
 * @param offset  the zero-based position of `piece` in its line
 */
export function unusualWhitespaceProblem(
  file: string,
  line: number,
  offset: number,
  piece: string,
): ConfigProblem | null {
  const at = piece.search(UNUSUAL_WHITESPACE);
  if (at < 0) return null;
  const code = piece.charCodeAt(at).toString(16).toUpperCase().padStart(4, "0");
  const name = code === "00A0" ? "U+00A0, a no-break space," : `U+${code}, a Unicode whitespace character,`;
  return {
    file,
    line,
    col: offset + at + 1,
    what: `${name} where a space is expected`,
    remedy: "replace it with an ordinary space",
  };
}

function resultFromErrno(error: unknown, path: string): TextFileResult {
  const code = errnoOf(error);
  if (code === "ENOENT" && !isLink(path)) return { kind: "missing" };
  if (code === "ENOENT") return wrong("a symbolic link to a missing file", "remove it, or fix its target");
  if (code === "ELOOP") return wrong("a symbolic link loop", REPLACE_REMEDY);
  if (code === "EACCES") return wrong("not readable", "give the user that runs this program read access");
  return wrong(`not readable (${code})`, REPLACE_REMEDY);
}

function wrong(what: string, remedy: string): TextFileResult {
  return { kind: "wrong", what, remedy };
}

function isLink(path: string): boolean {
  return tryOr(false, () => lstatSync(path).isSymbolicLink());
}
