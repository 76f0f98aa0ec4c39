/**
 * Remembers which files a version removes, from the preparation of its stage until its receipts: how many of the previous
 * version's, and those that a program has added. The server has both indexes anyway, whereas the client would have to
 * download one.
 */
import type { Download } from "../../../block-scheduling/download-state.ts";
import { setNewest } from "../../../core/base/bounded-map.ts";
import type { ByteString } from "../../../core/base/text.ts";
import type { VPath } from "../../../core/model/ids.ts";
import { type AddedFilesReport, ADDED_FILE_LENGTH_MAX } from "../../../core/wire/added-files.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";
import { describePath } from "../../../storage/io/syscall-types.ts";
import { logEvent, type NodeState } from "../../state/node-state.ts";
import { expectedVersionAt } from "../../state/path-state.ts";

const PATHS_MAX = 1_000;

export function trackRemovedFiles(node: NodeState, { path, pending }: Download, result: DiskResult): void {
  const [{ removedFiles }, { stage, timestamp }] = [node.downloads, pending];
  const known = removedFiles.get(path);
  const { removedFiles: count, addedFiles } = result.ok && result.value.kind === "stage" ? result.value : {};
  const added = addedFiles && {
    file: describePath(addedFiles.first.slice(1) as ByteString).slice(0, ADDED_FILE_LENGTH_MAX),
    count: addedFiles.count,
  };
  if (count !== undefined || added !== undefined)
    setNewest(removedFiles, path, { stage, timestamp, count, added }, PATHS_MAX);
  else if (known?.stage === stage) known.timestamp = timestamp; // A client that resumes an upload signs it again.
}

/** Logs the added files of a committed version, for the operator of a server whose receipt no client awaits. */
export function logAddedFiles(node: NodeState, { path, pending }: Download): void {
  const removed = node.downloads.removedFiles.get(path);
  if (removed?.stage === pending.stage && removed.added !== undefined)
    logEvent(node, "added_files_removed", { path, image: pending.image, ...removed.added });
}

/** Returns the fields for a receipt of the live version. A later signature of the same image removes nothing, unless it causes a repair. */
export function removedFieldsOf(
  node: NodeState,
  path: VPath,
): { readonly removedFiles?: number; readonly addedFiles?: AddedFilesReport } {
  const removed = node.downloads.removedFiles.get(path);
  if (removed === undefined || removed.timestamp !== expectedVersionAt(node, path)?.timestamp) return {};
  const { count, added } = removed;
  return { ...(count !== undefined && { removedFiles: count }), ...(added && { addedFiles: added }) };
}
