/**
 * The `/history/PATH/` endpoint: the live and retained versions of a path, newest first. In its JSON, "present" means
 * live, "kept" means retained, and `taken_back` means rolled back.
 */
import { roleAt, stepAt } from "../../../reconciliation/logged-version.ts";
import { completedOriginOf } from "../../releases/history/kept-builds.ts";
import type { VersionRole } from "../../../reconciliation/version-role.ts";
import { hasAfterHookFailed } from "../../state/releases/hooks.ts";
import { newerRejectedVersionAt } from "../outdated-paths.ts";
import type { CanaryPlan } from "../../../core/model/canary-plan.ts";
import { settingsOf } from "../../../boundary/config.ts";
import { keyOf, levelOf, parseImageId, type VPath } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import { logAt } from "../../state/replication/records.ts";
import { isUnverified } from "../../releases/canary/commit-gate.ts";
import { pathsNamedBy } from "../../../boundary/status/status-page-parser.ts";
import { parseRfc3339, rfc3339 } from "../../../core/base/rfc3339.ts";
import { uploadPayload } from "../../../signatures/payload.ts";
import { toBase64 } from "../../../core/base/text.ts";
import type { Signing } from "../../../core/wire/signed-state.ts";
import {
  type AnnotationsJson,
  recordFieldOf,
  type OriginJson,
  originToJson,
} from "../../../boundary/status/record-pages.ts";
import type { Version } from "../../../reconciliation/version.ts";
import { lastAcceptedFieldOf, pathRulesFieldOf, type PathRulesJson } from "../../records/log-endpoint.ts";
import { versionAnnotationsOf } from "../../records/version-records.ts";
import { retainedAt, type RetainedVersion, unchangedSince } from "../../state/releases/history.ts";
import { expectedVersionAt, headVersionAt, isUnverifiedAt, pathStateAt } from "../../state/path-state.ts";
import type { StepBuilds } from "../../../core/model/origin.ts";
import { type HookRecord, liveHookRecordOf, retainedHookRecordOf } from "../../state/releases/hook-record.ts";

export type HistoryPage = {
  readonly path: VPath;
  /** Number of replaced versions that this server is configured to retain. */
  readonly keep_versions: number;
  /** True if this server has an `after` hook. Without one, a version that has not failed has not been tested either. */
  readonly after_hook: boolean;
  readonly versions: readonly HistoryRow[];
  /** The current version while some or all of its files are missing. It is then not among `versions`. */
  readonly missing?: HistoryRow;
  /** A lower limit on how long the live image has been live here, in milliseconds. Absent unless it has a manifest. */
  readonly live_ms?: number;
  /** A lower limit on the time since this server committed, re-signed or removed the path, in milliseconds. */
  readonly unchanged_ms: number;
  readonly records?: PathRulesJson;
  /** The newer version that this server's `check` hook rejected, if any. */
  readonly refused: { readonly image: string; readonly timestamp: string } | null;
} & ReturnType<typeof lastAcceptedFieldOf>;
export type HistoryRow = {
  readonly image: string;
  readonly state: "present" | "kept";
  /** Set while the files of the present version may be those of another. */
  readonly verifying?: true;
  /** True if the version was rolled back, by a user or by a failed canary release. */
  readonly taken_back: boolean;
  /** True if this server's `after` hook failed for the version. */
  readonly after_failed: boolean;
  /** Set while the `after` hook of the live version has not finished. */
  readonly after_pending?: boolean;
  /** If that hook has failed, is pending, was skipped or may have tested a later build, whether it has succeeded for the same build before. */
  readonly after_passed?: boolean;
  /** True if this server's `check` hook rejected the version. `taken_back` is then true as well. */
  readonly rejected: boolean;
  /** True if this server has not seen the version pass its canary release. */
  readonly unverified: boolean;
  /** The machine IDs in each step of the canary release that was rolled back, or null. */
  readonly canary_steps: CanaryPlan["steps"] | null;
  readonly signatures: readonly SignatureRow[];
  /** The original signatures of an image that was later re-signed, or null. */
  readonly first: readonly SignatureRow[] | null;
  /** The signatures of the last deployment, if `signatures` only restored or confirmed it. Otherwise null. */
  readonly author: readonly SignatureRow[] | null;
  /** The ID of the image's release, and whether the image is derived. Both are absent unless it has a manifest. */
  readonly release?: string;
  readonly derived?: boolean;
  /** The version's message and metadata. Absent if it has none. */
  readonly record?: AnnotationsJson;
  /** The role of `signatures`. Absent for an ordinary deployment. */
  readonly role?: VersionRole;
  /** The origin of the version's files. Absent if its client stated none. */
  readonly origin?: OriginJson;
  /** Set for a step of `retain`. */
  readonly step?: StepBuilds;
};
type SignatureRow = { readonly timestamp: string; readonly signature: string };

