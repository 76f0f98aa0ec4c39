/**
 * Compares the catalog with a peer's listing and decides, name by name: keep, take, yield or future. Everything in a
 * listing is a claim: its signatures are verified before anything is taken or learnt from it.
 *
 * The rule is that of `catalog/offer.ts`, so an upload and a listing of the same version have the same result.
 */
import { unreachable } from "../assert.ts";
import { type Entry, headOf, NOTHING } from "../catalog/catalog.ts";
import { type OfferRules, weigh } from "../catalog/offer.ts";
import { compareBytes, compareText } from "../text.ts";
import { compareVersions, VERSION_SIGNATURES_MAX, type Version, versionOf } from "../catalog/version.ts";
import type { Listing } from "../wire/signed-state.ts";

/** @param name  of an image in the base directory */
export type CompareRules = (name: string) => OfferRules;

export type Decision =
  /**
   * Nothing to fetch. `learn`: of the same image, the peer's signatures that belong into our list when they verify,
   * made at `theirs.timestamp`. `conflict`: two images in an append-only directory, for the operator.
   */
  | {
      readonly kind: "keep";
      readonly name: string;
      readonly ours: Version;
      readonly theirs: Version;
      readonly learn: readonly Uint8Array[];
      readonly conflict: boolean;
    }
  /**
   * The peer is ahead. `present`: this image is committed here, only a running download has to go. What is not welcome is
   * not taken, and keeps its place among those that stay.
   */
  | {
      readonly kind: "take";
      readonly name: string;
      readonly ours: Version | null;
      readonly theirs: Version;
      readonly present: boolean;
      readonly isWelcome: boolean;
    }
  /** We are ahead, or the peer has nothing of this name: tell it. */
  | { readonly kind: "yield"; readonly name: string; readonly ours: Version; readonly theirs: Version | null }
  /** Signed further in the future than allowed: believed when its time has come. */
  | { readonly kind: "future"; readonly name: string; readonly theirs: Version };

/**
 * Decisions for every name that either side has, newest first, then by name. A state without a signature claims
 * nothing and counts as absent.
 *
 * @param here     names and entries of our base directory, in any order, each name once
 * @param listing  the peer's, each name once
 */
export function compareListings(
  here: readonly (readonly [name: string, entry: Entry])[],
  listing: Listing,
  rules: CompareRules,
): readonly Decision[] {
  const entries = new Map(here);
  const seen = new Set<string>();
  const out: Decision[] = [];
  for (const [name, state] of listing) {
    const theirs = versionOf(state);
    if (theirs === null) continue;
    seen.add(name);
    out.push(decide(name, entries.get(name) ?? NOTHING, theirs, rules(name)));
  }
  for (const [name, entry] of here) {
    const ours = headOf(entry);
    if (ours !== null && !seen.has(name)) out.push({ kind: "yield", name, ours, theirs: null });
  }
  return out.toSorted(newestFirst);
}

function decide(name: string, entry: Entry, theirs: Version, rules: OfferRules): Decision {
  const weighed = weigh(entry, theirs, rules);
  switch (weighed.kind) {
    case "same": {
      const { ours } = weighed;
      const learn = ours.timestamp === theirs.timestamp ? learnOf(ours, theirs) : theirs.signatures;
      return { kind: "keep", name, ours, theirs, learn, conflict: false };
    }
    case "conflict":
      return { kind: "keep", name, ours: weighed.ours, theirs, learn: [], conflict: true };
    case "older":
      return { kind: "yield", name, ours: weighed.ours, theirs };
    case "future":
      return { kind: "future", name, theirs };
    case "newer": {
      const { ours, isCommitted } = weighed;
      return { kind: "take", name, ours, theirs, present: isCommitted, isWelcome: true };
    }
    case "unwelcome":
      return { kind: "take", name, ours: headOf(entry), theirs, present: false, isWelcome: false };
    default:
      return unreachable(weighed);
  }
}

/** Only what would stay after merging: a full list of smaller ones is not worth a verification. */
function learnOf(ours: Version, theirs: Version): readonly Uint8Array[] {
  const last = ours.signatures[VERSION_SIGNATURES_MAX - 1];
  return theirs.signatures.filter(
    (each) =>
      (last === undefined || compareBytes(each, last) < 0) &&
      ours.signatures.every((known) => compareBytes(each, known) !== 0),
  );
}

function newestFirst(a: Decision, b: Decision): number {
  return compareVersions(greatestOf(b), greatestOf(a)) || compareText(a.name, b.name);
}

function greatestOf(decision: Decision): Version {
  switch (decision.kind) {
    case "take":
    case "future":
      return decision.theirs;
    case "yield":
      return decision.ours;
    case "keep":
      return compareVersions(decision.ours, decision.theirs) > 0 ? decision.ours : decision.theirs;
    default:
      return unreachable(decision);
  }
}
