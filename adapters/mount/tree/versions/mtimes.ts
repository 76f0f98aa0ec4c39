/** Assigns modification times to a version's entries, which tools such as `make` and `git` use to detect changes. */
import type { PackedIndex } from "../../../../kernel/core/index/packed.ts";
import { compareBaseNames } from "../../../../kernel/core/index/accessors.ts";
import { msToNanoseconds } from "../../timestamps.ts";
import type { MountedVersion } from "../nodes.ts";
import { isSameLeaf } from "./compare-entries.ts";

/**
 * Fixed mtime for a version that no server lists. It is in 1980 because some archive formats cannot store earlier
 * dates.
 */
const FALLBACK_MTIME_MS = Date.UTC(1980, 0, 2);

/**
 * Gives every entry the version's signature time, as servers do for new content.
 * @param timestamp  the signature time in milliseconds since the Unix epoch, or null if no server lists the version
 * @returns the mtime of each entry, in nanoseconds since the Unix epoch
 */
export function timesOfSignature({ entryCount }: PackedIndex, timestamp: number | null): BigInt64Array {
  return new BigInt64Array(entryCount).fill(msToNanoseconds(timestamp ?? FALLBACK_MTIME_MS));
}

/**
 * Copies the mtime of each unchanged file and link to the newer version, as a server does.
 * @param isUnchanged  returns false for an entry of the newer version that is known to have changed in between
 */
export function inheritMtimes(
  from: MountedVersion,
  to: MountedVersion,
  isUnchanged: (entry: number) => boolean = () => true,
): void {
  const pairs: (readonly [number, number])[] = [[0, 0]];
  for (let pair = pairs.pop(); pair !== undefined; pair = pairs.pop()) {
    const [before, after] = pair;
    inheritLeafMtimes(from, before, to, after, isUnchanged);
    const [old, end] = [from.names, from.names.endOf(before)];
    let oldPosition = before + 1;
    for (let child = after + 1; child < to.names.endOf(after); child = to.names.endOf(child)) {
      const name = to.names.nameOf(to.names.entryOf(child));
      while (oldPosition < end && old.nameOf(old.entryOf(oldPosition)) < name)
        oldPosition = old.endOf(oldPosition);
      if (oldPosition < end && old.nameOf(old.entryOf(oldPosition)) === name)
        pairs.push([oldPosition, child]);
    }
  }
}

function inheritLeafMtimes(
  from: MountedVersion,
  before: number,
  to: MountedVersion,
  after: number,
  isUnchanged: (entry: number) => boolean,
): void {
  const [old, now] = [from.names.leavesOf(before), to.names.leavesOf(after)];
  let oldPosition = old.from;
  for (let entry = now.from; entry < now.to; entry++) {
    while (oldPosition < old.to && compareBaseNames(from.index, oldPosition, to.index, entry) < 0)
      oldPosition += 1;
    if (oldPosition === old.to) return;
    const isSame =
      compareBaseNames(from.index, oldPosition, to.index, entry) === 0 &&
      isSameLeaf(from, oldPosition, to, entry);
    if (isSame && isUnchanged(entry)) to.modified[entry] = from.modified[oldPosition] ?? 0n;
  }
}
