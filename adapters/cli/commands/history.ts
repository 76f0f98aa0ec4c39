/** `ciruela history`: lists the current and retained versions of a path. */
import { findPredecessor, RELEASE_END_OFFSET_MS } from "../../../kernel/client/survey/release-history.ts";
import type { ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import type { PackedIndex } from "../../../kernel/core/index/packed.ts";
import { printPublicKey } from "../../crypto/ssh-keys/public-keys.ts";
import { defineCommand } from "../command.ts";
import { SYSEXIT } from "../session/exit-status.ts";
import { withTrustedKeys } from "../session/load-credentials.ts";
import { jsonObject } from "../../client/report/json-schema.ts";
import { formatServerNames } from "../../client/report/notices/server-descriptions.ts";
import { type HistoryEntry, renderHistory } from "../output/terminal/history-table.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import { parseReadArguments } from "../args/path-arguments.ts";
import { DIR_OPTION, PLAIN_OPTION, readOptions, type ReadOptions } from "../args/options.ts";
import { changeTotalsOf, formatChangeTotals, changesBetween } from "../../client/read/version-diff.ts";
import { groupByFailureCause } from "../../client/connection/access-denials.ts";
import type { TrustPolicy } from "../../client/trust/trusted-keys.ts";
import {
  filterTrustedVersions,
  failVersionLookup,
  explainUntrustedVersion,
  readVersionIndex,
  type HistoryVersion,
  type SignatureInfo,
  formatSignedBy,
  formatSignature,
  VERSION_STATUSES,
  type VersionHistory,
  fetchVersionHistory,
} from "../../client/read/version-history.ts";

export default defineCommand({
  options: { ...readOptions("60s"), dir: DIR_OPTION, plain: PLAIN_OPTION },
  common: ["--dir", "--json"],
  examples: ["ciruela history -d /site/current web1", "ciruela history -d /site/current --json web1"],
  remarks: [
    "Versions are listed newest first. Each line of the output describes one version: when it was signed and by which key, what changed since the previous version, and how many servers have it.",
    "The `keep-versions` setting in server.yaml controls how many earlier versions a server keeps.",
  ],
  statuses: VERSION_STATUSES,
  parse: parseReadArguments,
  run: withTrustedKeys(history),
});

async function history(
  command: ReadOptions & { readonly path: VPath },
  reporter: Reporter,
  trust: TrustPolicy,
): Promise<number> {
  const { path } = command;
  const found = await fetchVersionHistory(path, command, trust, reporter);
  if (!found.ok) return failVersionLookup(reporter, path, found);
  const versions = filterTrustedVersions(found.value.versions, trust);
  const indexes = new Map<ImageId, Promise<PackedIndex | null>>();
  /**
   * Downloads a version's index once and caches it. Resolves to null if no server sends it, for example because it was
   * just deleted.
   */
  const loadIndex = (version: HistoryVersion): Promise<PackedIndex | null> => {
    const index =
      indexes.get(version.image) ??
      readVersionIndex(command, version).then((read) => (read.ok ? read.index : null));
    indexes.set(version.image, index);
    return index;
  };
  const entries: HistoryEntry[] = [];
  for (const version of versions) {
    const before = findPredecessor({ versions }, version);
    const [newer, older] =
      before === null ? [null, null] : [await loadIndex(version), await loadIndex(before)];
    const totals = newer === null || older === null ? null : changeTotalsOf(changesBetween(older, newer));
    const entry = {
      ...version,
      original: originalDeploymentOf(version),
      servers: countServers(version, found.value),
      changes: totals,
    };
    if (reporter.terminal === undefined) printVersion(path, version, entry, reporter);
    else entries.push(entry);
  }
  for (const untrusted of found.value.versions.filter((each) => !versions.includes(each))) {
    const message = `--trusted-keys excludes ${untrusted.isPresent ? "the current" : "a kept"} version: ${explainUntrustedVersion(untrusted, trust)}`;
    reporter.note(
      `warning: ${message}`,
      jsonObject("warning", { reason: "not_signed", message, path, image: untrusted.image }),
    );
  }
  const { silent, arriving } = found.value;
  if (reporter.terminal === undefined)
    for (const [cause, affected] of groupByFailureCause(silent))
      reporter.note(`note: ${formatServerNames(affected)} ${cause}, and may have other versions`);
  else {
    const facts = { path, entries, arriving: arriving?.image ?? null, silent, nowMs: Date.now() };
    reporter.terminal.conclude(renderHistory(facts, reporter.terminal.columns()));
  }
  return SYSEXIT.ok;
}

/**
 * Returns the first deployment of a version that was later redeployed, or null. The final signature of a canary rollout
 * does not count as a redeployment.
 */
function originalDeploymentOf({ first, key, timestamp }: HistoryVersion): SignatureInfo | null {
  return first === null || (first.key === key && timestamp - first.timestamp <= RELEASE_END_OFFSET_MS)
    ? null
    : first;
}

/**
 * Returns how many servers have the version, and out of how many. The total includes unreachable members. For a
 * retained version, it excludes servers that are too old to keep a history.
 */
function countServers(
  { isPresent, shownBy, holders }: HistoryVersion,
  { servers, historyServerCount, silent }: VersionHistory,
): HistoryEntry["servers"] {
  const unreachable = silent.filter(({ isUnlisted }) => isUnlisted !== true).length;
  return isPresent ? [shownBy, servers + unreachable] : [holders.length, historyServerCount + unreachable];
}

function printVersion(
  path: VPath,
  version: HistoryVersion,
  {
    servers: [holderCount, total],
    changes: totals,
    original,
  }: HistoryEntry & { readonly original: SignatureInfo | null },
  reporter: Reporter,
): void {
  const { image, isPresent, isTakenBack, afterFailed, timestamp, key, comment } = version;
  const first = version.first ?? version;
  const changesText = totals === null ? "" : `  ${formatChangeTotals(totals)}`;
  const serversText = `on ${holderCount} of ${total} servers`;
  const stateSuffix = isTakenBack ? "  taken back" : afterFailed ? "  `after` failed" : "";
  // Scripts match the first fields, and the last ones from the number of servers onwards, so the cause goes between.
  const cause = version.wasRejected ? "  (rejected by a `check` hook)" : "";
  const published = original === null ? "" : `  published ${formatSignature(first)}`;
  reporter.data(
    `${image}  ${isPresent ? "present" : "kept"}  ${formatSignedBy(version)}${changesText}${cause}  ${serversText}${stateSuffix}${published}`,
    jsonObject("version of history", {
      path,
      image,
      present: isPresent,
      signed: new Date(timestamp).toISOString(),
      key: key === null ? null : printPublicKey(key),
      key_comment: comment,
      revoked: version.isRevoked,
      keys: version.signers.map((each) => printPublicKey(each.key)),
      servers: holderCount,
      taken_back: isTakenBack,
      rejected: version.wasRejected,
      after_failed: afterFailed,
      published: new Date(first.timestamp).toISOString(),
      published_key: first.key === null ? null : printPublicKey(first.key),
      published_key_comment: first.comment,
      ...totals,
    }),
  );
}
