/**
 * Finds secrets, and files that their readers rewrite, among the files that a mount's commit adds, renames or rewrites, as after `cp -r` of a working copy.
 * Files that the mounted version already has are public, and a warning about them would accompany every commit.
 */
import type { ByteString } from "../../../kernel/core/base/text.ts";
import {
  findSensitiveEntries,
  type SourceEntry,
  summariseNames,
} from "../../client/local/sensitive-files.ts";
import type { Warning } from "../../client/report/reporter.ts";
import { quoted, textOfPath } from "../../client/report/text-formatting.ts";
import type { ChangedTree } from "./changed-tree.ts";
import type { Draft } from "./draft.ts";
import { describeNamedFiles } from "../../client/local/rewritten-warnings.ts";

const NO_RULES = { files: [], overrides: [] };

/** @param directory the mount point */
export function findSensitiveChanges(
  { directory, path }: { readonly directory: string; readonly path: string },
  draft: Draft,
  { moved }: Pick<ChangedTree, "moved">,
): readonly Warning[] {
  const renamed = new Set(moved.map((each) => each.path));
  const suspects = new Map<ByteString, SourceEntry>();
  const dataFiles = new Map<ByteString, string>();
  for (const entry of draft.entries) {
    if (entry.kind !== "file" || (entry.base !== null && entry.local === null && !renamed.has(entry.path)))
      continue;
    const at = entry.path.indexOf("/.git/");
    const suspect =
      at < 0 ? entry : { path: entry.path.slice(0, at + "/.git".length) as ByteString, size: null };
    suspects.set(suspect.path, suspect);
    if (entry.local !== null) dataFiles.set(entry.path, entry.local.file);
  }
  const found = findSensitiveEntries((file) => dataFiles.get(file) ?? null, suspects.values(), NO_RULES);
  const local = [...dataFiles].map(([file, content]) => ({
    path: file,
    size: suspects.get(file)?.size ?? 0,
    content,
  }));
  const secrets = Array.from(found, ([{ description }, files]): Warning => {
    const names = summariseNames(files, (file) => quoted(directory.replace(/\/+$/, "") + textOfPath(file)));
    const message = `publishing ${description}: ${names}; if this is not intended, remove them and commit again, or use \`ciruela patch --remove\``;
    return { reason: "sensitive_file", message, path };
  });
  return [...secrets, ...describeNamedFiles(local).map((warning) => ({ ...warning, path }))];
}
