/** An error or warning in a configuration file: its position, what is wrong, and how to fix it. */
import { escapeForTerminal } from "../process/io/terminal-escaping.ts";

export type ConfigProblem = {
  readonly file: string;
  /** Line number, starting at 1. Problems with the file as a whole are reported at 1:1. */
  readonly line: number;
  /** Column in UTF-16 code units, starting at 1. */
  readonly col: number;
  readonly what: string;
  readonly remedy: string;
};

export function formatConfigProblem({ file, line, col, what, remedy }: ConfigProblem): string {
  return escapeForTerminal(`${file}:${line}:${col}: ${what}: ${remedy}`);
}

/** Returns a problem that concerns the whole file rather than one line. */
export function fileProblem(file: string, what: string, remedy: string): ConfigProblem {
  return { file, line: 1, col: 1, what, remedy };
}

/** Matches `~` and environment variables in a path, which only a shell would expand. */
export const SHELL_EXPANSION = /(?:^|\/)~|\$[{\w]|%\w+%/;
export const NOT_EXPANDED_MESSAGE = "~ and variables are not expanded";

const QUOTED_CHARS_MAX = 60; // Longest quoted value that leaves space for the remedy on the line.
const LIBRARY_MESSAGE_CHARS_MAX = 160;

/** Quotes text from a file for use in a message. Escapes control characters and truncates long text. */
export function quoteForMessage(text: string): string {
  const characters = Array.from(text.slice(0, QUOTED_CHARS_MAX * 2));
  const isTruncated = characters.length > QUOTED_CHARS_MAX || text.length > QUOTED_CHARS_MAX * 2;
  const safe = JSON.stringify(isTruncated ? characters.slice(0, QUOTED_CHARS_MAX).join("") : text);
  const line = escapeForTerminal(safe);
  return isTruncated ? `${line}...` : line;
}

/** Escapes and truncates a library's error message, which may quote the entire file. */
export function truncateMessage(text: string): string {
  return escapeForTerminal(
    text.length > LIBRARY_MESSAGE_CHARS_MAX ? `${text.slice(0, LIBRARY_MESSAGE_CHARS_MAX)}...` : text,
  );
}
