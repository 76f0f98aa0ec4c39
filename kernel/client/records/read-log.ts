/**
 * Reads the log of a path or of a whole directory, and turns its entries into the events that a user has caused.
 *
 * The client decodes the signed bytes itself, so an event shows what its signatures cover. Logs are merged from several
 * servers, because one may have missed an entry, or may never have had the key that signed it.
 */
import { type LogPage, parseLogPage } from "../../boundary/status/record-pages.ts";
import { logPagePath } from "../../boundary/status/status-page-parser.ts";
import type { ImageId, VPath } from "../../core/model/ids.ts";
import { type Annotations, annotationsOf, RECORD_KINDS, type SignedRecord } from "../../core/model/record.ts";
import { decodeRecord } from "../../core/wire/record-codec.ts";
import {
  annotationsAt,
  deploymentRecordOf,
  traceDeployment,
  roleAt,
} from "../../reconciliation/logged-version.ts";
import {
  addRecord,
  createRecordLog,
  type LogEntry,
  type RecordLog,
  recordsOf,
} from "../../reconciliation/record-log.ts";
import { ROLES } from "../../reconciliation/version-role.ts";
import type { VersionRank } from "../../reconciliation/version.ts";
import { readableAddressesOf, type SurveyedServer } from "../survey/survey.ts";
import { awaitTask, startTask, type TaskOf, type UpdateRoutine } from "../update/routine.ts";
import { findOlderServers, type RecordFailure, supportsRecords, surveyPath } from "./commands.ts";

const SOURCES_MAX = 5;

export type MergedLog = {
  readonly kind: "log";
  readonly log: RecordLog;
  readonly signers: LogPage["signers"];
  readonly responding: readonly SurveyedServer[];
  readonly silent: readonly SurveyedServer[];
};

export type LogEvent = {
  /** `deploy`, `rollback`, `retry`, `delete`, `approve`, or the kind of a later release's record. */
  readonly action: string;
  readonly path: VPath;
  readonly time: number;
  /** The timestamp of the version, which is earlier than `time` for a cancellation. Null if the event has signed none. */
  readonly timestamp: number | null;
  readonly image: ImageId | null;
  readonly keys: readonly string[];
  readonly annotations: Annotations;
  /** The signatures of the event itself. */
  readonly records: readonly SignedRecord[];
};

export function* readLog(
  path: VPath,
  entryPoints: readonly string[],
): UpdateRoutine<MergedLog | RecordFailure> {
  const servers = yield* surveyPath(entryPoints);
  if ("kind" in servers) return servers;
  const older = findOlderServers(servers, true);
  if (older !== null) return older;
  const tasks: TaskOf<"page">[] = [];
  for (const address of readableAddressesOf(servers.responding.filter(supportsRecords)).slice(0, SOURCES_MAX))
    tasks.push(yield* startTask("page", { address, target: logPagePath(path) }));
  const pages: LogPage[] = [];
  for (const task of tasks) {
    const page = yield* awaitTask(task);
    if (page !== null) pages.push(parseLogPage(page));
  }
  if (pages.length === 0) return { kind: "unreachable", servers: servers.responding };
  const log = createRecordLog();
  for (const record of pages.flatMap(({ records }) => records).flatMap((each) => decodeRecord(each) ?? []))
    if (`${record.statement.path}/`.startsWith(`${path}/`)) addRecord(log, record);
  // One report of a revocation is enough, and any server may be the one that still has the key's name.
  const signers = new Map<string, { comment: string | null; isAuthorised: boolean }>();
  for (const [key, { comment, isAuthorised }] of pages.flatMap((page) => [...page.signers]))
    signers.set(key, {
      comment: signers.get(key)?.comment ?? comment,
      isAuthorised: isAuthorised && signers.get(key)?.isAuthorised !== false,
    });
  return { kind: "log", log, signers, responding: servers.responding, silent: servers.silent };
}

/** Returns the events of a log, newest first. Interim images and the final signatures of canary rollouts are steps, not events. */
export function eventsOf(log: RecordLog): readonly LogEvent[] {
  return log.entries
    .flatMap((entry) => eventsIn(log, entry))
    .toSorted((a, b) => a.time - b.time)
    .toReversed();
}

function eventsIn(log: RecordLog, entry: LogEntry): readonly LogEvent[] {
  const { path, time } = entry;
  const subjects = new Map(
    entry.records.map(({ statement }) => [`${statement.kind} ${statement.image}`, statement]),
  );
  return [...subjects.values()].flatMap((statement) => {
    const { kind, image } = statement;
    const records = recordsOf(entry, kind, image);
    const event = {
      path,
      time,
      image: image ?? null,
      keys: [...new Set(records.map(({ key }) => key))],
      records,
    };
    if (kind === RECORD_KINDS.deploy || kind === RECORD_KINDS.confirm) return [];
    if (kind !== RECORD_KINDS.version || image === undefined)
      return {
        ...event,
        action: kind,
        timestamp: null,
        time: Math.max(time, statement.issued ?? 0),
        annotations: annotationsOf(statement),
      };
    const record = deploymentRecordOf(entry, image);
    const action = ROLES[roleAt(log, path, { image, timestamp: time }, record)].event;
    if (action === null) return [];
    return {
      ...event,
      action,
      timestamp: time,
      time: Math.max(time, record?.statement.issued ?? 0, record?.statement.undo?.time ?? 0),
      annotations: annotationsAt(log, path, { image, timestamp: time }),
      records: record === null ? records : [...records, record],
    };
  });
}

/** Returns the record of the deployment that introduced a version's files, or null if it had none. */
export function findOriginalRecord(log: RecordLog, path: VPath, version: VersionRank): SignedRecord | null {
  return traceDeployment(log, path, version).at(-1) ?? null;
}
