/** Reads a file that an operator wrote: a plain file of bounded size, without ever waiting for a writer; and its text. */
import { constants, fstatSync, lstatSync, openSync, readdirSync, readSync, realpathSync } from "node:fs";
import { join, sep } from "node:path";
import { compareText, isMarkdownFence, linesOf, MARKDOWN_FENCE, utf8Decode } from "../../kernel/text.ts";
import { closeQuietly, errnoOf } from "../os-error.ts";
import { type Problem, wholeFile } from "./problem.ts";

export type ReadFile =
  | { readonly kind: "read"; readonly bytes: Buffer; readonly mode: number }
  | { readonly kind: "missing" }
  | { readonly kind: "wrong"; readonly what: string; readonly mend: string };

export const FILE_BYTES_MAX = 1024 * 1024; // a thousand times a usual one

/**
 * @param inside  the file may be a link, but only to what lies in this folder: mounted secrets are made of such
 *                links, and no other link can make the program read or show what its folder does not hold
 */
export function readTextFile(path: string, inside: string | null = null): ReadFile {
  let fd: number;
  try {
    if (inside !== null) {
      const folder = realpathSync(inside);
      if (!realpathSync(path).startsWith(folder.endsWith(sep) ? folder : folder + sep)) {
        return {
          kind: "wrong",
          what: "a symbolic link to a file outside its directory",
          mend: "copy the file into the directory",
        };
      }
    }
    fd = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK | constants.O_NOCTTY);
  } catch (error) {
    return ofErrno(error, path);
  }
  try {
    const stat = fstatSync(fd);
    if (!stat.isFile())
      return { kind: "wrong", what: "not a regular file", mend: "replace it with a regular file" };
    if (stat.size > FILE_BYTES_MAX) {
      return { kind: "wrong", what: `larger than ${FILE_BYTES_MAX} bytes`, mend: "reduce its size" };
    }
    // A file that has grown meanwhile, or whose size the system does not tell, needs the second room.
    let bytes = readUpTo(fd, stat.size + 1);
    if (bytes.length > stat.size) bytes = readUpTo(fd, FILE_BYTES_MAX + 1);
    if (bytes.length > FILE_BYTES_MAX) {
      return { kind: "wrong", what: `larger than ${FILE_BYTES_MAX} bytes`, mend: "reduce its size" };
    }
    return { kind: "read", bytes, mode: stat.mode & 0o7777 };
  } catch (error) {
    return ofErrno(error, path);
  } finally {
    closeQuietly(fd);
  }
}

/** Names in a folder, sorted; null when there is no such folder. */
export function namesIn(folder: string, problems: Problem[]): readonly string[] | null {
  let raw: readonly Buffer[];
  try {
    raw = readdirSync(folder, { encoding: "buffer" });
  } catch (error) {
    const code = errnoOf(error);
    if (code === "ENOENT") return null;
    const what = code === "ENOTDIR" ? "not a directory" : `not readable (${code})`;
    problems.push(wholeFile(folder, what, "create a directory that the server's user can read"));
    return [];
  }
  const names: string[] = [];
  for (const bytes of raw) {
    const name = utf8Decode(bytes);
    if (name !== null) names.push(name);
    else
      problems.push(
        wholeFile(join(folder, bytes.toString()), "the file name is not valid UTF-8", "rename the file"),
      );
  }
  return names.sort(compareText);
}

function readUpTo(fd: number, room: number): Buffer {
  const bytes = Buffer.alloc(room);
  let end = 0;
  for (;;) {
    const count = readSync(fd, bytes, end, room - end, end);
    end += count;
    if (count === 0 || end === room) return bytes.subarray(0, end);
  }
}

