/** How folders lie to each other, seen through links: what is written to one may end in another. */
import { realpathSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";

/** Of the first to the second. */
export type Overlap = "is" | "is inside" | "contains";

/** @param one, other  as `truePath` gives them */
export function overlapOf(one: string, other: string): Overlap | null {
  if (one === other) return "is";
  if (isBelow(one, other)) return "is inside";
  return isBelow(other, one) ? "contains" : null;
}

/** Without links, as far as there is something: a disk may be mounted later. */
export function truePath(path: string): string {
  const whole = resolve(path);
  try {
    return realpathSync(whole);
  } catch {
    const parent = dirname(whole);
    return parent === whole ? whole : join(truePath(parent), basename(whole));
  }
}

function isBelow(inner: string, outer: string): boolean {
  return inner.startsWith(outer.endsWith("/") ? outer : `${outer}/`);
}
