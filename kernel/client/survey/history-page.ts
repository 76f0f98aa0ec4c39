/** Parses the version history that a server reports for a path on its `/history/PATH/` status page. */
import { type ImageId, parseImageId, type VPath } from "../../core/model/ids.ts";
import { type Decoded, object, orNull } from "../../boundary/status/json-values.ts";
import {
  imageId,
  isJsonObject,
  type JsonPage,
  stringFieldOf,
  time,
} from "../../boundary/status/status-page-parser.ts";
import { parseRfc3339 } from "../../core/base/rfc3339.ts";
import { type VersionRole, VERSION_ROLES, ROLES, inferRole } from "../../reconciliation/version-role.ts";
import { VERSION_SIGNATURES_MAX } from "../../reconciliation/version.ts";
import { uploadPayload } from "../../signatures/payload.ts";
import { fromBase64 } from "../../core/base/text.ts";
import type { Annotations } from "../../core/model/record.ts";
import { parseAnnotations, parseOriginFields } from "../../boundary/status/record-pages.ts";
import { type Release, releaseIdOf } from "../../core/model/release.ts";
import { type StepBuilds, type BuildRef, buildRefOf, type Origin, rootOf } from "../../core/model/origin.ts";

export type ListedVersion = ListedSigning & {
  readonly image: ImageId;
  readonly isPresent: boolean;
  /** True if the version was rolled back, either by a failed canary release or by a user. */
  readonly isTakenBack: boolean;
  /** True if the `after` hook failed for this version. */
  readonly afterFailed: boolean;
  /** Set if the server has no `after` hook. Older servers do not report that. */
  readonly isUntested?: true;
  /** Set if the `after` hook has not finished. Older servers report that only on their status page. */
  readonly isAfterPending?: true;
  /** If that hook has not succeeded, whether it has for the same build before. Absent on older servers. */
  readonly afterPassed?: boolean;
  /** Set if the `check` hook rejected the version. */
  readonly isRejected?: true;
  /** True if the server has not seen the version pass its canary rollout. Absent on older servers. */
  readonly isUnverified?: boolean;
  /** The machine IDs in each step of the canary rollout that was reverted. Absent if it had none, or on older servers. */
  readonly canarySteps?: readonly (readonly string[])[];
  /** Absent if the image has no manifest, or on older servers. */
  readonly release?: Release;
  /** The message and the metadata according to the server. They have not been verified. */
  readonly annotations?: Annotations;
  /** The role of the latest signature. Absent for an ordinary deployment, and on older servers. */
  readonly role?: VersionRole;
  /** The origin, and the builds of a step of `retain`. Both are absent if the client or the server is older. */
  readonly origin?: Origin;
  readonly step?: StepBuilds;
  /** For the live image of a release, a lower limit on how long it has been live on this server. */
  readonly liveMs?: number;
  /** The time of the last deployment of the image, if the latest signature only restored or confirmed it. */
  readonly deployedAt?: number;
  /** The original signature, if the version has been signed again since. */
  readonly first: ListedSigning | null;
};
export type ListedSigning = {
  /** The signed timestamp in Unix milliseconds. */
  readonly timestamp: number;
  readonly signatures: readonly Uint8Array[];
  /** The bytes that the signatures cover. */
  readonly payload: Uint8Array;
  /** The keys that made the signatures according to the server. They have not been verified. */
  readonly signers: readonly ListedSigner[];
  /** True if the server reports that it no longer accepts any of the signatures. An older server may not report it. */
  readonly isRevoked: boolean;
  /** The revoked deployment that these signatures only restored. `isRevoked` is then true as well. */
  readonly revokedAuthor?: ListedSigning;
};
export type ListedSigner = {
  /** The key, in key file format. */
  readonly key: string;
  readonly comment: string | null;
  readonly isRevoked: boolean;
};

const VERSIONS_MAX = 1_000; // a server retains at most 100 releases, of two images each

