/**
 * Remembers how many files a version removes, from the preparation of its stage until its receipts. The server has both
 * indexes anyway, whereas the client would have to download one.
 */
import type { Download } from "../../../block-scheduling/download-state.ts";
import { setNewest } from "../../../core/base/bounded-map.ts";
import type { VPath } from "../../../core/model/ids.ts";
import { getEntry } from "../../../reconciliation/catalog.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";
import type { NodeState } from "../../state/node-state.ts";

const PATHS_MAX = 1_000;

export function trackRemovedFiles(node: NodeState, { path, pending }: Download, result: DiskResult): void {
  const [{ removedFiles }, { stage, timestamp }] = [node.downloads, pending];
  const known = removedFiles.get(path);
  if (result.ok && result.value.kind === "stage" && result.value.removedFiles !== undefined)
    setNewest(removedFiles, path, { stage, timestamp, count: result.value.removedFiles }, PATHS_MAX);
  else if (known?.stage === stage) known.timestamp = timestamp; // A client that resumes an upload signs it again.
}

/** Returns the field for a receipt of the live version. A later signature of the same image removes nothing. */
export function removedFieldOf(
  { catalog, downloads }: NodeState,
  path: VPath,
): { readonly removedFiles?: number } {
  const removed = downloads.removedFiles.get(path);
  return removed !== undefined && removed.timestamp === getEntry(catalog, path).committed?.timestamp
    ? { removedFiles: removed.count }
    : {};
}
