/** Computes the anchors or checksums of block ranges for a receiver, from a server's tree or from a client's source. */
import { summarise, type SummaryFormat } from "../../core/delta/summaries.ts";
import type { BlockRanges, DiskRequest } from "../disk-requests.ts";
import { FsFailure, type StorageRoutine } from "../io/syscall-types.ts";
import { checkpoint } from "../io/syscalls.ts";
import { readBlocks, readSources } from "../staging/batch-read.ts";
import { concatChunks } from "../../core/base/text.ts";

/** Ranges are read in slices of about this size, which bounds the memory and the time between checkpoints. */
const SLICE_BYTES = 256 * 1024;

export function summariseBlocks(request: DiskRequest<"summarise_blocks">): StorageRoutine<Uint8Array> {
  const { place, stage } = request;
  return summariseSlices(request, (slice) => readBlocks({ kind: "read_blocks", place, stage, ...slice }));
}

export function summariseSources(request: DiskRequest<"summarise_sources">): StorageRoutine<Uint8Array> {
  const unverified = { root: request.root, hashes: new Uint8Array(0), unchecked: true };
  return summariseSlices(request, (slice) => readSources({ kind: "read_sources", ...unverified, ...slice }));
}

function* summariseSlices(
  { files, offsets, lengths, format }: BlockRanges & { readonly format: SummaryFormat },
  readSlice: (slice: BlockRanges) => StorageRoutine<Uint8Array>,
): StorageRoutine<Uint8Array> {
  const summaries: Uint8Array[] = [];
  for (let from = 0, to = 0; from < files.length; from = to) {
    if (from > 0) yield* checkpoint();
    let total = 0;
    while (to < files.length && total < SLICE_BYTES) total += lengths[to++] ?? 0;
    const slice = {
      files: files.slice(from, to),
      offsets: offsets.slice(from, to),
      lengths: lengths.slice(from, to),
    };
    const bytes = yield* readSlice(slice);
    if (bytes.length < total) throw new FsFailure("io", "read", "a requested range cannot be read");
    summaries.push(summarise(format, bytes, slice.lengths));
  }
  return concatChunks(summaries);
}
