/**
 * Decides whether a download may skip reading files that the verified-file cache vouches for
 * (`kernel/storage/reuse/verified-files.ts`).
 *
 * The cache detects writes but not bit rot, so every linked file is still read once in two cases: while the stage is
 * prepared if there is a reason to suspect damage, and just before a `check` hook, which might otherwise reject a valid
 * version. A commit can always trust the cache, because an earlier step has renewed or removed any doubtful record.
 *
 * Cloned blocks follow the same rules. Where damage is known, blocks are copied instead, so that the new file does not
 * share failing sectors. A mere suspicion, as after a crash, must not cost the space of a copy.
 */
import type { Download } from "../../../block-scheduling/download-state.ts";
import { BLOCK_BYTES } from "../../../core/index/packed.ts";
import { getEntry } from "../../../reconciliation/catalog.ts";
import type { DiskRequest } from "../../../storage/disk-requests.ts";
import { PAGE_BYTES } from "../../../storage/staging/stage-size.ts";
import { imageFor } from "../../state/path-state.ts";
import type { NodeState } from "../../state/node-state.ts";

/** Extends a download's disk request with the way in which it may use the cache. */
export function withVerifiedCache(
  node: NodeState,
  download: Download,
  request: DiskRequest,
  hasCheckHook: boolean,
): DiskRequest {
  if (request.kind !== "prepare_stage" && request.kind !== "ready_stage" && request.kind !== "commit")
    return request;
  if (!usesVerifiedCache(node, download)) return request;
  if (request.kind === "commit") return { ...request, verifiedCache: "trust" };
  if (request.kind === "ready_stage")
    return { ...request, verifiedCache: hasCheckHook ? "refresh" : "trust" };
  // Retained versions are not scrubbed, so nothing would have noticed bit rot in them. A large one is scrubbed after its
  // restore instead, unless a damaged file could make a `check` hook reject it.
  const mustReadRetained = request.kept !== undefined && (hasCheckHook || !isLarge(node, download));
  if (isDamageKnown(node, download, request)) return { ...request, verifiedCache: "refresh" };
  if (mustReadRetained || request.sources.some(({ path }) => imageFor(node, path, "reuse") === null))
    return { ...request, verifiedCache: "refresh", clones: "verify" };
  return { ...request, verifiedCache: "trust", clones: hasCheckHook ? "verify" : "trust" };
}

/** Returns true if the image is too large to read while a user waits for its rollback. */
function isLarge({ config }: NodeState, { index }: Download): boolean {
  return (index?.totalBytes ?? 0) > config.limits.readAtOnceBlocks * BLOCK_BYTES;
}

/** Returns true if the image is large enough for the cache. Each entry counts as one page, for the cost of opening it. */
export function usesVerifiedCache({ config }: NodeState, { index }: Download): boolean {
  return (
    index !== null && index.totalBytes + index.entryCount * PAGE_BYTES >= config.limits.verifiedCacheBytesMin
  );
}

function isDamageKnown(
  node: NodeState,
  download: Download,
  { sources }: DiskRequest<"prepare_stage">,
): boolean {
  const isRepair = getEntry(node.catalog, download.path).committed?.image === download.pending.image;
  return (
    download.failures > 0 || isRepair || sources.some(({ path }) => imageFor(node, path, "count") === null)
  );
}
