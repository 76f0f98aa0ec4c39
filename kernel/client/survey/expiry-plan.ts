/** Decides from a survey which expiry a signature inherits, and what the user must know about the expiry of a new version. */
import type { ImageId } from "../../core/model/ids.ts";
import type { ExpiringVersion } from "../../reconciliation/record-log.ts";
import { type VersionRole, ROLES } from "../../reconciliation/version-role.ts";
import { mergeReleaseHistories } from "./release-history.ts";
import type { SurveyedServer } from "./state.ts";

/** An inherited expiry must leave this much time for the upload, because the servers reject a version that has expired. */
const REMAINING_MS_MIN = 5_000;

/** Returns the latest signature of an image with its expiry. Most of its holders must agree, because their reports are unsigned. */
function findExpiry(servers: readonly SurveyedServer[], image: ImageId | null): ExpiringVersion | null {
  const listed = servers
    .flatMap(({ versions, features }) => (features.includes("records") ? (versions ?? []) : []))
    .filter((each) => each.image === image);
  const timestamp = Math.max(...listed.map((each) => each.timestamp));
  const times = listed.flatMap((each) =>
    each.timestamp === timestamp ? (each.annotations?.expires ?? Infinity) : [],
  );
  const expires = times.toSorted((a, b) => a - b)[times.length >> 1] ?? Infinity;
  return image === null || expires === Infinity ? null : { image, timestamp, expires };
}

/**
 * Returns the expiry that a signature with this role takes over from an image, if any. A period that has run out starts again.
 * If the servers would refuse an expiry, there is none, so that a change of their settings never blocks a rollback.
 *
 * @param now the current time in Unix milliseconds
 */
export function inheritedExpiryOf(
  role: VersionRole,
  servers: readonly SurveyedServer[],
  image: ImageId | null,
  now: number,
): number | undefined {
  const found = ROLES[role].expiry ? findExpiry(servers, image) : null;
  if (
    found === null ||
    servers.some(({ rules }) => rules && !(rules.mayExpire ?? rules.requiredSignatures === 1))
  )
    return undefined;
  const start = Math.floor(now + Math.max(0, ...servers.map(({ aheadMs }) => aheadMs ?? 0)));
  return found.expires >= start + REMAINING_MS_MIN
    ? found.expires
    : start + Math.max(found.expires - found.timestamp, REMAINING_MS_MIN);
}

export type ExpiryWarning =
  | { readonly kind: "permanent_replaced"; readonly image: ImageId }
  | { readonly kind: "expiry_cancelled"; readonly expires: number }
  | { readonly kind: "cleanup_before_expiry"; readonly keepRecentMs: number };

/**
 * Returns the warnings for replacing the live version with one that expires after `periodMs`, or never if that is null.
 *
 * @param restored the kept image that replaces it, if any
 */
export function findExpiryWarnings(
  servers: readonly SurveyedServer[],
  periodMs: number | null,
  restored: ImageId | null = null,
): readonly ExpiryWarning[] {
  const live = mergeReleaseHistories(servers).versions.find(({ isPresent }) => isPresent);
  const expires = live?.annotations?.expires;
  const cancelled = expires ?? findExpiry(servers, restored)?.expires;
  if (periodMs === null)
    return cancelled === undefined ? [] : [{ kind: "expiry_cancelled", expires: cancelled }];
  const warnings: ExpiryWarning[] = [];
  if (live !== undefined && expires === undefined)
    warnings.push({ kind: "permanent_replaced", image: live.image });
  const keepRecentMs = Math.min(...servers.map(({ rules }) => rules?.keepRecentMs ?? Infinity));
  if (keepRecentMs < periodMs) warnings.push({ kind: "cleanup_before_expiry", keepRecentMs });
  return warnings;
}
