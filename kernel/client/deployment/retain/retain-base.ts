/** Judges, from a survey, whether and since when the files of the current version can be retained. */
import { findLeaf } from "../../../core/index/accessors.ts";
import type { IndexBody } from "../../../core/index/builder.ts";
import type { PackedIndex } from "../../../core/index/packed.ts";
import { ownTreeOf, readManifest } from "../../../core/index/retain-manifest.ts";
import type { ImageId } from "../../../core/model/ids.ts";
import { releaseIdOf } from "../../../core/model/release.ts";
import { rollbackTimestampOf } from "../../../reconciliation/version-role.ts";
import type { VersionRank } from "../../../reconciliation/version.ts";
import {
  mergeReleaseHistories,
  servedImageOf,
  type ReleaseView,
  type VersionSummary,
} from "../../survey/release-history.ts";
import type { SurveyedServer, ListedVersion } from "../../survey/survey.ts";
import type { ByteString } from "../../../core/base/text.ts";
import type { IndexProvenance } from "../../read/reader.ts";
import type { UploadJob } from "../../upload/uploader.ts";
import { isInRollout } from "../../survey/release-plan.ts";
import { canStandIn, planRetention, type RetainInput, type RetainPlan, filesOf } from "./retain-plan.ts";
import { commonBlockBytes } from "../../../core/index/block-size.ts";

export type UnusableCause = "revoked" | "unverified" | "format" | "block_size" | "rejected" | "deleted";

export type ImageSettings = Pick<RetainInput, "policy" | "isDerived" | "isExcluded">;

export type PlanNotice =
  | { readonly kind: "names_reused"; readonly names: readonly ByteString[] }
  | { readonly kind: "no_assets" }
  /** Nothing is retained from the current version. */
  | { readonly kind: "base_unusable"; readonly cause: UnusableCause; readonly image: ImageId };

/**
 * Plans a deployment on top of `base`, or from the build alone if that is null or unusable.
 *
 * @param servers the servers that responded
 */
export function planRetainedImages(
  settings: ImageSettings,
  build: IndexBody,
  base: { readonly index: PackedIndex; readonly provenance: Pick<IndexProvenance, "timestamp"> } | null,
  servers: readonly SurveyedServer[],
  now: number,
): {
  readonly plan: RetainPlan;
  readonly notices: readonly PlanNotice[];
  readonly cause: UnusableCause | null;
} {
  const cause = base === null ? null : findUnusableCause(base.index, build, servers);
  const usable = cause === null ? base : null;
  const liveSince =
    usable === null
      ? now
      : liveSinceOf(
          { image: usable.index.image, timestamp: usable.provenance.timestamp ?? now },
          servers,
          now,
        );
  const times =
    usable !== null && requiresApproval(servers)
      ? reproducibleTimesOf(usable.index.image, usable.provenance.timestamp ?? now, servers)
      : { liveSince, now };
  const plan = planRetention({ ...settings, base: usable?.index ?? null, build, ...times });
  const notices: PlanNotice[] = [];
  if (base !== null && cause !== null)
    notices.push({ kind: "base_unusable", cause, image: base.index.image });
  // The voters do not count a version that only a minority has accepted, so the base can be older than that one.
  const { refused } = mergeReleaseHistories(servers);
  if (
    usable !== null &&
    refused !== null &&
    refused.timestamp > (usable.provenance.timestamp ?? 0) &&
    servers.some((each) => servedImageOf(each) === refused.image)
  )
    notices.push({ kind: "base_unusable", cause: "rejected", image: refused.image });
  if (plan.assetCount === 0 && !settings.isDerived) notices.push({ kind: "no_assets" });
  if (plan.reusedNames.length > 0) notices.push({ kind: "names_reused", names: plan.reusedNames });
  return { plan, notices, cause };
}

export function requiresApproval(servers: readonly SurveyedServer[]): boolean {
  return servers.some(({ rules }) => (rules?.requiredSignatures ?? 1) > 1);
}

/**
 * An approval names an image ID, so the run that follows it must plan the same images. The plan then depends on the base's
 * timestamp instead of the clock. Nothing expires on top of an interim image, because its plan has already decided that.
 */
function reproducibleTimesOf(
  base: ImageId,
  signedAt: number,
  servers: readonly SurveyedServer[],
): Pick<RetainInput, "liveSince" | "now"> {
  const isInterim = servers.some(({ versions }) =>
    versions?.some(({ image, release }) => image === base && release?.isDerived === true),
  );
  return { liveSince: signedAt, now: isInterim ? 0 : signedAt };
}

/**
 * Returns why nothing may be retained from a version, or null. The interim image would put its files on every server
 * under the user's signature, which neither a revoked key nor a failed rollout must achieve.
 */
function findUnusableCause(
  base: PackedIndex,
  build: IndexBody,
  servers: readonly SurveyedServer[],
): UnusableCause | null {
  const listed = mergeReleaseHistories(servers).versions.find(({ image }) => image === base.image);
  if (listed?.isRevoked === true) return "revoked";
  if (listed?.isUnverified === true) return "unverified";
  if (base.hashName !== build.hashName) return "format";
  return commonBlockBytes(base, build) === null ? "block_size" : null;
}

/**
 * Returns when the last responding server switched to a version, in Unix milliseconds. Its signature can be much older,
 * as after a long canary rollout, so that time is used only for servers that are too old to report their own.
 */
