/** The concise output of `ciruela history`: a table of events, newest first, and a last line that names the current one. */
import { printFingerprint } from "../../../crypto/ssh-keys/public-keys.ts";
import { pluralise } from "../../../plural.ts";
import { formatBytes, printable, shortId } from "../../../client/report/text-formatting.ts";
import { formatSignerNames } from "../../../client/report/notices/version-provenance.ts";
import { joinNames, keyName, relativeTime } from "../../../client/report/format.ts";
import { createServerNames } from "../../../client/report/server-names.ts";
import { describeUnresponsiveServers, type SurveyedServer } from "../../../client/report/server-state.ts";
import type { VersionEntry } from "../../../client/read/list-versions.ts";
import type { ImageId, VPath } from "../../../../kernel/core/model/ids.ts";
import { releaseIdOf } from "../../../../kernel/core/model/release.ts";
import { type Cell, fitTable, type Reduction } from "./fitted-table.ts";
import { annotationCellsOf, COMMIT_WIDTH, timeCellOf } from "./version-cells.ts";
import type { VersionLabel } from "../../../client/report/version-label.ts";
import type { BuildIds } from "../../../../kernel/client/deployment/build-ids.ts";
import { eventCellOf, explainUnknown, type HistoryEvent, isChange, labelOfEvent } from "./event-cells.ts";
import { arrangeRows, type HistoryRow } from "./history-rows.ts";

const HEADERS = [
  "TIME (UTC)",
  "EVENT",
  "VERSION",
  "FILES",
  "BY",
  "SERVERS",
  "CHANGES",
  "COMMIT",
  "MESSAGE",
] as const;
/** A person chooses a release by its commit and its message, so those columns are truncated last. */
const REDUCTIONS: readonly Reduction<(typeof HEADERS)[number]>[] = [
  ["MESSAGE", "abbreviate"],
  ["MESSAGE", 50],
  ["CHANGES", "abbreviate"],
  ["SERVERS", "abbreviate"],
  ["TIME (UTC)", "abbreviate"],
  ["FILES", "abbreviate"],
  ["BY", "abbreviate"],
  ["BY", 20],
  ["COMMIT", COMMIT_WIDTH],
  ["MESSAGE", 30],
  ["CHANGES", "omit"],
  ["EVENT", "abbreviate"],
  ["COMMIT", "abbreviate"],
  ["BY", 12],
  ["MESSAGE", 16],
  ["BY", 10],
  ["MESSAGE", 9],
  ["SERVERS", "omit"],
  ["COMMIT", 8],
  ["FILES", 7],
  ["MESSAGE", "omit"],
];
/** Older rows are shown only if the servers keep their files. */
const ROWS_MAX = 30;
const CHANGE_SIGNS = { added: "+", changed: "~", removed: "-" } as const;

export type HistoryView = {
  readonly path: VPath;
  readonly entries: readonly VersionEntry[];
  readonly events: readonly HistoryEvent[];
  readonly builds: BuildIds;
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
  const all = arrangeRows(view.events, entries, view.builds);
  const shown = all.slice(
    0,
    Math.max(ROWS_MAX, all.findLastIndex(({ entry, isLatest }) => entry && isLatest) + 1),
  );
  const rows = shown.map((row): readonly Cell[] => {
    const entry = row.isLatest ? row.entry : undefined;
    const count = entry?.servers.join(" of ") ?? "";
    return [
      timeCellOf(row.events[0].time, nowMs),
      describeRun(row),
      shortId(row.build ?? "", images),
      entry?.isUnverified ? [`${row.files}, unverified`, "unverified"] : (row.files ?? ""),
      signerCellOf(row),
      [count, isCountRepeated ? "" : count],
      entry !== undefined && entry.comparedWith === row.previous ? describeChanges(entry) : "",
      ...annotationCellsOf(labelOfRun(row, view)),
    ];
  });
  // Without the log, the first deployment of a restored version has no row.
  const redeployed = entries.flatMap(({ original, isPresent, key, ...entry }) =>
    original === null ||
    (!isPresent && original.key === key) ||
    view.events.some(({ timestamp }) => timestamp === original.timestamp)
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
    ...(shown.some(({ events }) => isChange(events[0]))
      ? ["A + marks a build with later changes to its files, as by put-file."]
      : []),
    ...explainUnknown(shown.map(({ events }) => events[0])),
    ...(shown.length < all.length ? ["Use --all to see the earlier events."] : []),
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

function describeRun({ events }: HistoryRow): Cell {
  const [newest] = events;
  return eventCellOf(newest, events.filter(({ outcome }) => outcome === newest.outcome).length);
}

/** A run of changes has the time of its last change, and states that of its first. */
function labelOfRun({ events }: HistoryRow, { builds, nowMs }: HistoryView): VersionLabel | undefined {
  const label = labelOfEvent(events[0], builds);
  const first = events.length > 1 ? events.at(-1) : undefined;
  if (first === undefined) return label;
  const message = `(since ${timeCellOf(first.time, nowMs)[1]}) ${label?.message ?? ""}`;
  return { ...label, message };
}

/** A kept version's entry also knows whether its author has been revoked. */
function signerCellOf({ events, entry, isLatest }: HistoryRow): Cell {
  const signers = [
    ...new Map(
      events.flatMap((each) => each.signers).map((each) => [`${each.key} ${each.isRevoked}`, each]),
    ).values(),
  ];
  const shown = isLatest && entry?.isRevoked ? (entry.revokedAuthor ?? entry) : { signers, isRevoked: false };
  return [formatSignerNames(shown), abbreviateSigners(shown)];
}

/** The lines below the table have the fingerprints of revoked keys. */
function abbreviateSigners({ signers, isRevoked }: Pick<VersionEntry, "signers" | "isRevoked">): string {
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
