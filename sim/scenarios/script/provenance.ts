/**
 * Names the code that ran a script. A seed or a script repeats a run exactly only on that code, because generators,
 * delays and the kernel's decisions change between commits. The name is a comment, so it does not affect the run.
 */

/** `commit` is null outside a Git checkout, and ends with `-modified` if the code has uncommitted changes. */
export type Build = { readonly version: string; readonly commit: string | null };

export const MODIFIED_SUFFIX = "-modified";

/** Scripts are untrusted, so the pattern accepts only characters that are safe to display. */
const PROVENANCE_LINE = /^\/\/ simulator: ([\w.+-]{1,64})(?: ([\w-]{1,64}))?[ \t\r]*$/m;

export function describeBuild({ version, commit }: Build): string {
  return `${version}${commit === null ? "" : ` at commit ${commit}`}`;
}

/** Returns the comment line for a script, without a line ending. */
export function formatProvenance({ version, commit }: Build): string {
  return `// simulator: ${version}${commit === null ? "" : ` ${commit}`}`;
}

export function parseProvenance(script: string): Build | null {
  const [, version, commit = null] = PROVENANCE_LINE.exec(script) ?? [];
  return version === undefined ? null : { version, commit };
}

/** Returns a warning if a script was saved by other code, or null if it names no code or the same. */
export function describeMismatch(recorded: Build | null, current: Build): string | null {
  if (recorded === null || (recorded.version === current.version && recorded.commit === current.commit))
    return null;
  return `this script was saved by ${describeBuild(recorded)}, but runs on ${describeBuild(current)}, so the run may differ`;
}
