/**
 * The `auto-clean` retention policy. A base directory keeps its recent images up to `keepMax`, the images in the keep
 * list, and at least the `keepMin` newest.
 *
 * The policy matches 0.6.12, so that both implementations keep the same images. `test/support/vectors/cleanup.json` has its
 * test cases.
 */
import { compareText } from "../../../core/base/text.ts";

/** An image with the time of its oldest signature (Unix milliseconds), so that re-signing it does not reset its age. */
export type ImageAge = { readonly name: string; readonly since: number };

export type RetentionPolicy = {
  readonly keepMin: number;
  readonly keepMax: number;
  readonly keepRecentMs: number;
};

/**
 * Returns the names of the images to keep.
 *
 * @param images The images of one base directory, in any order, with unique names.
 * @param listed Returns true if a name is in the keep list.
 * @param nowWall Milliseconds since the Unix epoch.
 */
export function selectImagesToKeep(
  images: readonly ImageAge[],
  listed: (name: string) => boolean,
  { keepMin, keepMax, keepRecentMs }: RetentionPolicy,
  nowWall: number,
): ReadonlySet<string> {
  if (images.length <= keepMin) return new Set(images.map(({ name }) => name));
  const sorted = images.toSorted(newestFirst);
  const recent = sorted.filter(({ since }) => since >= nowWall - keepRecentMs).slice(0, keepMax);
  const survivors = new Set(recent.map(({ name }) => name));
  for (const { name } of sorted) if (listed(name)) survivors.add(name);
  for (const { name } of sorted) {
    if (survivors.size >= keepMin) break;
    survivors.add(name);
  }
  return survivors;
}

/** Orders images newest first. Ties are broken by name, so that all servers keep the same images. */
function newestFirst(a: ImageAge, b: ImageAge): number {
  return b.since - a.since || compareText(a.name, b.name);
}
