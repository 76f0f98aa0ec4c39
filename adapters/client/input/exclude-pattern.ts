/**
 * Recognises exclusion patterns that are valid gitignore syntax, but almost certainly do not match what their author
 * meant. Such a pattern would publish the files that it was written to exclude.
 */

export type PatternMistake = { readonly what: string; readonly remedy: string };

const MISTAKES: readonly (readonly [pattern: RegExp, what: string, remedy: string])[] = [
  [/^\s*$/, "is empty", "remove it"],
  [/[\r\n]/, "contains a line break", "give one pattern at a time"],
  [/\ufffd/, "is not valid UTF-8, so it does not match UTF-8 names", "write it in UTF-8"],
  [/^#/, "is a comment", "write \\# to match a name that starts with #"],
  [/^\s/, "starts with a space", "remove the space, or write \\ before it"],
  [/(?<!\\)[^\S ] *$/, "ends with an invisible character", "remove that character"],
  [/(?<!\\)\s#/, "contains a comment, which is part of the pattern", "put the comment on its own line"],
  [/^!?\.\.?[/\\]/, "starts with ./ or ../, which never matches", "start with / to match from the top"],
  [/(?<!\\)\\(?:\\\\)*(?:[\w.]|$)/, "uses a backslash as a separator", "separate directories with /"],
  [/(?<!\\), +[*./!]/, "is a comma-separated list", "write one pattern for each, or \\, to match a comma"],
  [/^(["']).*\1$/, "includes its quotation marks", "remove them"],
  [/\{[^{}]*,[^{}]*\}/, "uses braces, which gitignore syntax does not expand", "write one pattern for each"],
];

export function findPatternMistake(pattern: string): PatternMistake | null {
  const mistake = MISTAKES.find(([test]) => test.test(pattern));
  return mistake === undefined ? null : { what: mistake[1], remedy: mistake[2] };
}