/** Returns the version history of a path, or null if the path is not in a served directory. */
export function historyPage(node: NodeState, text: string): HistoryPage | null {
  const paths = pathsNamedBy(text);
  const path = paths.find((each) => isKnown(node, each)) ?? paths.at(-1);
  const directory = node.config.directories.find(({ key }) => path !== undefined && key === keyOf(path));
  if (path === undefined || directory?.numLevels !== levelOf(path)) return null;
  const committed = expectedVersionAt(node, path);
  const refused = newerRejectedVersionAt(node, path);
  const isOnDisk = committed !== null && pathStateAt(node, path).kind !== "missing";
  const ageOf = (time = node.runtime.startedAt): number => Math.max(0, Math.floor(node.now.mono - time));
  const log = logAt(node.records, path);
  const recordOf = (version: Version): Pick<HistoryRow, "record" | "role" | "origin" | "step"> => {
    const role = roleAt(log, path, version);
    const [origin, step] = [completedOriginOf(node, path, version), stepAt(log, path, version)];
    return {
      ...recordFieldOf(versionAnnotationsOf(node, path, version)),
      ...(role !== "deploy" && { role }),
      ...(origin && { origin: originToJson(origin) }),
      ...(step && { step }),
    };
  };
  const currentRowOf = (version: Version): HistoryRow => ({
    ...rowOf(
      { version, isTakenBack: false },
      "present",
      hasAfterHookFailed(node, path, version),
      isUnverified(node, path, version),
    ),
    ...recordOf(version),
    ...passedFieldOf(liveHookRecordOf(node, path, version.image)),
    ...(node.hooks.persisted.get(path)?.owed.some(({ repair }) => repair === undefined) && {
      after_pending: true,
    }),
  });
  const { keepVersions, after } = settingsOf(node.config.settings, directory.key);
  return {
    path,
    keep_versions: keepVersions,
    after_hook: after !== null,
    versions: [
      ...(isOnDisk ? [{ ...currentRowOf(committed), ...verifyingFieldOf(node, path) }] : []),
      ...retainedAt(node.history, path).map((each) => ({
        ...rowOf(each, "kept", each.hasFailed === true),
        ...recordOf(each.version),
        ...passedFieldOf(retainedHookRecordOf(node, path, each)),
      })),
    ],
    ...(committed !== null && !isOnDisk && { missing: currentRowOf(committed) }),
    ...pathRulesFieldOf(node, directory, path),
    ...(committed?.release && { live_ms: ageOf(node.history.switchedAt.get(path)) }),
    unchanged_ms: ageOf(unchangedSince(node.history, path)),
    refused: refused === null ? null : { image: refused.image, timestamp: rfc3339(refused.timestamp) },
    ...lastAcceptedFieldOf(node, path, committed?.timestamp ?? 0),
  };
}

/** Marks an expected version whose tree may hold other files, so that no client vouches for it. */
export function verifyingFieldOf(node: NodeState, path: VPath): { readonly verifying?: true } {
  return isUnverifiedAt(node, path) ? { verifying: true } : {};
}

function passedFieldOf(record: HookRecord | null): Pick<HistoryRow, "after_passed"> {
  return record?.passed === undefined ? {} : { after_passed: record.passed };
}

function isKnown(node: NodeState, path: VPath): boolean {
  const hasImage = headVersionAt(node, path) !== null;
  return hasImage || retainedAt(node.history, path).length > 0 || newerRejectedVersionAt(node, path) !== null;
}

/** Reconstructs the payload that a version's signatures cover, from its row in the history. */
export function signedBytes(
  path: VPath,
  { image, signatures }: Pick<HistoryRow, "image" | "signatures">,
): Uint8Array | null {
  const id = parseImageId(image);
  const timestamp = parseRfc3339(signatures[0]?.timestamp ?? "");
  return id === null || timestamp === null ? null : uploadPayload(path, id, timestamp);
}

function rowOf(
  { version, isTakenBack, isRejected, canarySteps }: Omit<RetainedVersion, "directory" | "stage">,
  state: HistoryRow["state"],
  afterFailed: boolean,
  unverified = canarySteps !== undefined,
): HistoryRow {
  const { image, first, author, release } = version;
  return {
    image,
    state,
    taken_back: isTakenBack,
    after_failed: afterFailed,
    rejected: isRejected === true,
    unverified,
    canary_steps: isTakenBack ? (canarySteps ?? null) : null,
    signatures: signaturesOf(version),
    first: first === undefined ? null : signaturesOf(first),
    author: author === undefined ? null : signaturesOf(author),
    ...(release && { release: release.id, derived: release.isDerived }),
  };
}

export function signaturesOf({ timestamp, signatures }: Signing): readonly SignatureRow[] {
  const at = rfc3339(timestamp);
  return signatures.map((bytes) => ({ timestamp: at, signature: `ssh-ed25519 ${toBase64(bytes)}` }));
}