function liveSinceOf(version: VersionRank, servers: readonly SurveyedServer[], now: number): number {
  const times = servers.flatMap((server) => {
    const served = servedImageOf(server);
    if (served !== version.image) return served === null ? [] : now;
    const liveMs = server.versions?.find(({ isPresent }) => isPresent)?.liveMs;
    return liveMs === undefined ? version.timestamp : now - liveMs;
  });
  return times.length === 0 ? now : times.reduce((a, b) => Math.max(a, b));
}

/**
 * Returns true if a server's `check` hook has kept it on an earlier build. It would reject every interim image of the
 * current one too, so waiting for it would block the deployment that fixes the build.
 */
export function hasRejectedRelease(
  server: SurveyedServer,
  servers: readonly SurveyedServer[],
  current: ImageId,
): boolean {
  return server.refused !== null && releaseOf(servers, servedImageOf(server)) !== releaseOf(servers, current);
}

function releaseOf(servers: readonly SurveyedServer[], image: ImageId | null): ImageId | null {
  const listed = servers.flatMap(({ versions }) => versions ?? []);
  const version = listed.find((each) => each.image === image && each.release !== undefined);
  return version === undefined ? image : releaseIdOf(version);
}

/** Returns true if a server serves neither build, so that it may need an interim image to get the assets of `kept`. */
function hasLaggingServer(servers: readonly SurveyedServer[], live: ImageId, kept: ImageId): boolean {
  const images = [...new Set(servers.map((each) => (each.refused === null ? servedImageOf(each) : null)))];
  const known = [null, releaseOf(servers, live), releaseOf(servers, kept)];
  return images.some((image) => !known.includes(releaseOf(servers, image)));
}

/**
 * Decides from the history alone how to restore a version. `compare` means that `planRetainedRollback` must decide, and
 * `busy` that it cannot, because the current version is about to change.
 *
 * @param job the upload that would sign the target again
 */
export function classifyRestore<Version extends VersionSummary & Pick<ListedVersion, "release">>(
  releases: ReleaseView<Version>,
  target: Version,
  job: Pick<UploadJob, "signedAt">,
): { readonly kind: "resign" | "busy" } | { readonly kind: "compare"; readonly current: Version } {
  const current = releases.versions.find(({ isPresent }) => isPresent);
  if (current === undefined || current === target) return { kind: "resign" };
  // A job with its own timestamp cancels or completes a running deployment, and must not wait for anything. Its target is
  // normally the interim image. If no up-to-date server has kept that, it is a lagging server's image without the new assets.
  const { signedAt } = job;
  if (signedAt !== undefined) {
    // The planner skips an interim image whose `after` hook has failed, and no earlier image has the new assets.
    const skipsInterim = releases.versions.some(
      (each) =>
        each.role === "assets" &&
        each.afterFailed &&
        each.timestamp > target.timestamp &&
        rollbackTimestampOf(each) < signedAt,
    );
    if (skipsInterim) return { kind: "busy" };
    const isKept = releases.responding.some(
      (each) =>
        servedImageOf(each) === current.image && each.versions?.some(({ image }) => image === target.image),
    );
    const isInterim = current.role === "assets" || target.role === "assets";
    return { kind: isKept || isInterim || current.release === undefined ? "resign" : "busy" };
  }
  if (current.release === undefined && target.release === undefined) return { kind: "resign" };
  return releases.arriving !== null || isInRollout(releases)
    ? { kind: "busy" }
    : { kind: "compare", current };
}

/** The settings with which to deploy a kept build, and the image that they would produce now. */
export type RetainedRollback = ImageSettings & { readonly dropsRetained: boolean; readonly next: IndexBody };

/**
 * Decides how to roll back from `live` to `kept`. Returns null if signing `kept` again neither loses a retained file nor
 * brings back a dropped one, and `approval` if it does, but no other image has been approved. `unusable` also signs `kept`
 * again, but loses files of `live`, from which nothing may be retained.
 *
 * `isTrusted` is false if the user must not sign the files of `live`.
 */
export function planRetainedRollback(
  live: { readonly index: PackedIndex; readonly provenance: Pick<IndexProvenance, "timestamp"> },
  kept: PackedIndex,
  servers: readonly SurveyedServer[],
  now: number,
  { isTrusted, ...exclusions }: Pick<RetainInput, "isExcluded"> & { readonly isTrusted: boolean },
): RetainedRollback | "approval" | "unusable" | null {
  const dropsRetained = !isTrusted || findUnusableCause(live.index, kept, servers) !== null;
  const manifest = (dropsRetained ? null : readManifest(live.index)) ?? readManifest(kept);
  const asKept = dropsRetained && losesRetainedFiles(live.index, kept) ? "unusable" : null;
  if (manifest === null) return asKept;
  const policy = { patterns: manifest.patterns, periodMs: manifest.periodMs };
  const settings = { ...exclusions, policy, isDerived: true };
  const { plan } = planRetainedImages(settings, ownTreeOf(kept), dropsRetained ? null : live, servers, now);
  const needsInterim =
    !dropsRetained && !requiresApproval(servers) && hasLaggingServer(servers, live.index.image, kept.image);
  if (plan.isSameBuild || (!needsInterim && canStandIn(kept, plan, live.index))) return asKept;
  if (!requiresApproval(servers)) return { ...settings, dropsRetained, next: plan.next };
  return !plan.addsAssets && filesOf(kept).join("\0") === filesOf(plan.next).join("\0") ? asKept : "approval";
}

function losesRetainedFiles(live: PackedIndex, kept: PackedIndex): boolean {
  return readManifest(live) !== null && filesOf(live).some((path) => findLeaf(kept, path) < 0);
}
