/** Quoting for POSIX shells, for commands that we print or generate. */

/** Quotes text, if necessary, so that it can be pasted into a shell as one argument. */
export function quoteShellArgument(text: string): string {
  return /^[\w%+:,./@-]+$/.test(text) ? text : singleQuote(text);
}

/** Encloses text in single quotes, even if it contains no special characters. */
export function singleQuote(text: string): string {
  return `'${text.replaceAll("'", "'\\''")}'`;
}
