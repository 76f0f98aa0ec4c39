/** The concise output of `ciruela history`: a table of versions, newest first, and a last line that names the current one. */
import { printFingerprint } from "../../../crypto/ssh-keys/public-keys.ts";
import { pluralise } from "../../../plural.ts";
import { formatBytes, printable, shortId } from "../../../client/report/text-formatting.ts";
import { formatSignerNames } from "../../../client/report/notices/version-origin.ts";
import { joinNames, keyName, relativeTime } from "../../../client/report/format.ts";
import { createServerNames } from "../../../client/report/server-names.ts";
import { describeUnresponsiveServers, type SurveyedServer } from "../../../client/report/server-state.ts";
import type { VersionEntry } from "../../../client/read/list-versions.ts";
import type { ImageId, VPath } from "../../../../kernel/core/model/ids.ts";
import { releaseIdOf } from "../../../../kernel/core/model/release.ts";
import { type Cell, fitTable, type Reduction } from "./fitted-table.ts";
import { ageCellOf, annotationCellsOf, COMMIT_WIDTH } from "./version-cells.ts";
import { labelOf } from "../../../client/report/version-label.ts";

const HEADERS = ["VERSION", "STATE", "DEPLOYED", "BY", "SERVERS", "CHANGES", "COMMIT", "MESSAGE"] as const;
/** A person chooses a release by its commit and its message, so those columns are truncated last. */
const REDUCTIONS: readonly Reduction<(typeof HEADERS)[number]>[] = [
  ["MESSAGE", "abbreviate"],
  ["MESSAGE", 50],
  ["CHANGES", "abbreviate"],
  ["DEPLOYED", "abbreviate"],
  ["SERVERS", "abbreviate"],
  ["STATE", "abbreviate"],
  ["BY", "abbreviate"],
  ["BY", 20],
  ["COMMIT", COMMIT_WIDTH],
  ["MESSAGE", 30],
  ["CHANGES", "omit"],
  ["BY", 12],
  ["MESSAGE", 16],
  ["SERVERS", "omit"],
  ["BY", 10],
  ["MESSAGE", 10],
];
const CHANGE_SIGNS = { added: "+", changed: "~", removed: "-" } as const;

export type HistoryView = {
  readonly path: VPath;
  readonly entries: readonly VersionEntry[];
  /** The image that is still being deployed, if any. */
  readonly arriving: ImageId | null;
  /** True if that image only adds assets to the live build, so that no server knows the new one yet. */
  readonly isUnnamed?: boolean;
  readonly silent: readonly SurveyedServer[];
  /** How the path was removed and how to restore it, as text that follows the path. */
  readonly removal?: string | null;
  readonly nowMs: number;
};

export function renderHistory(view: HistoryView, terminalColumns: number): readonly string[] {
  const { entries, arriving, silent, removal = null, nowMs } = view;
  const path = printable(view.path);
  const images = entries.map(releaseIdOf);
  const current = entries.find(({ isPresent }) => isPresent);
  // The last line has the count of the current version, so a column that repeats it can go.
  const isCountRepeated = entries.every(({ servers }) => servers[0] === current?.servers[0]);
  const rows = entries.map((entry): readonly Cell[] => [
    shortId(releaseIdOf(entry), images),
    stateOf(entry),
    ageCellOf(entry.timestamp, nowMs),
    [formatSignerNames(entry), abbreviateSigners(entry)],
    [entry.servers.join(" of "), isCountRepeated ? "" : entry.servers.join(" of ")],
    describeChanges(entry),
    ...annotationCellsOf(labelOf(entry)),
  ]);
  const redeployed = entries.flatMap(({ original, isPresent, key, ...entry }) =>
    original === null || (!isPresent && original.key === key)
      ? []
      : `${shortId(releaseIdOf(entry), images)} was first deployed ${relativeTime(original.timestamp, nowMs)} by ${formatSignerNames(original)}.`,
  );
  const revokedKeys = entries.flatMap((each) =>
    (each.revokedAuthor ?? each).signers.filter(({ isRevoked }) => isRevoked),
  );
  const revocations = [...new Set(revokedKeys.map(({ key }) => printFingerprint(key)))].map(
    (fingerprint) => `The servers no longer accept the key ${fingerprint}.`,
  );
  const { lines, hints } = fitTable(HEADERS, rows, REDUCTIONS, terminalColumns);
  return [
    ...(rows.length === 0 ? [] : [...lines, "", ...hints]),
    ...redeployed,
    ...revocations,
    ...describeUnresponsiveServers(silent, createServerNames(silent), nowMs),
    ...(silent.length === 0 ? [] : ["Servers that did not respond may have other versions."]),
    ...(arriving === null
      ? []
      : [`A deployment${view.isUnnamed === true ? "" : ` of ${shortId(arriving, images)}`} is in progress.`]),
    current === undefined
      ? removal === null
        ? `None of the listed versions is live at ${path}.`
        : `${path} ${removal}`
      : `${path} is serving ${shortId(releaseIdOf(current), images)} on ${current.servers[0]} of ${pluralise(current.servers[1], "server")}.`,
  ];
}

function stateOf({ isPresent, isTakenBack, wasRejected, isUnverified, afterFailed }: VersionEntry): Cell {
  if (isTakenBack) return wasRejected ? "rejected" : "reverted";
  const state = `${isPresent ? "current" : "kept"}${isUnverified ? ", unverified" : ""}`;
  if (!afterFailed) return [state, state.replace("kept, ", "")];
  return [`${state}, hook failed`, isPresent ? "current, hook failed" : "hook failed"];
}

/** The lines below the table have the fingerprints of revoked keys. */
function abbreviateSigners(entry: VersionEntry): string {
  const { signers, isRevoked } = entry.revokedAuthor ?? entry;
  const names = signers.map(({ key, comment }) => keyName(key, comment)).toSorted();
  const mark = isRevoked || signers.some((each) => each.isRevoked) ? "revoked: " : "";
  return mark + (joinNames(names) || keyName(null, null));
}

function describeChanges({ changes }: VersionEntry): Cell {
  if (changes === null) return "";
  const kinds = (["added", "changed", "removed", "retained"] as const).filter(
    (kind) => (changes[kind] ?? 0) > 0,
  );
  if (kinds.length === 0) return "none";
  const size = changes.bytes === 0 ? "" : ` (${formatBytes(changes.bytes)})`;
  const signed = kinds.flatMap((kind) =>
    kind === "retained" ? [] : `${CHANGE_SIGNS[kind]}${changes[kind]}`,
  );
  return [kinds.map((kind) => `${changes[kind]} ${kind}`).join(", ") + size, signed.join(" ") || "none"];
}
