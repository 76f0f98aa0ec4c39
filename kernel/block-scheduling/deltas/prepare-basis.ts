/** Decides whether a download uses block deltas, and has storage build the basis before the first block is requested. */
import { firstExtentsOf } from "../../core/delta/basis.ts";
import { locateBlock } from "../../core/index/accessors.ts";
import { BLOCK_BYTES, type PackedIndex } from "../../core/index/packed.ts";
import type { OpId } from "../../core/model/ids.ts";
import type { DiskResult } from "../../storage/disk-requests.ts";
import { type BlockSlots, countSlots } from "../blocks/block-states.ts";
import {
  type Download,
  type DownloadContext,
  downloadLocationOf,
  type DownloadOutput,
  hasStored,
} from "../download-state.ts";

/**
 * The basis may be this many times larger than the missing data, plus an eighth of `basisBytesMax`, so that a small
 * addition does not pay for reading a large removal.
 */
const BASIS_BYTES_PER_MISSING_BYTE = 16;

/** Requests the basis if deltas have become possible. Returns true while it is being built. */
export function awaitsBasis(
  download: Download,
  slots: BlockSlots,
  index: PackedIndex,
  view: DownloadContext,
  out: DownloadOutput[],
): boolean {
  if (download.deltas.kind !== "undecided") return download.deltas.kind === "building";
  const [older] = download.reuse;
  if (older === undefined || index.blockBytes !== BLOCK_BYTES) return declineDeltas(download);
  if (countSlots(slots, "wanted") === 0 || download.early !== null) return false;
  if (![...download.sources.keys()].some((holder) => view.supportsDeltas(holder))) return false;
  const { deltaBytesMin, basisBytesMax } = view.limits;
  const missingBytes = missingBytesOf(download, index, Math.max(deltaBytesMin, basisBytesMax));
  if (missingBytes < deltaBytesMin) return declineDeltas(download);
  download.writes += 1;
  const op = download.writes as OpId;
  download.deltas = { kind: "building", op, older, since: view.now };
  out.push({
    kind: "disk",
    download,
    purpose: { kind: "basis", op },
    request: {
      kind: "build_basis",
      place: downloadLocationOf(download),
      image: index.image,
      older,
      stored: download.stored.slice(),
      bytesMax: Math.min(basisBytesMax, basisBytesMax / 8 + BASIS_BYTES_PER_MISSING_BYTE * missingBytes),
    },
  });
  return true;
}

function declineDeltas(download: Download): false {
  download.deltas = { kind: "unused" };
  return false;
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

/** Activates deltas. After a disk error, or if the basis is empty, the download fetches whole blocks instead. */
export function handleBasis(download: Download, op: OpId, result: DiskResult, view: DownloadContext): void {
  const { deltas, slots } = download;
  if (deltas.kind !== "building" || deltas.op !== op || slots === null) return;
  download.lastProgressAt = view.now; // The sources were sent no requests in the meantime.
  if (!result.ok || result.value.kind !== "basis" || result.value.keys.length === 0)
    return void declineDeltas(download);
  download.deltas = {
    kind: "active",
    older: deltas.older,
    basis: { ...result.value, firstExtents: firstExtentsOf(result.value) },
    batches: new Map(),
    whole: new Uint8Array(slots.count),
    strikes: new Map(),
    misses: new Map(),
  };
}
