/** Decides whether a download uses block deltas, and has storage build the basis when a search first needs it. */
import { firstExtentsOf } from "../../core/delta/basis.ts";
import { createRecipeTable } from "../../core/delta/recipes.ts";
import { locateBlock } from "../../core/index/accessors.ts";
import { BLOCK_BYTES, type PackedIndex } from "../../core/index/packed.ts";
import type { OpId } from "../../core/model/ids.ts";
import { countSlots } from "../blocks/block-states.ts";
import {
  type Download,
  type DownloadContext,
  downloadLocationOf,
  type DownloadOutput,
  hasStored,
  type FetchingDownload,
} from "../download-state.ts";
import { expectedBlocksOf } from "../local-copies.ts";
import { restartShare } from "../sources/source-selection.ts";
import type { DiskResult } from "../../storage/disk-results.ts";
import type { ActiveDeltas } from "./delta-state.ts";

/**
 * The basis may be this many times larger than the missing data, plus an eighth of `basisBytesMax`, so that a small
 * addition does not pay for reading a large removal.
 */
const BASIS_BYTES_PER_MISSING_BYTE = 16;
/**
 * One server searches for this much missing data in about a second. Only more is divided among the uploader's servers,
 * because each of them has to build the whole basis.
 */
const ONE_SEARCHER_BYTES_MAX = 32 * 1024 * 1024;

/** Activates deltas once they have become possible, or rules them out. */
export function decideOnDeltas(download: FetchingDownload, view: DownloadContext): void {
  if (download.deltas.kind !== "undecided") return;
  const { index, slots } = download;
  const [older] = download.reuse;
  if (older === undefined || index.blockBytes !== BLOCK_BYTES) return declineDeltas(download);
  if (countSlots(slots, "wanted") === 0 || download.early !== null) return;
  const holders = [...download.sources.keys()];
  if (!holders.some((holder) => view.supports(holder, "block-deltas"))) return;
  const { deltaBytesMin, basisBytesMax, sampledAfterBytes, movedBytesMin } = view.limits;
  const enough = Math.max(deltaBytesMin, basisBytesMax, ONE_SEARCHER_BYTES_MAX + 1);
  const missingBytes = missingBytesOf(download, index, enough);
  if (missingBytes < deltaBytesMin) return declineDeltas(download);
  download.recipes ??= createRecipeTable(older.image);
  download.deltas = {
    kind: "active",
    older,
    basis: null,
    basisOp: null,
    isExhausted: false,
    // Another path often has unrelated content, and one server would then have to forward all of it.
    hasOneSearcher:
      older.path === download.path &&
      missingBytes <= ONE_SEARCHER_BYTES_MAX &&
      holders.some((holder) => view.supports(holder, "delta-recipes")),
    basisBytesMax: Math.min(basisBytesMax, basisBytesMax / 8 + BASIS_BYTES_PER_MISSING_BYTE * missingBytes),
    maySample: missingBytes >= sampledAfterBytes,
    pieceSearch: missingBytes >= movedBytesMin ? "timed" : "always",
    startedAt: view.now,
    reusedBytes: 0,
    batches: new Map(),
    whole: new Uint8Array(slots.count),
    located: new Map(),
    strikes: new Map(),
    misses: new Map(),
  };
  download.sources.forEach(restartShare);
}

export function declineDeltas(download: Download): void {
  if (download.deltas.kind === "active") download.sources.forEach(restartShare);
  download.deltas = { kind: "unused" };
}

/** Returns the request that builds the basis, or null if it is already in flight. */
export function requestBasis(download: Download, deltas: ActiveDeltas): DownloadOutput | null {
  if (deltas.basisOp !== null) return null;
  deltas.basisOp = ++download.writes as OpId;
  return {
    kind: "disk",
    download,
    purpose: { kind: "basis", op: deltas.basisOp },
    request: {
      kind: "build_basis",
      place: downloadLocationOf(download),
      image: download.pending.image,
      older: deltas.older,
      stored: expectedBlocksOf(download),
      bytesMax: deltas.basisBytesMax,
      maySample: deltas.maySample,
    },
  };
}

/** Returns the size of the missing blocks, but stops counting at `enough`. */
function missingBytesOf(download: Download, index: PackedIndex, enough: number): number {
  let bytes = 0;
  for (const block of download.blocks) {
    if (bytes >= enough) break;
    if (!hasStored(download, block)) bytes += locateBlock(index, block).length;
  }
  return bytes;
}

/** Installs the basis. After a disk error, or if the basis is empty, the remaining blocks are fetched whole instead. */
export function handleBasis(download: Download, op: OpId, result: DiskResult, view: DownloadContext): void {
  const { deltas } = download;
  if (deltas.kind !== "active" || deltas.basisOp !== op) return;
  download.progress.lastProgressAt = view.now; // The sources were sent no requests in the meantime.
  deltas.basisOp = null;
  if (result.ok && result.value.kind === "basis" && result.value.keys.length > 0)
    deltas.basis = { ...result.value, firstExtents: firstExtentsOf(result.value) };
  else {
    deltas.isExhausted = true;
    deltas.whole.fill(1);
  }
}
