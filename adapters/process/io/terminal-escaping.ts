/**
 * Escapes text before it can reach a terminal.
 *
 * Names, reasons and paths come from remote servers, indexes and other people's files, and any message may contain
 * them. All console output, log lines and status pages are therefore escaped as whole lines, at the point where they
 * are written.
 */

/**
 * Matches control characters, bidirectional and invisible formatting characters, line separators, and lone surrogates.
 * A zero-width joiner between two emoji is part of the picture, and does not match.
 */
export const UNSAFE_CHARACTERS =
  /[\p{Cc}\u061c\u200b\u200c\u200e\u200f\u2028-\u202e\u2060-\u2069\ufeff\ufff9-\ufffb]|\p{Surrogate}|\u200d(?!(?<=\p{ExtPict}(?:\p{EMod}|\ufe0f)?.)\p{ExtPict})/gu;

/** Replaces each character that a terminal would interpret with a visible escape sequence. */
export function escapeForTerminal(line: string): string {
  return line.replace(UNSAFE_CHARACTERS, escapeOf);
}

/**
 * Encodes a value as one line of JSON that is safe for terminals. `JSON.stringify` alone leaves many unsafe characters
 * unescaped.
 */
export function jsonLine(value: unknown): string {
  return escapeForTerminal(JSON.stringify(value));
}

function escapeOf(character: string): string {
  if (character === "\n") return "\\n";
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
}
