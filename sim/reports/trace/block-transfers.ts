/** Sums the blocks of each image that each pair of hosts has transferred, up to a given entry of the recording. */
import type { BlockArrival } from "../recording/run-recording.ts";

export type TransferTotal = {
  readonly image: string;
  readonly from: string;
  readonly to: string;
  readonly blocks: number;
  readonly bytes: number;
  /** The file and number of the most recent block. `lastEntry` is the entry at which it arrived. */
  readonly last: string;
  readonly lastEntry: number;
};

export const UNKNOWN_IMAGE = "bytes that belong to no upload";

/**
 * Returns the block transfer totals per image and pair of hosts, up to and including the recording's `entry`. They are
 * sorted by image, then by decreasing bytes.
 */
export function sumTransfersUntil(
  transfers: readonly BlockArrival[],
  entry: number,
): readonly TransferTotal[] {
  const sums = new Map<string, TransferTotal>();
  for (const { entry: at, from, to, image, block, bytes } of transfers) {
    if (at > entry) break;
    const name = image ?? UNKNOWN_IMAGE;
    const key = `${name}\n${from}\n${to}`;
    const before = sums.get(key);
    sums.set(key, {
      image: name,
      from,
      to,
      blocks: (before?.blocks ?? 0) + 1,
      bytes: (before?.bytes ?? 0) + bytes,
      last: block ?? `${bytes} bytes`,
      lastEntry: at,
    });
  }
  return [...sums.values()].toSorted(
    (a, b) =>
      (a.image < b.image ? -1 : a.image > b.image ? 1 : 0) || b.bytes - a.bytes || a.lastEntry - b.lastEntry,
  );
}
