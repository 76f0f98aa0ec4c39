/**
 * Compares the catalog with a peer's listing and decides for each name: keep, take, yield or future. A listing is
 * untrusted, so its signatures must be verified before any decision is acted on.
 *
 * The comparison uses the rule in `conflict-resolution.ts`, so a version gets the same result whether it is uploaded or
 * listed.
 */
import { unreachable } from "../core/base/assert.ts";
import { type CatalogEntry, headOf, EMPTY_CATALOG_ENTRY } from "./catalog.ts";
import { type ResolutionRules, resolveConflict } from "./conflict-resolution.ts";
import { compareBytes, compareText } from "../core/base/text.ts";
import { compareVersions, VERSION_SIGNATURES_MAX, type Version, versionOf } from "./version.ts";
import type { Listing } from "../core/wire/signed-state.ts";

/** Returns the comparison rules for the image `name` in the base directory. */
export type CompareRules = (name: string) => ResolutionRules;

export type ListingDecision =
  /**
   * Nothing needs to be fetched. `newSignatures` holds the peer's signatures of the same image, made at `theirs.timestamp`,
   * which we add once verified. `conflict` means that the servers have different images in an append-only directory,
   * which an operator must resolve.
   */
  | {
      readonly kind: "keep";
      readonly name: string;
      readonly ours: Version;
      readonly theirs: Version;
      readonly newSignatures: readonly Uint8Array[];
      readonly conflict: boolean;
    }
  /**
   * The peer is ahead. `present` means that this image is already committed here, so only a running download must be
   * cancelled. If `isAcceptable` is false the version is not fetched, but it still counts when retention decides which
   * images to keep.
   */
  | {
      readonly kind: "take";
      readonly name: string;
      readonly ours: Version | null;
      readonly theirs: Version;
      readonly present: boolean;
      readonly isAcceptable: boolean;
    }
  /** Our version is newer than the peer's, or the peer has no image with this name, so we should notify the peer. */
  | { readonly kind: "yield"; readonly name: string; readonly ours: Version; readonly theirs: Version | null }
  /**
   * The peer's version is signed further in the future than the allowed clock skew. It is reconsidered when that time
   * arrives.
   */
  | { readonly kind: "future"; readonly name: string; readonly theirs: Version };

/**
 * Returns a decision for every name that either side has, sorted newest first and then by name. An entry without a
 * signature counts as absent.
 *
 * @param local The entries of our base directory, in any order, with unique names.
 * @param listing The peer's listing, with unique names.
 */
export function compareListings(
  local: readonly (readonly [name: string, entry: CatalogEntry])[],
  listing: Listing,
  rules: CompareRules,
): readonly ListingDecision[] {
  const entries = new Map(local);
  const seen = new Set<string>();
  const decisions: ListingDecision[] = [];
  for (const [name, state] of listing) {
    const theirs = versionOf(state);
    if (theirs === null) continue;
    seen.add(name);
    decisions.push(decide(name, entries.get(name) ?? EMPTY_CATALOG_ENTRY, theirs, rules(name)));
  }
  for (const [name, entry] of local) {
    const ours = headOf(entry);
    if (ours !== null && !seen.has(name)) decisions.push({ kind: "yield", name, ours, theirs: null });
  }
  return decisions.toSorted(newestFirst);
}

function decide(name: string, entry: CatalogEntry, theirs: Version, rules: ResolutionRules): ListingDecision {
  const comparison = resolveConflict(entry, theirs, rules);
  switch (comparison.kind) {
    case "same": {
      const { ours } = comparison;
      const newSignatures =
        ours.timestamp === theirs.timestamp ? newSignaturesOf(ours, theirs) : theirs.signatures;
      return { kind: "keep", name, ours, theirs, newSignatures, conflict: false };
    }
    case "conflict":
      return { kind: "keep", name, ours: comparison.ours, theirs, newSignatures: [], conflict: true };
    case "older":
      return { kind: "yield", name, ours: comparison.ours, theirs };
    case "future":
      return { kind: "future", name, theirs };
    case "newer": {
      const { ours, isCommitted } = comparison;
      return { kind: "take", name, ours, theirs, present: isCommitted, isAcceptable: true };
    }
    case "unwelcome":
      return { kind: "take", name, ours: headOf(entry), theirs, present: false, isAcceptable: false };
    default:
      return unreachable(comparison);
  }
}

/**
 * Returns the peer's signatures that would survive a merge into our bounded list. The others are not worth verifying.
 */
function newSignaturesOf(ours: Version, theirs: Version): readonly Uint8Array[] {
  const last = ours.signatures[VERSION_SIGNATURES_MAX - 1];
  return theirs.signatures.filter(
    (each) =>
      (last === undefined || compareBytes(each, last) < 0) &&
      ours.signatures.every((known) => compareBytes(each, known) !== 0),
  );
}

function newestFirst(a: ListingDecision, b: ListingDecision): number {
  return compareVersions(newestVersionOf(b), newestVersionOf(a)) || compareText(a.name, b.name);
}

function newestVersionOf(decision: ListingDecision): Version {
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
