/** Decides which version `promote` takes from its source, and whether the client may sign that version again. */
import type { VersionSummary } from "../survey/release-history.ts";
import { mayResign } from "../update/revoked-base.ts";

export type PromotionRefusal = "revoked_signer" | "unverified_base";

/** Returns the live version, or the author's own image if that is derived, because a derived one has files of other builds. */
export function findLiveBuild<Version extends VersionSummary & { readonly source?: Version }>(
  versions: readonly Version[],
): Version | null {
  const live = versions.find(({ isPresent }) => isPresent);
  return live?.source ?? live ?? null;
}

/**
 * Returns the reason for refusing to promote one of the source's versions, or null.
 *
 * @param named the image ID or prefix that the user gave, which overrides both refusals
 */
export function judgePromotion(
  versions: readonly VersionSummary[],
  chosen: VersionSummary,
  named: string | null,
): PromotionRefusal | null {
  if (!mayResign(chosen, named)) return "revoked_signer";
  const isUnproven = versions.some((each) => each.isPresent && (each.isUnverified || each.afterFailed));
  return named === null && isUnproven ? "unverified_base" : null;
}
