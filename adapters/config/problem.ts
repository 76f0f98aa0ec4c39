/** An error in a file of the configuration: where it is, what is wrong, and how to fix it. */
import { escaped } from "../printable.ts";

export type Problem = {
  readonly file: string;
  /** From 1. A problem of the file as a whole is at 1:1. */
  readonly line: number;
  /** From 1, in UTF-16 units. */
  readonly col: number;
  readonly what: string;
  readonly mend: string;
};

export function printProblem({ file, line, col, what, mend }: Problem): string {
  return escaped(`${file}:${line}:${col}: ${what}: ${mend}`);
}

export function wholeFile(file: string, what: string, mend: string): Problem {
  return { file, line: 1, col: 1, what, mend };
}

/** A path that only a shell would understand, and what is said of it. */
export const UNEXPANDED = /(?:^|\/)~|\$[{\w]|%\w+%/;
export const NOT_EXPANDED = "~ and variables are not expanded";

const SHOWN_MAX = 60; // characters of a wrong text that still fit on a line with the advice
const BRIEF_MAX = 160;

/** Text of a file for a message: in quotes, control characters escaped, cut when long. */
export function shown(text: string): string {
  const characters = Array.from(text.slice(0, SHOWN_MAX * 2));
  const cut = characters.length > SHOWN_MAX || text.length > SHOWN_MAX * 2;
  const safe = JSON.stringify(cut ? characters.slice(0, SHOWN_MAX).join("") : text);
  const line = escaped(safe);
  return cut ? `${line}...` : line;
}

/** What a library says of a file, which may repeat all of it: without quotes, escaped, cut when long. */
export function brief(text: string): string {
  return escaped(text.length > BRIEF_MAX ? `${text.slice(0, BRIEF_MAX)}...` : text);
}
