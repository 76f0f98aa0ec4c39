/** Quotes a path, if necessary, so that it can be pasted into a shell as one argument. */
export function quoteShellArgument(text: string): string {
  return /^[\w%+:,./@-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
