/**
 * Detects a `check` hook that modified the tree it inspects, which is forbidden. The version is rejected and not
 * retried. Its unchanged files are hard-linked to live images, so those images are verified immediately and repaired if
 * damaged.
 */
import { getEntry } from "../catalog/catalog.ts";
import type { Download } from "../fetch/state.ts";
import type { HookEnd } from "../hook-report.ts";
import { type NodeState, type Waiting, disk, trace } from "../node/state.ts";
import { writtenByCheck } from "../scrub/repairs.ts";
import { scrubFirst } from "../scrub/state.ts";
import type { DiskResult } from "../storage/request.ts";
import { namesOf } from "../storage/words.ts";
import type { ByteString } from "../text.ts";
import { checkEnded, downloadOf } from "./check.ts";

export function treeLookedAt(
  node: NodeState,
  { download, since, end }: Extract<Waiting, { kind: "hook_written" }>,
  result: DiskResult,
): void {
  const { path, pending: promised } = download;
  const { files, others } =
    result.ok && result.value.kind === "written" ? result.value : { files: [], others: [] };
  const names = [...files, ...others];
  if (end !== null && downloadOf(node, { path, stage: promised.stage }) === download) {
    // If the scan failed, treat the tree as modified, so that the commit verifies it again.
    const isTouched = names.length > 0 || (!result.ok && end.kind === "ok");
    download.phase = { kind: "held", since, isTouched };
    checkEnded(node, download, names.length > 0 ? refusedFor(names, end) : end);
  }
  if (files.length > 0) lookBeside(node, download, since);
}

function refusedFor(names: readonly ByteString[], { how, output }: HookEnd): HookEnd {
  const what = `the hook modified the version's files (${namesOf(names)})`;
  return { kind: "refused", how: how === "" ? what : `${how}, and ${what}`, output };
}

/**
 * Scans the live images that share files with the stage. Must be called after the requests that abort the download, so
 * that a repair can start when the result arrives. The scan reaches back to the version's timestamp, because a hook
 * interrupted by a restart may have written earlier.
 */
function lookBeside(node: NodeState, download: Download, since: number): void {
  const { path, pending: promised, reuse, directory } = download;
  const first = Math.min(since, promised.timestamp);
  for (const each of new Set([path, ...reuse.map((source) => source.path)])) {
    const image = getEntry(node.catalog, each).committed?.image;
    if (image === undefined) continue;
    const place = { path: each, root: directory.root };
    const request = { kind: "find_written", place, image, stage: null, since: first } as const;
    disk(node, { kind: "written_beside", path: each, image }, request);
  }
}

export function besideLookedAt(
  node: NodeState,
  waiting: Extract<Waiting, { kind: "written_beside" }>,
  result: DiskResult,
): void {
  const { path, image } = waiting;
  if (!result.ok) {
    trace(node, "disk_failed", { what: "find_written", path, code: result.code, detail: result.detail });
    return scrubFirst(node.scrub, [path]);
  }
  const files = result.value.kind === "written" ? result.value.files : [];
  if (files.length > 0) writtenByCheck(node, { path, image }, files);
}
