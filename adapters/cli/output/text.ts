/** What people read: text of strangers made harmless to a terminal, and amounts in their usual units. */

import { escapeBytes } from "../../../kernel/index/escape.ts";
import { type ByteString, textOfByteString } from "../../../kernel/text.ts";
import { formatBytes } from "../../format-bytes.ts";
import { HARMFUL, escaped } from "../../printable.ts";

const TEXT_MAX = 1_024; // characters of one foreign text that are still worth reading

/** Foreign text within a line, cut when it is long. */
export function printable(text: string): string {
  const safe = escaped(text.slice(0, TEXT_MAX));
  return text.length > TEXT_MAX ? `${safe}...` : safe;
}

/** The same in quotes: an argument as it was written. */
export function quoted(text: string): string {
  const safe = escaped(text.slice(0, TEXT_MAX).replace(/["\\]/g, (character) => `\\${character}`));
  return text.length > TEXT_MAX ? `"${safe}..."` : `"${safe}"`;
}

/** A path of an image; one that is no text as an index spells it. */
export function textOfPath(path: ByteString): string {
  return textOfByteString(path) ?? escapeBytes(path);
}

const PLAIN_WORD = /^[A-Za-z0-9_%+:,./@-]+$/;

/** A word that can be pasted into a shell. Control characters need a shell that knows `$'\n'`. */
export function shellWord(text: string): string {
  if (PLAIN_WORD.test(text)) return text;
  if (text.search(HARMFUL) < 0) return `'${text.replaceAll("'", "'\\''")}'`;
  const escaped = text.replace(/['\\]/g, (character) => `\\${character}`).replace(HARMFUL, octalOf);
  return `$'${escaped}'`;
}

function octalOf(character: string): string {
  const bytes = Array.from(Buffer.from(character));
  return bytes.map((byte) => `\\${byte.toString(8).padStart(3, "0")}`).join("");
}

const SHORT_ID_LENGTH = 8;

/** Abbreviates an image ID. The result is longer than usual if that is needed to distinguish it from one of `others`. */
export function shortId(image: string, others: readonly string[] = []): string {
  let length = SHORT_ID_LENGTH;
  for (const other of others.filter((each) => each !== image))
    while (other.startsWith(image.slice(0, length))) length += 1;
  return image.slice(0, length);
}

export { formatBytes };

/** A part of a whole. More than the whole is told alone: blocks may go to several servers, and a file may grow while it is read. */
export function formatPart(bytes: number, total: number): string {
  return bytes > total ? formatBytes(bytes) : `${formatBytes(bytes)} of ${formatBytes(total)}`;
}

/** As 0.6.12 writes it: `0.123s` below a second, one decimal below ten, then whole seconds. */
export function formatElapsed(ms: number): string {
  if (ms < 1_000) return `${(ms / 1_000).toFixed(3)}s`;
  return ms < 10_000 ? `${(ms / 1_000).toFixed(1)}s` : `${Math.floor(ms / 1_000)}s`;
}

/** `0:07`, `12:00`, `3:00:00`. */
export function formatClock(ms: number): string {
  const seconds = Math.ceil(ms / 1_000);
  const two = (value: number): string => String(value).padStart(2, "0");
  const minutes = Math.floor(seconds / 60);
  if (minutes < 60) return `${minutes}:${two(seconds % 60)}`;
  return `${Math.floor(minutes / 60)}:${two(minutes % 60)}:${two(seconds % 60)}`;
}

/** East Asian wide characters and pictures take two columns, combining marks none. Source: Unicode annex 11. */
const WIDE =
  /[\u1100-\u115f\u2e80-\ua4cf\uac00-\ud7a3\uf900-\ufaff\ufe30-\ufe6f\uff00-\uff60\uffe0-\uffe6\u{1f300}-\u{1faff}\u{20000}-\u{3fffd}]/u;
const NONE = /\p{Mn}/u;

export function widthOf(text: string): number {
  let width = 0;
  for (const character of text) width += WIDE.test(character) ? 2 : NONE.test(character) ? 0 : 1;
  return width;
}
