/**
 * Text formatting for terminal output: escapes untrusted text, quotes shell arguments, and formats sizes and durations.
 */

import { escapeBytes } from "../../../kernel/core/index/format/escape.ts";
import { type ByteString, textOfByteString } from "../../../kernel/core/base/text.ts";
import { formatBytes } from "../../format-bytes.ts";
import { UNSAFE_CHARACTERS, escapeForTerminal } from "../../process/io/terminal-escaping.ts";
import { quoteShellArgument } from "../../../kernel/core/base/shell-quote.ts";
import { IS_WINDOWS } from "../../process/platform.ts";

const TEXT_LENGTH_MAX = 1_024; // Maximum number of characters printed from one untrusted string.

/** Escapes control characters in untrusted text, and truncates the text if it is too long. */
export function printable(text: string): string {
  const safe = escapeForTerminal(text.slice(0, TEXT_LENGTH_MAX));
  return text.length > TEXT_LENGTH_MAX ? `${safe}...` : safe;
}

/** Escapes and truncates untrusted text, such as a command-line argument, and wraps it in double quotes. */
export function quoted(text: string): string {
  const safe = escapeForTerminal(
    text.slice(0, TEXT_LENGTH_MAX).replace(/["\\]/g, (character) => `\\${character}`),
  );
  return text.length > TEXT_LENGTH_MAX ? `"${safe}..."` : `"${safe}"`;
}

/** Decodes a path within an image as UTF-8. If it is not valid UTF-8, escapes its bytes as the index format does. */
export function textOfPath(path: ByteString): string {
  return textOfByteString(path) ?? escapeBytes(path);
}

/**
 * Quotes an argument so that it can be pasted into a shell. Control characters require a shell that supports `$'\n'`.
 */
export function shellQuote(text: string): string {
  if (IS_WINDOWS) return quoteWindowsArgument(text);
  if (text.search(UNSAFE_CHARACTERS) < 0) return quoteShellArgument(text);
  const escaped = text.replace(/['\\]/g, (character) => `\\${character}`).replace(UNSAFE_CHARACTERS, octalOf);
  return `$'${escaped}'`;
}

function octalOf(character: string): string {
  const bytes = Array.from(Buffer.from(character));
  return bytes.map((byte) => `\\${byte.toString(8).padStart(3, "0")}`).join("");
}

/** Joins the first `max` items with commas, and appends `more` if there are others. */
export function truncatedList(items: readonly string[], max: number, more = ", ..."): string {
  return items.slice(0, max).join(", ") + (items.length > max ? more : "");
}

const SHORT_ID_LENGTH = 8;

/** Abbreviates an image ID. The result is longer than usual if that is needed to distinguish it from one of `others`. */
export function shortId(image: string, others: readonly string[] = []): string {
  let length = SHORT_ID_LENGTH;
  for (const other of others.filter((each) => each !== image))
    while (length < image.length && other.startsWith(image.slice(0, length))) length += 1;
  return image.slice(0, length);
}

export { formatBytes };

/**
 * Formats "X of Y" in byte units. The total is omitted once exceeded, which happens if blocks go to several servers or
 * a file grows.
 */
export function formatByteProgress(bytes: number, total: number): string {
  return bytes > total ? formatBytes(bytes) : `${formatBytes(bytes)} of ${formatBytes(total)}`;
}

/**
 * Formats a duration as 0.6.12 does: three decimals below one second, one decimal below ten seconds, then whole
 * seconds.
 */
export function formatElapsed(ms: number): string {
  if (ms < 1_000) return `${(ms / 1_000).toFixed(3)}s`;
  return ms < 10_000 ? `${(ms / 1_000).toFixed(1)}s` : `${Math.floor(ms / 1_000)}s`;
}

/** Formats a duration in clock style, such as `0:07`, `12:00` or `3:00:00`. */
export function formatClock(ms: number): string {
  const seconds = Math.ceil(ms / 1_000);
  const padTwoDigits = (value: number): string => String(value).padStart(2, "0");
  const minutes = Math.floor(seconds / 60);
  if (minutes < 60) return `${minutes}:${padTwoDigits(seconds % 60)}`;
  return `${Math.floor(minutes / 60)}:${padTwoDigits(minutes % 60)}:${padTwoDigits(seconds % 60)}`;
}

/** Matches East Asian wide characters and emoji, which occupy two terminal columns (Unicode Standard Annex 11). */
const WIDE_PATTERN =
  /[\u1100-\u115f\u2e80-\ua4cf\uac00-\ud7a3\uf900-\ufaff\ufe30-\ufe6f\uff00-\uff60\uffe0-\uffe6\u{1f300}-\u{1faff}\u{20000}-\u{3fffd}]|(?!\p{RI})\p{EPres}/u;
/** Matches the parts of an emoji after its first character: a skin tone, or a joined emoji. */
const EMOJI_TAIL_PATTERN = /(?<=\p{EBase})\p{EMod}|\u200d.[\ufe0f\p{EMod}]?/gu;
/** Matches a narrow symbol that a variation selector turns into an emoji. */
const SELECTED_EMOJI_PATTERN = /\p{ExtPict}\ufe0f/gu;
const ZERO_WIDTH_PATTERN = /\p{Mn}/u;

/** Returns the number of terminal columns that the text occupies. Combining marks and joined emoji add none. */
export function displayWidthOf(text: string): number {
  let width = 0;
  for (const character of text.replace(EMOJI_TAIL_PATTERN, "").replace(SELECTED_EMOJI_PATTERN, "  "))
    width += WIDE_PATTERN.test(character) ? 2 : ZERO_WIDTH_PATTERN.test(character) ? 0 : 1;
  return width;
}

/** Uses double quotes where cmd.exe and PowerShell read them alike, and otherwise PowerShell's literal strings. */
function quoteWindowsArgument(text: string): string {
  if (/^[\w+:./\\-]+$/.test(text)) return text;
  const safe = escapeForTerminal(text);
  return /["$%`!\u201c-\u201e]|\\$/.test(safe)
    ? `'${safe.replace(/['\u2018-\u201b]/g, "$&$&")}'`
    : `"${safe}"`;
}
