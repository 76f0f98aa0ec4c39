/**
 * Splits a server's message at its backticks, so that the dashboard can show commands as code without interpreting any
 * markup.
 */

export type TextSpan = { readonly text: string; readonly isCode: boolean };

/** Splits a message into text and code spans. An unmatched backtick is kept as plain text. */
export function splitInlineCode(message: string): readonly TextSpan[] {
  return message
    .split(/`([^`]+)`/)
    .map((text, index) => ({ text, isCode: index % 2 === 1 }))
    .filter(({ text }) => text !== "");
}