/** The text of a file, without a byte-order mark, or what is wrong with its bytes. `linesOf` has its lines. */
export function decodeText(file: string, bytes: Uint8Array): string | Problem {
  const foreign = foreignEncoding(file, bytes);
  if (foreign !== null) return foreign;
  const text = utf8Decode(bytes);
  if (text !== null) return text.replace(/^\ufeff/, "");
  // In Latin-1 every byte is a character, and the ends of lines are those of UTF-8.
  const lines = linesOf(Buffer.from(bytes).toString("latin1"));
  const at = lines.findIndex((line) => utf8Decode(Buffer.from(line, "latin1")) === null);
  return { file, line: at + 1, col: 1, what: "the line is not valid UTF-8", mend: "save the file as UTF-8" };
}

/** A file whose bytes are no letters at all: what is left for one that may have comments in any encoding. */
export function foreignEncoding(file: string, bytes: Uint8Array): Problem | null {
  const wide = wideEncoding(file, bytes);
  if (wide !== null || !bytes.includes(0)) return wide;
  return wholeFile(file, "a binary file (it contains NUL bytes)", "replace it with a text file");
}

/** The problem of a file that was saved as UTF-16. */
export function wideEncoding(file: string, bytes: Uint8Array): Problem | null {
  const [first = 1, second = 1] = bytes;
  const mark = first * 256 + second;
  if (mark !== 0xfffe && mark !== 0xfeff && !(bytes.includes(0) && hasZerosBetween(bytes))) return null;
  const mend = "save it as UTF-8 (in PowerShell: Out-File -Encoding utf8)";
  return wholeFile(file, "encoded as UTF-16 (which Windows calls Unicode), not UTF-8", mend);
}

/** UTF-16 without a mark: every letter of Latin languages has a zero beside it, always on the same side. */
function hasZerosBetween(bytes: Uint8Array): boolean {
  const zeros = [0, 0];
  for (const [at, byte] of bytes.entries()) if (byte === 0) zeros[at % 2] = (zeros[at % 2] ?? 0) + 1;
  const [even = 0, odd = 0] = zeros;
  return bytes.length % 2 === 0 && Math.min(even, odd) === 0 && Math.max(even, odd) > bytes.length / 4;
}

/** The problem of a line that is a Markdown code fence; null for any other line. */
export function fenceProblem(file: string, line: number, text: string): Problem | null {
  return isMarkdownFence(text) ? { file, line, col: text.search(/\S/) + 1, ...MARKDOWN_FENCE } : null;
}

/** Blanks that web pages and word processors put in, and that separate nothing: they look like a space, and are letters. */
const STRANGE_BLANK = /[\u00a0\u1680\u2000-\u200b\u202f\u205f\u2060\u3000\ufeff]/;

/**
 * The first such blank in a piece of a line, by its name.
 *
 * @param offset  where in the line the piece begins, from 0
 */
export function strangeBlank(file: string, line: number, offset: number, piece: string): Problem | null {
  const at = piece.search(STRANGE_BLANK);
  if (at < 0) return null;
  const code = piece.charCodeAt(at).toString(16).toUpperCase().padStart(4, "0");
  const name = code === "00A0" ? "U+00A0, a no-break space," : `U+${code}, a Unicode whitespace character,`;
  return {
    file,
    line,
    col: offset + at + 1,
    what: `${name} where a space is expected`,
    mend: "replace it with an ordinary space",
  };
}

function ofErrno(error: unknown, path: string): ReadFile {
  const code = errnoOf(error);
  if (code === "ENOENT" && !isLink(path)) return { kind: "missing" };
  if (code === "ENOENT")
    return { kind: "wrong", what: "a symbolic link to a missing file", mend: "remove it, or fix its target" };
  if (code === "ELOOP")
    return { kind: "wrong", what: "a symbolic link loop", mend: "replace it with a regular file" };
  if (code === "EACCES") {
    return { kind: "wrong", what: "not readable", mend: "give the user that runs this program read access" };
  }
  return { kind: "wrong", what: `not readable (${code})`, mend: "replace it with a regular file" };
}

function isLink(path: string): boolean {
  try {
    return lstatSync(path).isSymbolicLink();
  } catch {
    return false;
  }
}
