/** The concise output of `ciruela history`: a table of versions, newest first, and a last line that names the current one. */
import { printFingerprint } from "../../../crypto/ssh-keys/public-keys.ts";
import { pluralise } from "../../../plural.ts";
import { formatBytes, printable, shortId } from "../../../client/report/text-formatting.ts";
import { formatSignerNames } from "../../../client/report/notices/version-origin.ts";
import { relativeTime, renderTable } from "../../../client/report/format.ts";
import { describeDerivedImage } from "../../../client/report/operation-messages.ts";
import { createServerNames } from "../../../client/report/server-names.ts";
import { describeUnresponsiveServers, type SurveyedServer } from "../../../client/report/server-state.ts";
import type { VersionEntry } from "../../../client/read/list-versions.ts";
import type { ImageId, VPath } from "../../../../kernel/core/model/ids.ts";
import { annotationCellsOf } from "../../../client/report/notices/record-messages.ts";

const HEADERS = ["VERSION", "STATE", "DEPLOYED", "BY", "SERVERS", "CHANGES", "COMMIT", "MESSAGE"];

export type HistoryView = {
  readonly path: VPath;
  readonly entries: readonly VersionEntry[];
  /** The image that is still being deployed, if any. */
  readonly arriving: ImageId | null;
  readonly silent: readonly SurveyedServer[];
  /** How the path was removed and how to restore it, as text that follows the path. */
  readonly removal?: string | null;
  readonly nowMs: number;
};

export function renderHistory(view: HistoryView, terminalColumns: number): readonly string[] {
  const { entries, arriving, silent, removal = null, nowMs } = view;
  const path = printable(view.path);
  const idOf = (entry: VersionEntry): ImageId => (entry.source ?? entry).image;
  const images = entries.map(idOf);
  const rows = entries.map((entry) => [
    shortId(idOf(entry), images),
    stateOf(entry),
    relativeTime(entry.timestamp, nowMs),
    formatSignerNames(entry),
    entry.servers.join(" of "),
    describeChanges(entry),
    ...annotationCellsOf(entry.annotations),
  ]);
  const redeployed = entries.flatMap(({ image, original, isPresent, key, source }) =>
    original === null || (!isPresent && original.key === key)
      ? []
      : `${shortId(source?.image ?? image, images)} was first deployed ${relativeTime(original.timestamp, nowMs)} by ${formatSignerNames(original)}.`,
  );
  const revokedKeys = entries.flatMap((each) =>
    (each.revokedAuthor ?? each).signers.filter(({ isRevoked }) => isRevoked),
  );
  const revocations = [...new Set(revokedKeys.map(({ key }) => printFingerprint(key)))].map(
    (fingerprint) => `The servers no longer accept the key ${fingerprint}.`,
  );
  const current = entries.find(({ isPresent }) => isPresent);
  return [
    ...(rows.length === 0 ? [] : [...renderTable(HEADERS, rows, terminalColumns), ""]),
    ...redeployed,
    ...revocations,
    ...describeUnresponsiveServers(silent, createServerNames(silent), nowMs),
    ...(silent.length === 0 ? [] : ["Servers that did not respond may have other versions."]),
    ...(arriving === null ? [] : [`A deployment of ${shortId(arriving, images)} is in progress.`]),
    current === undefined
      ? removal === null
        ? `None of the listed versions is live at ${path}.`
        : `${path} ${removal}`
      : `${path} is serving ${shortId(idOf(current), images)}${describeDerivedImage(idOf(current), current.image)} on ${current.servers[0]} of ${pluralise(current.servers[1], "server")}.`,
  ];
}

function stateOf({ isPresent, isTakenBack, wasRejected, isUnverified, afterFailed }: VersionEntry): string {
  if (isTakenBack) return wasRejected ? "rejected" : "reverted";
  const state = `${isPresent ? "current" : "kept"}${isUnverified ? ", unverified" : ""}`;
  return afterFailed ? `${state}, hook failed` : state;
}

function describeChanges({ changes }: VersionEntry): string {
  if (changes === null) return "";
  const counts = (["added", "changed", "removed", "retained"] as const).flatMap((kind) =>
    (changes[kind] ?? 0) === 0 ? [] : `${changes[kind]} ${kind}`,
  );
  if (counts.length === 0) return "none";
  return counts.join(", ") + (changes.bytes === 0 ? "" : ` (${formatBytes(changes.bytes)})`);
}
