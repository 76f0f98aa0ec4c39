/**
 * The one rule for a version that is offered at a path, whether a client uploads it, a peer lists it, or a start finds it. The
 * greater version wins: servers with the same rules agree, whatever the order in which they hear of it.
 *
 *   same | newer | older | conflict | future | unwelcome
 *
 * `version.ts` says which of two versions is the greater one.
 */
import { type Entry, headOf } from "./catalog.ts";
import type { Rare } from "./rare.ts";
import { compareVersions, type Rank, type Version } from "./version.ts";

export type OfferRules = {
  readonly appendOnly: boolean;
  /** Milliseconds since 1970: what is signed for later is not believed yet. */
  readonly latest: number;
  readonly rare: Rare;
  /** Whether the keep list names the path: what was removed there may come back. */
  readonly isListed: () => boolean;
  /** Whether what is promised at the path is on its way from no client and no server. */
  readonly isAlone: () => boolean;
};

export type Weighed =
  /** The image that is here, signed at the same time or later. */
  | { readonly kind: "same"; readonly ours: Version }
  /** `isCommitted`: it is here, and only a running download of another image has to go. */
  | { readonly kind: "newer"; readonly ours: Version | null; readonly isCommitted: boolean }
  | { readonly kind: "older"; readonly ours: Version }
  /** Another image in an append-only directory. */
  | { readonly kind: "conflict"; readonly ours: Version }
  /** Signed too far ahead: not believed yet. */
  | { readonly kind: "future" }
  /** Removed here, or something greater was published here before. */
  | { readonly kind: "unwelcome"; readonly why: "removed" | "past" };

export function weigh(entry: Entry, offered: Version, rules: OfferRules): Weighed {
  const ours = headOf(entry);
  const order = ours === null ? 1 : compareVersions(offered, ours);
  if (ours !== null && order === 0) return { kind: "same", ours };
  if (offered.timestamp > rules.latest) return { kind: "future" };
  if (ours !== null && ours.image !== offered.image && rules.appendOnly) {
    const givesWay = entry.committed === null && order > 0 && rules.isAlone();
    if (!givesWay) return { kind: "conflict", ours };
  }
  if (ours !== null && order < 0) return { kind: "older", ours };
  if (ours !== null && ours.image === offered.image) return { kind: "same", ours };
  if (entry.committed?.image === offered.image) return { kind: "newer", ours, isCommitted: true };
  const why = unwelcome(ours, offered, rules);
  return why === null ? { kind: "newer", ours, isCommitted: false } : { kind: "unwelcome", why };
}

/**
 * An old signature brings nothing back that was removed, and nothing older than that: also not where something older than what
 * was removed is here again, because another program or a backup has put it there. That stays.
 */
function unwelcome(ours: Version | null, offered: Rank, rules: OfferRules): "removed" | "past" | null {
  const isBack = ours === null || isRemoved(rules.rare, ours, rules.isListed);
  if (isBack && isRemoved(rules.rare, offered, rules.isListed)) return "removed";
  return isPast(rules.rare, offered) ? "past" : null;
}

/** Whether this version was removed here, so that it does not come back. */
export function isRemoved({ floor }: Rare, version: Rank, isListed: () => boolean): boolean {
  if (floor === null) return false;
  const order = compareVersions(version, floor);
  return order < 0 || (order === 0 && !isListed());
}

/** Whether something greater was published here, so that this version would turn its path back. */
export function isPast({ published }: Rare, version: Rank): boolean {
  return published !== null && published.image !== version.image && compareVersions(version, published) < 0;
}
