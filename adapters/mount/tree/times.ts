/** Assigns modification times to a version's entries, which tools such as `make` and `git` use to detect changes. */
import type { PackedIndex } from "../../../kernel/index/packed.ts";
import { compareOwnNames } from "../../../kernel/index/view.ts";
import { nanoseconds } from "../nanoseconds.ts";
import type { Shown } from "./nodes.ts";
import { isSameLeaf } from "./same.ts";

/**
 * Fixed mtime for a version that no server lists. It is in 1980 because some archive formats cannot store earlier
 * dates.
 */
const UNKNOWN_MS = Date.UTC(1980, 0, 2);

/**
 * Gives every entry the version's signature time, as servers do for new content.
 * @param timestamp  the signature time in milliseconds since the Unix epoch, or null if no server lists the version
 * @returns the mtime of each entry, in nanoseconds since the Unix epoch
 */
export function timesOfSignature({ entryCount }: PackedIndex, timestamp: number | null): BigInt64Array {
  return new BigInt64Array(entryCount).fill(nanoseconds(timestamp ?? UNKNOWN_MS));
}

/**
 * Copies the mtime of each unchanged file and link to the newer version, as a server does.
 * @param isKept  returns false for an entry of the newer version that is known to have changed in between
 */
export function carryTimes(from: Shown, to: Shown, isKept: (entry: number) => boolean = () => true): void {
  const pairs: (readonly [number, number])[] = [[0, 0]];
  for (let pair = pairs.pop(); pair !== undefined; pair = pairs.pop()) {
    const [before, after] = pair;
    carryLeaves(from, before, to, after, isKept);
    const [old, end] = [from.names, from.names.endOf(before)];
    let own = before + 1;
    for (let inner = after + 1; inner < to.names.endOf(after); inner = to.names.endOf(inner)) {
      const name = to.names.nameOf(to.names.entryOf(inner));
      while (own < end && old.nameOf(old.entryOf(own)) < name) own = old.endOf(own);
      if (own < end && old.nameOf(old.entryOf(own)) === name) pairs.push([own, inner]);
    }
  }
}

function carryLeaves(
  from: Shown,
  before: number,
  to: Shown,
  after: number,
  isKept: (entry: number) => boolean,
): void {
  const [old, now] = [from.names.leavesOf(before), to.names.leavesOf(after)];
  let own = old.from;
  for (let entry = now.from; entry < now.to; entry++) {
    while (own < old.to && compareOwnNames(from.index, own, to.index, entry) < 0) own += 1;
    if (own === old.to) return;
    const isSame =
      compareOwnNames(from.index, own, to.index, entry) === 0 && isSameLeaf(from, own, to, entry);
    if (isSame && isKept(entry)) to.modified[entry] = from.modified[own] ?? 0n;
  }
}
