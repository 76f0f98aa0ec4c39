/** The invariants of one download: its slots, windows and bitmaps agree with each other and with its requests. */
import { assert } from "../core/base/assert.ts";
import { all, isAscending, sum } from "../core/base/iterables.ts";
import { hasBit } from "../core/base/bitmap.ts";
import { countSlots, type SlotKind, sliceOf, slotStateOf } from "./blocks/block-states.ts";
import {
  type Download,
  type DownloadDiskPurpose,
  type DownloadRequestPurpose,
  type FetchingDownload,
  isFetching,
} from "./download-state.ts";

const DISK_PHASES: readonly Download["phase"]["kind"][] = ["loading", "checking", "readying", "committing"];

/**
 * @param requests  the download's outstanding network requests
 * @param started  its outstanding disk requests
 */
export function assertInvariants(
  download: Download,
  requests: readonly DownloadRequestPurpose[],
  started: readonly DownloadDiskPurpose[],
): void {
  const { phase, early, sources, deltas, neighbours } = download;
  const disk = [...started, ...(early?.held ?? []).map(({ purpose }) => purpose)];
  assert(
    !DISK_PHASES.includes(phase.kind) || disk.length > 0 || early !== null,
    "a download that waits for the disk has a disk request",
  );
  assert(
    all(download.staging.copies?.running ?? [], (op) => disk.some((each) => "op" in each && each.op === op)),
    "a running local copy has a disk request",
  );
  assert(
    download.scheduler.peerBlocksInFlight ===
      sum(sources.values(), ({ client, inflight }) => (client ? 0 : inflight)),
    "a download counts its blocks in flight from servers",
  );
  const batches = deltas.kind === "active" ? [...deltas.batches.values()] : [];
  for (const { holder, inflight, window, responseMs } of sources.values()) {
    assert(window >= 1 && responseMs > 0, "a source's window and response time are positive");
    // A delta batch occupies the window between its requests too. A download that yields its index resets its windows,
    // while their requests may still be in flight.
    assert(
      batches.some((batch) => batch.holder === holder) ||
        inflight <=
          sum(requests, (each) => each.kind === "blocks" && each.holder === holder && each.creditUnits),
      "only requests and delta batches occupy a source's window",
    );
  }
  const near = [...neighbours.all.values()].filter(({ isInOtherZone }) => !isInOtherZone);
  assert(
    neighbours.copies.every((copies, block) => copies === sum(near, ({ have }) => hasBit(have, block))),
    "a block's rarity counts the neighbours in this zone that have it",
  );
  if (!isFetching(download)) return;
  assertSlotsAgree(download);
  assertNothingIsStranded(download, requests, disk);
}

function assertSlotsAgree({ slots, blocks, stored }: FetchingDownload): void {
  const counts = new Map<SlotKind, number>();
  const open = new Int32Array(slots.open.length);
  let inFlightBytes = 0;
  assert(
    blocks.length === slots.count && isAscending(blocks, Number),
    "the slots are in the order of their blocks",
  );
  for (let slot = 0; slot < slots.count; slot++) {
    const state = slotStateOf(slots, slot);
    counts.set(state, (counts.get(state) ?? 0) + 1);
    if (state !== "stored") open[sliceOf(slot)] = (open[sliceOf(slot)] ?? 0) + 1;
    if (state === "requested" || state === "writing") inFlightBytes += slots.cost[slot] ?? 0;
    assert(
      hasBit(stored, blocks[slot] ?? 0) === (state === "stored"),
      "the bitmap has exactly the stored slots",
    );
  }
  assert(
    all(counts, ([state, count]) => countSlots(slots, state) === count) &&
      sum(slots.counts, Number) === slots.count,
    "a download counts its slots in each state",
  );
  assert(
    open.every((count, slice) => count === slots.open[slice]),
    "a slice counts its slots that are not stored",
  );
  assert(slots.inFlightBytes === inFlightBytes, "a download counts its bytes in flight");
  let linked = 0;
  for (const first of slots.first)
    for (let slot = first; slot >= 0 && linked <= slots.count; slot = slots.after[slot] ?? -1) {
      assert(slotStateOf(slots, slot) === "wanted", "only a wanted slot is in the list of its slice");
      linked += 1;
    }
  assert(linked === countSlots(slots, "wanted"), "every wanted slot is in the list of its slice");
}

/** Asserts that a result will arrive for everything that waits for one. */
function assertNothingIsStranded(
  { slots, blocks, deltas, duplicates }: FetchingDownload,
  requests: readonly DownloadRequestPurpose[],
  disk: readonly DownloadDiskPurpose[],
): void {
  const isOnDisk = (op: number | null): boolean =>
    op === null || disk.some((each) => "op" in each && each.op === op);
  assert(all(duplicates.running, isOnDisk), "a running copy of duplicate blocks has a disk request");
  const requested = new Set(requests.flatMap((each) => (each.kind === "blocks" ? each.blocks : [])));
  const written = new Set(disk.flatMap((each) => ("slots" in each ? each.slots : [])));
  const batched = new Set<number>();
  if (deltas.kind === "active") {
    assert(isOnDisk(deltas.basisOp), "a basis that is being built has a disk request");
    for (const [id, { pending, plans, settled }] of deltas.batches) {
      assert(
        pending === null || [...requests, ...disk].some((each) => "batch" in each && each.batch === id),
        "a delta batch's pending step has a request",
      );
      const inStep = pending !== null && "plans" in pending ? pending.plans : [];
      for (const { block } of [...plans, ...settled, ...inStep]) batched.add(block);
    }
  }
  for (const [slot, block] of blocks.entries()) {
    if (batched.has(block)) continue;
    const state = slotStateOf(slots, slot);
    assert(
      state !== "requested" || requested.has(block),
      "a requested block is in a request or a delta batch",
    );
    assert(state !== "writing" || written.has(slot), "a block that is being written has a disk request");
  }
}