export function parseListedVersions(page: JsonPage, path: VPath): readonly ListedVersion[] {
  const { versions, live_ms: liveMs } = page;
  const rows = Array.isArray(versions) ? versions.slice(0, VERSIONS_MAX).filter(isJsonObject) : [];
  return rows.flatMap((row) => {
    const image = parseImageId(stringFieldOf(row, "image") ?? "");
    if (image === null) return [];
    const isPresent = stringFieldOf(row, "state") === "present";
    const signingOf = (signatures: unknown, prefix: string): ListedSigning => {
      const signed = (Array.isArray(signatures) ? signatures : []).filter(isJsonObject);
      const times = signed.map((each) => parseRfc3339(stringFieldOf(each, "timestamp") ?? "") ?? 0);
      const timestamp = Math.max(0, ...times);
      // Older servers name one key per version, and report only whether they still accept the current version.
      const isRevoked =
        (signed.length > 0 && signed.every(isUnauthorised)) ||
        (isPresent && prefix === "" && isUnauthorised(page));
      const signers = signed
        .slice(0, VERSION_SIGNATURES_MAX)
        .flatMap((each) => signerOf(each, "", isUnauthorised(each)));
      return {
        timestamp,
        signatures: signed.flatMap(
          (each) => fromBase64(stringFieldOf(each, "signature")?.split(" ")[1] ?? "") ?? [],
        ),
        payload: uploadPayload(path, image, timestamp),
        signers: signers.length > 0 ? signers : signerOf(row, prefix, isRevoked),
        isRevoked,
      };
    };
    const { signatures, first, taken_back, after_failed, rejected, unverified, canary_steps } = row;
    const release = parseImageId(stringFieldOf(row, "release") ?? "");
    const annotations = parseAnnotations(row["record"]);
    const role = VERSION_ROLES.find((each) => each === row["role"]);
    const canarySteps = parseCanarySteps(canary_steps);
    const [latest, author] = [signingOf(signatures, ""), signingOf(row["author"], "author_")];
    return [
      {
        image,
        isPresent,
        isTakenBack: taken_back === true,
        afterFailed: after_failed === true,
        ...(page["after_hook"] === false && { isUntested: true }),
        ...(row["after_pending"] === true && { isAfterPending: true }),
        ...(typeof row["after_passed"] === "boolean" && { afterPassed: row["after_passed"] }),
        ...(rejected === true ? { isRejected: true } : {}),
        ...(canarySteps.length > 0 ? { canarySteps } : {}),
        first: Array.isArray(first) ? signingOf(first, "first_") : null,
        ...(typeof unverified === "boolean" && { isUnverified: unverified }),
        ...(release && { release: { id: release, isDerived: row["derived"] === true } }),
        ...(isPresent && typeof liveMs === "number" && liveMs >= 0 && { liveMs }),
        ...(annotations && { annotations }),
        ...(role && { role }),
        ...parseOriginFields(row),
        ...(author.timestamp > 0 && { deployedAt: author.timestamp }),
        ...latest,
        ...(author.isRevoked && !latest.isRevoked && { isRevoked: true, revokedAuthor: author }),
      },
    ];
  });
}

/** Returns the server's current version if some or all of its files are missing there. Older servers do not report it. */
export function parseMissingVersion({ missing, live_ms }: JsonPage, path: VPath): ListedVersion | null {
  return parseListedVersions({ versions: [missing], live_ms }, path)[0] ?? null;
}

/** Returns true if the server first received the version with a signature that only restored it (see `withProvenance`). */
export function isAuthorUnknown(version: ListedVersion): boolean {
  const { image, first } = version;
  return ROLES[inferRole(version)].author && (first === null || ROLES[inferRole({ ...first, image })].author);
}

/** Returns the role of a version's latest signature. If no server states it, a derived image is taken for a rollback. */
export function roleOf(
  version: Pick<ListedVersion, "image" | "timestamp" | "role" | "release">,
): VersionRole {
  return version.role ?? (version.release?.isDerived === true ? "restore" : inferRole(version));
}

/** Returns the build at the root of a version, which is the version itself unless it is a change to files. */
export function listedRootOf(
  version: Pick<ListedVersion, "image" | "release" | "annotations" | "origin"> | undefined,
): BuildRef | undefined {
  return version && rootOf(buildRefOf(releaseIdOf(version), version.annotations), version.origin);
}

function parseCanarySteps(value: unknown): readonly (readonly string[])[] {
  const isStep = (step: unknown): step is string[] =>
    Array.isArray(step) && step.length > 0 && step.every((machine) => typeof machine === "string");
  return Array.isArray(value) && value.every(isStep) ? value : [];
}

function isUnauthorised({ is_authorised }: JsonPage): boolean {
  return is_authorised === false;
}

function signerOf(fields: JsonPage, prefix: string, isRevoked: boolean): readonly ListedSigner[] {
  const key = stringFieldOf(fields, `${prefix}key`);
  return key === null ? [] : [{ key, comment: stringFieldOf(fields, `${prefix}key_comment`), isRevoked }];
}

/** A version that the server's `check` hook has refused, with its signed timestamp. */
const refusedVersion = object({ image: imageId, timestamp: time });
export type RefusedVersion = Decoded<typeof refusedVersion>;

export function parseRefusedVersion({ refused }: JsonPage): RefusedVersion | null {
  return orNull(refusedVersion)(refused);
}

/** Returns the newest version that the server has logged, if it has not committed that one. Older servers do not report it. */
export function parseLastAccepted({ last_accepted }: JsonPage): RefusedVersion | null {
  return orNull(refusedVersion)(last_accepted);
}

/** Returns the time on the client's monotonic clock since which the path has not changed, or null for an older server. */
export function parseUnchangedSince({ unchanged_ms: age }: JsonPage, receivedAt: number): number | null {
  return typeof age === "number" ? receivedAt - age : null;
}
