/**
 * Adds an outcome to each event of a log.
 *
 * A server logs a version when it accepts the signature, before any hook has run, so an entry alone does not show that the version
 * went live. The evidence is the servers' history while they keep the version, and otherwise a later record that builds on it.
 * Without either, the outcome is unknown. Nothing here is verified, so it must never decide more than a message.
 */
import type { ImageId } from "../../core/model/ids.ts";
import type { Origin } from "../../core/model/origin.ts";
import { RECORD_KINDS, type Statement } from "../../core/model/record.ts";
import { deploymentRecordOf, originAt, roleAt } from "../../reconciliation/logged-version.ts";
import { createRecordLog, entryAt, type RecordLog } from "../../reconciliation/record-log.ts";
import { rollbackTimestampOf, type VersionRole } from "../../reconciliation/version-role.ts";
import { parseRfc3339 } from "../../core/base/rfc3339.ts";
import type { SurveyedServer } from "../survey/state.ts";
import type { LogEvent } from "./read-log.ts";

/**
 * `hook_failed` means that the version went live, and failed its `after` hook on some server. A version is `undone` if its own
 * command has cancelled it for another or an unknown reason, and `cancelled` if a user has.
 */
export type EventOutcome =
  | "live"
  | "hook_failed"
  | "rejected"
  | "test_failed"
  | "canary_failed"
  | "undone"
  | "cancelled"
  | "pending"
  | "unknown";

export type JudgedEvent = {
  /** Null if the event has signed no version. */
  readonly outcome: EventOutcome | null;
  readonly origin: Origin | undefined;
};

type Event = Pick<LogEvent, "path" | "image" | "timestamp">;

/** @param servers the survey of the events' path, or none if they have several paths */
export function judgeEvents<Each extends Event>(
  events: readonly Each[],
  merged: RecordLog | null,
  servers: readonly SurveyedServer[],
): readonly (Each & JudgedEvent)[] {
  const log = merged ?? createRecordLog();
  const proven = findProvenVersions(log);
  return events.map((event) => {
    const { path, image, timestamp } = event;
    if (image === null || timestamp === null) return { ...event, outcome: null, origin: undefined };
    const reported = findReportedOutcome(servers, image, timestamp);
    const isProven = proven.has(`${path} ${timestamp} ${image}`);
    const cancellation = findCancellation(log, event, timestamp);
    const isExplained =
      reported === "rejected" || (reported === "hook_failed" && cancellation !== "canary_failed");
    const outcome = isExplained ? reported : (cancellation ?? reported ?? (isProven ? "live" : "unknown"));
    return { ...event, outcome, origin: originAt(log, path, { image, timestamp }) };
  });
}

function findReportedOutcome(
  servers: readonly SurveyedServer[],
  image: ImageId,
  timestamp: number,
): EventOutcome | null {
  const reports = servers
    .flatMap(({ versions, missing }) => [...(versions ?? []), ...(missing ? [missing] : [])])
    .filter((each) => each.image === image && each.timestamp === timestamp);
  if (reports.some(({ afterFailed }) => afterFailed)) return "hook_failed";
  if (reports.some(({ isTakenBack }) => !isTakenBack)) return "live";
  const isRefused = servers.some(
    ({ refused }) => refused?.image === image && refused.timestamp === timestamp,
  );
  if (isRefused || reports.some(({ isRejected }) => isRejected)) return "rejected";
  if (reports.length > 0) return "cancelled";
  const isArriving = servers.some(({ holdings }) =>
    holdings.some((each) => each.image === image && parseRfc3339(each.since) === timestamp),
  );
  return isArriving ? "pending" : null;
}

function findCancellation(log: RecordLog, { path, image }: Event, timestamp: number): EventOutcome | null {
  const time = rollbackTimestampOf({ timestamp });
  const entry = entryAt(log, path, time);
  const restored = entry?.records.find(
    ({ statement }) => statement.kind === RECORD_KINDS.version && statement.image !== image,
  )?.statement.image;
  if (restored === undefined || roleAt(log, path, { image: restored, timestamp: time }) !== "cancel")
    return null;
  const { issued, undo } = deploymentRecordOf(entry, restored)?.statement ?? {};
  if (undo?.cause === "test") return "test_failed";
  if (undo?.cause === "hook") return "hook_failed";
  // An older client states no cause, but its own cancellation has started no later than its version.
  if (issued !== undefined) return issued <= time ? "undone" : "cancelled";
  const rollout = entryAt(log, path, timestamp)?.records ?? [];
  return rollout.some(({ statement }) => statement.fallback === restored) ? "canary_failed" : "cancelled";
}

/** Returns the versions that a client has confirmed, or on which a later record builds, as `PATH TIMESTAMP IMAGE`. */
function findProvenVersions(log: RecordLog): ReadonlySet<string> {
  const proven = new Set<string>();
  const latest = new Map<string, number>();
  for (const entry of log.entries) {
    const { path, time } = entry;
    for (const { statement } of entry.records) {
      const { kind, image } = statement;
      if (kind === RECORD_KINDS.confirm) proven.add(`${path} ${time} ${image}`);
      if (kind !== RECORD_KINDS.version || image === undefined) continue;
      const record = deploymentRecordOf(entry, image);
      const role = roleAt(log, path, { image, timestamp: time }, record);
      for (const base of basesOf(image, role, record?.statement))
        proven.add(`${path} ${latest.get(`${path} ${base}`)} ${base}`);
      latest.set(`${path} ${image}`, time);
    }
  }
  return proven;
}

/** Returns the images that were live before a signature. A retry follows a failure, and so proves nothing. */
function basesOf(image: ImageId, role: VersionRole, statement: Statement | undefined): readonly ImageId[] {
  if (role === "retry") return [];
  const bases = [statement?.origin?.parent?.image, statement?.base, statement?.fallback];
  return [...bases.flatMap((each) => each ?? []), ...(role === "deploy" ? [] : [image])];
}
