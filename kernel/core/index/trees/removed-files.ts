/** Counts the files that a new version removes. */
import { kindOf, pathOf } from "../accessors.ts";
import type { IndexBody } from "../builder.ts";
import { KIND_DIRECTORY } from "../packed.ts";
import { isInManifest } from "../retain-manifest.ts";
import { type CommonRange, compareEntries, uncoveredRanges } from "./common-ranges.ts";

/**
 * Counts the files and links of `before` at whose path `after` has neither, except for the manifest of `retain`. It visits
 * only the entries outside `ranges`, so a small change to a large tree costs little.
 */
export function countRemovedFiles(
  before: IndexBody,
  after: IndexBody,
  ranges: readonly CommonRange[],
): number {
  let [count, other, nth] = [0, 0, 0];
  for (const { first, end } of uncoveredRanges(ranges, "before", before.entryCount)) {
    for (let range = ranges[nth]; range !== undefined && range.before < first; range = ranges[++nth])
      other = range.after + range.count;
    for (let entry = first; entry < end; entry++) {
      if (kindOf(before, entry) === KIND_DIRECTORY) continue;
      let order = 1;
      while (other < after.entryCount && (order = compareEntries(before, entry, after, other)) > 0) other++;
      if (order !== 0 && !isInManifest(pathOf(before, entry))) count += 1;
    }
  }
  return count;
}
