/** The warnings about files that their readers rewrite (`rewritten-files.ts`), for a directory and for files that a user has named. */
import type { ByteString } from "../../../kernel/core/base/text.ts";
import { printWarning, type Reporter, type Warning } from "../report/reporter.ts";
import { quoted, shellQuote, textOfPath } from "../report/text-formatting.ts";
import { tableOfEntries } from "./entry-table.ts";
import { findRewrittenFiles, type RewrittenFiles } from "./rewritten-files.ts";
import { summariseNames } from "./sensitive-files.ts";

/** A file's path in the version, and its content or the local file that has it. */
export type NamedFile = {
  readonly path: ByteString;
  readonly size: number;
  readonly content: string | Uint8Array;
};

type RewrittenWarning = { readonly reason: "python_bytecode" | "sqlite_wal"; readonly message: string };

const NO_RULES = { files: [], overrides: [] };

/** @param directory the source, or null if exclusions do not apply to the files */
export function describeRewrittenFiles(
  { bytecode, databases }: RewrittenFiles,
  nameOf: (path: ByteString) => string,
  directory: string | null,
  isDryRun = false,
): readonly RewrittenWarning[] {
  const verb = isDryRun ? "would publish" : "publishing";
  const warnings: RewrittenWarning[] = [];
  if (bytecode[0] !== undefined)
    warnings.push({
      reason: "python_bytecode",
      message: `${verb} Python bytecode that depends on file times, such as ${quoted(nameOf(bytecode[0]))}; the servers have other times, so Python ignores it, or overwrites it and damages the version; delete every __pycache__ and run \`python3 -m compileall -f --invalidation-mode checked-hash ${directory === null ? "DIR" : shellQuote(directory)}\`, or ${directory === null ? "leave out" : "exclude"} __pycache__`,
    });
  if (databases.length > 0)
    warnings.push({
      reason: "sqlite_wal",
      message: `${verb} a SQLite database in WAL mode: ${summariseNames(databases, (path) => quoted(nameOf(path)))}; its readers must create files beside it, which fails or damages the version; run \`sqlite3 FILE 'PRAGMA journal_mode=DELETE'\`, ${directory === null ? "unless" : "or add the pattern !NAME if"} they open it with immutable=1`,
    });
  return warnings;
}

export function describeNamedFiles(files: readonly NamedFile[], isDryRun = false): readonly Warning[] {
  const contents = new Map(files.map(({ path, content }) => [path, content]));
  const found = findRewrittenFiles((path) => contents.get(path) ?? "", tableOfEntries(files), NO_RULES);
  return describeRewrittenFiles(found, textOfPath, null, isDryRun);
}

export function warnAboutNamedFiles(reporter: Reporter, files: readonly NamedFile[], isDryRun = false): void {
  for (const warning of describeNamedFiles(files, isDryRun)) printWarning(reporter, warning);
}
