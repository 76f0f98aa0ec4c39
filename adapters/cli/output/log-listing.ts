/** The output of `ciruela history --all`: the events of a log, newest first. */
import { type BuildIds, recordLog, recordSurvey } from "../../../kernel/client/deployment/build-ids.ts";
import { type JudgedEvent, judgeEvents } from "../../../kernel/client/records/timeline.ts";
import { printFingerprint, printPublicKey } from "../../crypto/ssh-keys/public-keys.ts";
import { listServers } from "../../client/records/change-records.ts";
import { type ListedEvent, listLog } from "../../client/records/read-log.ts";
import type { RecordCommand } from "../../client/records/record-tasks.ts";
import { joinWithAnd, keyName } from "../../client/report/format.ts";
import { jsonObject } from "../../client/report/json-schema.ts";
import { formatAnnotations, recordJsonOf } from "../../client/report/notices/record-messages.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import { printable, shortId } from "../../client/report/text-formatting.ts";
import type { TrustPolicy } from "../../client/trust/trusted-keys.ts";
import { pluralise } from "../../plural.ts";
import { SYSEXIT } from "../session/exit-status.ts";
import { failWithReason } from "./failures.ts";
import { failRecordCommand } from "./record-results.ts";
import { eventCellOf, explainUnknown, labelOfEvent } from "./terminal/event-cells.ts";
import { type Cell, fitTable, type Reduction } from "./terminal/fitted-table.ts";
import { annotationCellsOf, COMMIT_WIDTH, timeCellOf } from "./terminal/version-cells.ts";

const HEADERS = ["TIME (UTC)", "EVENT", "PATH", "VERSION", "BY", "SIGNATURE", "COMMIT", "MESSAGE"] as const;
const REDUCTIONS: readonly Reduction<(typeof HEADERS)[number]>[] = [
  ["MESSAGE", "abbreviate"],
  ["MESSAGE", 50],
  ["PATH", "abbreviate"],
  ["BY", "abbreviate"],
  ["BY", 20],
  ["COMMIT", COMMIT_WIDTH],
  ["MESSAGE", 30],
  ["TIME (UTC)", "abbreviate"],
  ["EVENT", "abbreviate"],
  ["COMMIT", "abbreviate"],
  ["BY", 12],
  ["MESSAGE", 12],
  ["PATH", 16],
  ["BY", 10],
  ["MESSAGE", "omit"],
  ["COMMIT", "omit"],
];

export async function printLog(
  command: RecordCommand & { readonly verify: boolean },
  reporter: Reporter,
  trust: TrustPolicy,
): Promise<number> {
  const { path } = command;
  const listed = await listLog(command, trust);
  if (!listed.ok) return failRecordCommand(reporter, path, listed);
  const { events, log, responding, silent } = listed.value;
  if (silent.length > 0)
    reporter.note(`note: ${listServers(silent)} did not respond, and may have other entries`);
  if (events.length === 0)
    return failWithReason(
      reporter,
      "no_history",
      `${printable(path)}: the log has no entry for this path: check it with \`ciruela status --all\``,
    );
  const { terminal } = reporter;
  if (terminal !== undefined) {
    recordSurvey(terminal.builds, responding);
    recordLog(terminal.builds, log);
  }
  if (terminal === undefined) for (const event of events) printEvent(event, reporter);
  else {
    const judged = judgeEvents(events, log, responding);
    terminal.conclude(renderLog(judged, path, Date.now(), terminal.columns(), terminal.builds));
  }
  const failed = events.filter(({ verdict }) => verdict === "invalid" || verdict === "untrusted");
  const total = events.length === 1 ? "1 entry" : `${events.length} entries`;
  if (failed.length > 0)
    return reporter.fail(
      "log_invalid",
      `${printable(path)}: the signature is invalid or untrusted in ${failed.length} of ${total}`,
      SYSEXIT.data,
    );
  if (events[0]?.verdict === null) return SYSEXIT.ok;
  // A valid signature proves nothing about a person until the reader knows whose key it is.
  const signers = new Map(events.flatMap((event) => event.signers).map((signer) => [signer.key, signer]));
  const summary = [
    `Verified ${total}, signed by ${pluralise(signers.size, "key")}${trust.mustBeSigned ? "" : "; the names come from the servers"}:`,
    ...Array.from(signers.values(), ({ key, comment }) =>
      `  ${printFingerprint(key)}  ${printable(comment ?? "")}`.trimEnd(),
    ),
  ];
  if (terminal === undefined) for (const line of summary) reporter.note(line);
  else terminal.conclude(["", ...summary]);
  return SYSEXIT.ok;
}

/** Renders the entries of the log of `path`, which may be a base directory. */
export function renderLog(
  events: readonly (ListedEvent & JudgedEvent)[],
  path: string,
  nowMs: number,
  terminalColumns: number,
  builds: BuildIds = new Map(),
): readonly string[] {
  const rows = events.map((event) => rowOf(event, path, nowMs, builds));
  const { lines, hints } = fitTable(HEADERS, rows, REDUCTIONS, terminalColumns);
  const notes = [...hints, ...explainUnknown(events)];
  return notes.length === 0 ? lines : [...lines, "", ...notes];
}

function namesOf({ signers }: ListedEvent): string {
  return joinWithAnd(
    signers.map(({ key, comment, isRevoked }) => keyName(key, comment) + (isRevoked ? " (revoked)" : "")),
  );
}

function rowOf(
  event: ListedEvent & JudgedEvent,
  listedPath: string,
  nowMs: number,
  builds: BuildIds,
): readonly Cell[] {
  const { time, path, image, signers, verdict } = event;
  const inner = path.startsWith(`${listedPath}/`) ? path.slice(listedPath.length + 1) : path;
  const names = joinWithAnd(signers.map(({ key, comment }) => keyName(key, comment)));
  return [
    timeCellOf(time, nowMs),
    eventCellOf(event),
    path === listedPath ? "" : [printable(path), printable(inner)],
    shortId(image ?? ""),
    [namesOf(event), signers.some(({ isRevoked }) => isRevoked) ? `revoked: ${names}` : names],
    verdict ?? "",
    ...annotationCellsOf(labelOfEvent(event, builds)),
  ];
}

function printEvent(event: ListedEvent, reporter: Reporter): void {
  const { action, path, image, signers, verdict, annotations } = event;
  const time = new Date(event.time).toISOString();
  const cells = [
    time,
    printable(action),
    printable(path),
    image ?? "-",
    `by ${namesOf(event)}`,
    verdict === null ? "" : `signature ${verdict}`,
    formatAnnotations(annotations),
  ];
  reporter.data(
    cells.filter((cell) => cell !== "").join("  "),
    jsonObject("event", {
      action,
      path,
      time,
      image,
      signers: signers.map(({ key, comment, isRevoked }) => ({
        key: printPublicKey(key),
        key_comment: comment,
        revoked: isRevoked,
      })),
      ...recordJsonOf(annotations),
      ...(verdict !== null && { signature: verdict }),
    }),
  );
}
