/** An error or warning in a configuration file: its position, what is wrong, and how to fix it. */
import { escaped } from "../printable.ts";

export type Problem = {
  readonly file: string;
  /** Line number, starting at 1. Problems with the file as a whole are reported at 1:1. */
  readonly line: number;
  /** Column in UTF-16 code units, starting at 1. */
  readonly col: number;
  readonly what: string;
  readonly remedy: string;
};

export function printProblem({ file, line, col, what, remedy: mend }: Problem): string {
  return escaped(`${file}:${line}:${col}: ${what}: ${mend}`);
}

/** Returns a problem that concerns the whole file rather than one line. */
export function wholeFile(file: string, what: string, mend: string): Problem {
  return { file, line: 1, col: 1, what, remedy: mend };
}

/** Matches `~` and environment variables in a path, which only a shell would expand. */
export const UNEXPANDED = /(?:^|\/)~|\$[{\w]|%\w+%/;
export const NOT_EXPANDED = "~ and variables are not expanded";

const SHOWN_MAX = 60; // Longest quoted value that leaves space for the remedy on the line.
const BRIEF_MAX = 160;

/** Quotes text from a file for use in a message. Escapes control characters and truncates long text. */
export function shown(text: string): string {
  const characters = Array.from(text.slice(0, SHOWN_MAX * 2));
  const cut = characters.length > SHOWN_MAX || text.length > SHOWN_MAX * 2;
  const safe = JSON.stringify(cut ? characters.slice(0, SHOWN_MAX).join("") : text);
  const line = escaped(safe);
  return cut ? `${line}...` : line;
}

/** Escapes and truncates a library's error message, which may quote the entire file. */
export function brief(text: string): string {
  return escaped(text.length > BRIEF_MAX ? `${text.slice(0, BRIEF_MAX)}...` : text);
}
