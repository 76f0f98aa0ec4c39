/**
 * Finds secrets, and files that their readers rewrite, among the files that a mount's commit adds, renames or rewrites, as
 * after `cp -r` of a working copy.
 */
import type { ExposedFile } from "../../../kernel/client/deployment/guards.ts";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import { tableOfTree } from "../../client/local/entry-table.ts";
import { createPackageTest } from "../../client/local/installed-packages.ts";
import { findOwnerOnlyEntries } from "../../client/local/permission-exposure.ts";
import { describeNamedFiles } from "../../client/local/rewritten-warnings.ts";
import { examineSuspects, listSuspects, readSuspect } from "../../client/local/sensitive-files.ts";
import type { Warning } from "../../client/report/reporter.ts";
import type { ChangedTree } from "./changed-tree.ts";
import type { Draft } from "./draft.ts";

export function findSensitiveChanges(
  draft: Draft,
  { tree }: Pick<ChangedTree, "tree">,
): readonly ExposedFile[] {
  const table = tableOfTree(tree);
  const isInstalled = createPackageTest(table);
  const written = new Map(listWrittenFiles(draft).map(({ path, content }) => [path, content]));
  // The content of a file without local data is public already. The guard decides about its name.
  const isExempt = (path: ByteString): boolean =>
    isInstalled(path) || !(written.has(path) || /\/\.[^/]*$/.test(path));
  const secrets = examineSuspects(listSuspects(table, isExempt), (path) => {
    const file = written.get(path);
    return file === undefined ? "" : readSuspect(file);
  });
  const reported = new Set(secrets.map(({ path }) => path));
  const ownerOnly = findOwnerOnlyEntries(
    table,
    [...draft.privateModes.keys()],
    (path) => draft.privateModes.get(path) ?? 0,
  )
    .filter((path) => !reported.has(path) && !isInstalled(path))
    .map((path): ExposedFile => ({ path, cause: "owner_only" }));
  return [...secrets, ...ownerOnly];
}

export function describeRewrittenChanges(path: string, draft: Draft): readonly Warning[] {
  return describeNamedFiles(listWrittenFiles(draft)).map((warning) => ({ ...warning, path }));
}

function listWrittenFiles({
  entries,
}: Draft): readonly { path: ByteString; size: number; content: string }[] {
  return entries.flatMap((entry) =>
    entry.kind === "file" && entry.local !== null
      ? [{ path: entry.path, size: entry.size, content: entry.local.file }]
      : [],
  );
}
