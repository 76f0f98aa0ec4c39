/** Computes the differences between two versions, entry by entry and as totals. */
import { type HistoryVersion, filterTrustedVersions } from "../../../kernel/client/deployment/history.ts";
import { type TreeDifference, differencesBetween } from "../../../kernel/core/index/trees/difference.ts";
import { findFile, sizeOf, findDirectory, findLeaf } from "../../../kernel/core/index/accessors.ts";
import type { FailedRead } from "../../../kernel/client/update/read-base.ts";
import type { ReadErrorCode } from "../../../kernel/client/read/reader.ts";
import { type Result, errorResult, okResult } from "../../../kernel/core/base/result.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { findPredecessor } from "../../../kernel/client/survey/release-history.ts";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import { ownTreeOf, readManifest } from "../../../kernel/core/index/retain-manifest.ts";
import type { IndexBody } from "../../../kernel/core/index/builder.ts";
import type { Reporter } from "../report/reporter.ts";
import type { ReadSettings } from "../settings.ts";
import type { TrustPolicy } from "../trust/trusted-keys.ts";
import {
  type HistoryErrorCode,
  KEEP_VERSIONS_ADVICE,
  asDeployed,
  explainUntrustedVersion,
  fetchVersionHistory,
  findVersionByPrefix,
  historyError,
  incompleteHistoryError,
  noSuchVersionError,
  readVersionIndex,
} from "./version-history.ts";
import { formatReadError } from "./read-errors.ts";

/** A `retained` file has left the build but is still served, and an `expired` one is no longer retained. */
export type ChangeKind = TreeDifference["kind"] | "retained" | "expired";

export type EntryChange = {
  readonly kind: ChangeKind;
  readonly path: ByteString;
  /**
   * The size of the file in the older version, or null if the entry is not a file there. `after` is the same for the
   * newer version.
   */
  readonly before: number | null;
  readonly after: number | null;
};

export type ChangeTotals = {
  readonly added: number;
  readonly changed: number;
  readonly removed: number;
  /** Absent if no file has become retained. */
  readonly retained?: number;
  /** The total size of the files that were added or whose content changed. */
  readonly bytes: number;
};

/** Lists the changes to the build's own files, and then the retained files that are gone. It omits the manifests. */
export function changesBetween(older: IndexBody, newer: IndexBody): readonly EntryChange[] {
  const own = differencesBetween(ownTreeOf(older), ownTreeOf(newer))
    .filter(({ kind, path }) => kind !== "missing" || findDirectory(newer, path) < 0)
    .map((each) =>
      each.kind === "missing" && findLeaf(newer, each.path) >= 0
        ? ({ ...each, kind: "retained" } as const)
        : each,
    );
  // A version without a manifest retains nothing, however recent the files are.
  const goneKind = readManifest(newer) === null ? "missing" : "expired";
  const expired = [...(readManifest(older)?.files.keys() ?? [])].filter((path) => findLeaf(newer, path) < 0);
  return [...own, ...expired.map((path) => ({ kind: goneKind, path }) as const)].map(({ kind, path }) => ({
    kind,
    path,
    before: kind === "extra" || kind === "retained" ? null : fileSizeOf(older, path),
    after: fileSizeOf(newer, path),
  }));
}

export function changeTotalsOf(changes: readonly EntryChange[]): ChangeTotals {
  const count = (...kinds: readonly ChangeKind[]): number =>
    changes.filter(({ kind }) => kinds.includes(kind)).length;
  const retained = count("retained");
  return {
    added: count("extra"),
    changed: count("type", "mode", "content", "not_compared", "target"),
    removed: count("missing", "expired"),
    ...(retained > 0 && { retained }),
    bytes: changes.reduce(
      (sum, { kind, after }) => sum + (kind === "mode" || kind === "retained" ? 0 : (after ?? 0)),
      0,
    ),
  };
}

function fileSizeOf(index: IndexBody, path: ByteString): number | null {
  const at = findFile(index, path);
  return at < 0 ? null : sizeOf(index, at);
}

export type VersionComparison = {
  readonly older: HistoryVersion;
  readonly newer: HistoryVersion;
  readonly changes: readonly EntryChange[];
};

/** Compares the versions with the ID prefixes `from` and `to`. They default to the current version and the one before `to`. */
export async function diffVersions(
  command: ReadSettings & { readonly path: VPath; readonly from: string | null; readonly to: string | null },
  trust: TrustPolicy,
  reporter: Reporter,
): Promise<Result<VersionComparison, HistoryErrorCode | ReadErrorCode>> {
  const { from, to } = command;
  const found = await fetchVersionHistory(command, trust, reporter);
  if (!found.ok) return found;
  const history = found.value;
  const current = history.versions.find(({ isPresent }) => isPresent) ?? history.versions[0] ?? null;
  const newer = to === null ? okResult(current) : await findVersionByPrefix(history, to, command, reporter);
  if (!newer.ok) return newer;
  const before = newer.value === null ? null : findPredecessor(history, newer.value);
  const older =
    from === null
      ? okResult(before && asDeployed(before))
      : await findVersionByPrefix(history, from, command, reporter);
  if (!older.ok) return older;
  if (older.value === null || newer.value === null)
    return (
      incompleteHistoryError(command, history) ??
      noSuchVersionError(
        command,
        reporter,
        "there is no earlier version to compare with",
        KEEP_VERSIONS_ADVICE,
      )
    );
  const untrusted = [newer.value, older.value].find(
    (each) => filterTrustedVersions([each], trust).length === 0,
  );
  if (untrusted !== undefined)
    return historyError(command, "not_signed", explainUntrustedVersion(untrusted, trust));
  const changes = await readChanges(command, older.value, newer.value);
  return changes.ok ? okResult({ older: older.value, newer: newer.value, changes: changes.value }) : changes;
}

/** Downloads the indexes of two versions and compares them. The `detail` of an error is a complete message. */
export async function readChanges(
  source: Parameters<typeof readVersionIndex>[0],
  older: HistoryVersion,
  newer: HistoryVersion,
): Promise<Result<readonly EntryChange[], ReadErrorCode>> {
  const fail = ({ image }: HistoryVersion, read: FailedRead) =>
    errorResult(read.code, formatReadError(`${source.path} ${image}`, read, source.access.diagnostics));
  const before = await readVersionIndex(source, older);
  if (!before.ok) return fail(older, before);
  const after = older === newer ? before : await readVersionIndex({ ...source, last: before.text }, newer);
  return after.ok ? okResult(changesBetween(before.index, after.index)) : fail(newer, after);
}

/**
 * Labels for each kind of difference in text output and the library. JSON output uses the kinds themselves, as `ciruela audit` does.
 */
export const CHANGE_LABELS = {
  extra: "added",
  missing: "removed",
  type: "type",
  mode: "mode",
  content: "content",
  not_compared: "not_compared",
  target: "target",
  retained: "retained",
  expired: "expired",
} as const satisfies Readonly<Record<ChangeKind, string>>;
