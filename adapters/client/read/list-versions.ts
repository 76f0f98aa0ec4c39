/** Lists the versions of a path, with what changed in each and how many servers have it. */
import {
  type HistoryVersion,
  type SignatureInfo,
  type VersionHistory,
  filterTrustedVersions,
} from "../../../kernel/client/deployment/history.ts";
import { findPredecessor } from "../../../kernel/client/survey/release-history.ts";
import type { ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import type { ReadResult } from "../../../kernel/client/read/reader.ts";
import type { PackedIndex } from "../../../kernel/core/index/packed.ts";
import { type Result, okResult } from "../../../kernel/core/base/result.ts";
import { ownTreeOf } from "../../../kernel/core/index/retain-manifest.ts";
import { releaseIdOf } from "../../../kernel/core/model/release.ts";
import { finalTimestampOf } from "../../../kernel/reconciliation/version-role.ts";
import { withDenials } from "../connection/access-denials.ts";
import type { ReadSettings } from "../settings.ts";
import { type Reporter, printWarning } from "../report/reporter.ts";
import type { TrustPolicy } from "../trust/trusted-keys.ts";
import {
  type HistoryErrorCode,
  asDeployed,
  explainUntrustedVersion,
  fetchVersionHistory,
  readVersionIndex,
} from "./version-history.ts";
import { type ChangeTotals, changeTotalsOf, changesBetween } from "./version-diff.ts";

export type VersionEntry = HistoryVersion & {
  /** The first deployment of a version that was later redeployed, or null. */
  readonly original: SignatureInfo | null;
  readonly servers: readonly [holders: number, total: number];
  /** The changes since the previous version, or null if one of the two indexes is unavailable. */
  readonly changes: ChangeTotals | null;
  /** The ID of that previous version's build. */
  readonly comparedWith: ImageId | null;
};

export type VersionList = Pick<VersionHistory, "responding" | "silent" | "arriving"> & {
  readonly entries: readonly VersionEntry[];
};

/** The number of versions whose indexes are downloaded at once. */
const READ_AHEAD_VERSIONS = 6;

/** @param onEntry receives each entry as soon as it is complete, because each needs the download of an index */
export async function listVersions(
  command: ReadSettings & { readonly path: VPath },
  trust: TrustPolicy,
  reporter: Reporter,
  onEntry: (entry: VersionEntry) => void = () => {},
): Promise<Result<VersionList, HistoryErrorCode>> {
  const { path } = command;
  const found = await fetchVersionHistory(command, trust, reporter);
  if (!found.ok) return found;
  const versions = filterTrustedVersions(found.value.versions, trust);
  const indexes = new Map<ImageId, Promise<Extract<ReadResult, { ok: true }> | null>>();
  /**
   * Downloads a version's index once, as a delta against the first one. Resolves to null if no server sends it, for example
   * because it was just deleted.
   */
  const loadIndex = async (version: HistoryVersion): Promise<PackedIndex | null> => {
    const [first] = indexes.values();
    const download = async () => {
      const read = await readVersionIndex({ ...command, last: (await first)?.text }, version);
      return read.ok ? read : null;
    };
    const loading = indexes.get(version.image) ?? download();
    indexes.set(version.image, loading);
    return (await loading)?.index ?? null;
  };
  const loadPair = (release: HistoryVersion): Promise<readonly (PackedIndex | null)[]> => {
    const before = findPredecessor({ versions }, release);
    return Promise.all(before === null ? [] : [release, before].map((each) => loadIndex(asDeployed(each))));
  };
  const entries: VersionEntry[] = [];
  for (const [at, release] of versions.entries()) {
    const version = asDeployed(release);
    const pairs = versions.slice(at, at + READ_AHEAD_VERSIONS).map(loadPair);
    for (const pair of pairs) pair.catch(() => {}); // A failure is thrown when its version's turn comes.
    const [newer = null, older = null] = (await pairs[0]) ?? [];
    const changes =
      newer === null || older === null ? null : changeTotalsOf(changesBetween(ownTreeOf(older), newer));
    const before = findPredecessor({ versions }, release);
    const entry = {
      ...version,
      original: originalDeploymentOf(version),
      servers: countServers(version, found.value),
      changes,
      comparedWith: before && releaseIdOf(before),
    };
    entries.push(entry);
    onEntry(entry);
  }
  for (const untrusted of found.value.versions.filter((each) => !versions.includes(each))) {
    const message = `--trusted-keys excludes ${untrusted.isPresent ? "the current" : "a kept"} version: ${explainUntrustedVersion(untrusted, trust)}`;
    printWarning(reporter, { reason: "not_signed", message, path, image: untrusted.image });
  }
  const { responding, silent, arriving } = found.value;
  return okResult({ entries, responding, silent, arriving });
}

/** The final signature of a canary rollout does not count as a redeployment. */
function originalDeploymentOf({ first, key, timestamp }: HistoryVersion): SignatureInfo | null {
  return first === null || (first.key === key && timestamp <= finalTimestampOf(first)) ? null : first;
}

/**
 * Returns how many servers have the version, and out of how many. The total includes unreachable members. For a
 * retained version, it excludes servers that are too old to keep a history.
 */
function countServers(
  { isPresent, shownBy, holders }: HistoryVersion,
  { servers, historyServerCount, silent }: VersionHistory,
): VersionEntry["servers"] {
  const unreachable = withDenials(silent).filter(({ isUnlisted }) => isUnlisted !== true).length;
  return isPresent ? [shownBy, servers + unreachable] : [holders.length, historyServerCount + unreachable];
}
