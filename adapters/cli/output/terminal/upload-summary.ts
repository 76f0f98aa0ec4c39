/**
 * Renders the summary of one upload to one cluster: the state of each server, the causes of a failure, and a one-line
 * outcome. The summary is a pure function of the collected state, and must not claim more than that state shows.
 */
import type { OutstandingServer, ServerName } from "../../../../kernel/boundary/upload-events.ts";
import { holderCount } from "../../../../kernel/client/outcome/upload-record.ts";
import {
  isSameServer,
  type NamedServer,
  serverAt,
} from "../../../../kernel/client/outcome/server-identity.ts";
import { hookFailuresOf, rejectionsOf } from "../../../../kernel/client/outcome/failures.ts";
import {
  deriveOutcome,
  hasEnded,
  deriveBuildOutcome,
  consequencesOf,
} from "../../../../kernel/client/outcome/derive-outcome.ts";
import type { BuildIds } from "../../../../kernel/client/deployment/build-ids.ts";
import { pluralise } from "../../../plural.ts";
import { outstandingServersOf, type UploadStatus } from "../../../client/report/upload-state.ts";
import { describeUncheckedServers, describeTraffic } from "../plain/messages.ts";
import { formatBytes, printable, shellQuote, shortId } from "../../../client/report/text-formatting.ts";
import { advisePairSetting, formatMajorityNotice } from "../../../client/report/notices/waiting-messages.ts";
import { describeFailureCauses } from "../../../client/report/outcome/failure-causes.ts";
import {
  alignColumns,
  compareNames,
  formatDuration,
  groupBy,
  joinNames,
  capitalise,
} from "../../../client/report/format.ts";
import { coverageOf, describeOutcome } from "../../../client/report/outcome/describe-outcome.ts";
import {
  followUpAdvice,
  describeSuccess,
  type ReleaseOperation,
} from "../../../client/report/operation-messages.ts";
import { serverNamesOf, type ServerNames } from "../../../client/report/server-names.ts";
import {
  describeMissingServer,
  type SurveyedServer,
  describeUnusualOutage,
} from "../../../client/report/server-state.ts";
import { describeFailure } from "./failure-line.ts";

/** Maximum number of servers listed one per row. In a larger cluster, servers in the same state share a row. */
export const SERVER_ROWS_MAX = 10;
const LIVE = "live";

export type UploadContext = {
  /** The destination path, prefixed with the cluster name if the command addresses several clusters. */
  readonly label: string;
  readonly operation: ReleaseOperation | null;
  readonly builds: BuildIds;
  /**
   * Host names looked up after a successful upload, because the upload itself may have identified a server only by its
   * address.
   */
  readonly ownNames: readonly ServerName[];
  readonly publicKeys: readonly string[];
  /** If true, omit the servers that have the version, to keep the output of many uploads short. */
  readonly isBrief: boolean;
  readonly nowMs: number;
};

export type UploadSummary = {
  /** The messages printed above the upload's one-line outcome. Each message is a list of lines. */
  readonly details: readonly (readonly string[])[];
  readonly outcome: string;
};

export function summariseUpload(upload: UploadStatus, context: UploadContext): UploadSummary {
  const { finished } = upload;
  const { operation, label, publicKeys } = context;
  const names = serverNamesOf(upload, context.ownNames);
  const outcome = deriveBuildOutcome(upload, context.builds);
  const line = describeOutcome(upload, label, outcome);
  if (finished?.ok === true && holderCount(upload) === 0)
    return {
      details: [],
      outcome: outcome.state === "skipped" ? line.replace(/\.$/, " (--append-weak).") : line,
    };
  const details = [
    serverRows(upload, context, names),
    ...describeFailureCauses(upload, names, publicKeys, consequencesOf(outcome)),
  ];
  if (finished === null) return { details, outcome: describeInterruption(upload, context, names) };
  if (!finished.ok) {
    const advice =
      finished.why === "deadline" && !hasEnded(outcome)
        ? adviseFewerServers(upload)
        : finished.why === "unreachable"
          ? adviseOtherHosts(upload)
          : describeUnreportedServers(upload, names);
    return { details: [...details, advice], outcome: describeFailure(upload, label, outcome) };
  }
  // For a rollback or redeployment, omit the note that servers did not run a `check` hook, because they ran the hook
  // when the version first arrived.
  const unchecked =
    operation === null ? describeUncheckedServers(upload, (servers) => names.list(servers)) : null;
  if (unchecked !== null) details.push([`Note: ${unchecked}.`]);
  if (operation !== null && outstandingServersOf(upload).length === 0)
    details.push(followUpAdvice(operation));
  return { details, outcome: describeDeployment(upload, finished.elapsedMs, context) };
}

/** Suggests a `--confirm` value when only unreachable servers keep an upload from succeeding. */
export function adviseFewerServers(upload: UploadStatus): readonly string[] {
  const { holders, missing, unmet, majority } = upload;
  if (majority !== undefined) {
    const [advice = formatMajorityNotice(majority)] = advisePairSetting(majority);
    return [`${capitalise(advice)}.`];
  }
  const isBlocked = missing.length > 0 && missing.every(({ cause }) => cause === "unreachable");
  if (!isBlocked || unmet.length === 0) return [];
  return [`Use --confirm ${holders.length} to succeed with ${pluralise(holders.length, "server")}.`];
}

/** The client learns of other servers only from one that responds, so the rest of the cluster may be running. */
function adviseOtherHosts({ accepted, denial }: UploadStatus): readonly string[] {
  return accepted.length > 0 || denial !== null
    ? []
    : [
        "The client tried only the hosts that you named. Other servers may be running: name several with -m, and add --confirm majority.",
      ];
}

/**
 * Names the reachable servers whose hook result is unknown. The client stops at the first failures, so a server that is
 * absent from the list of failures has not necessarily passed. A failed canary reverts every server regardless.
 */
function describeUnreportedServers(upload: UploadStatus, names: ServerNames): readonly string[] {
  const { survey, finished, holders } = upload;
  const failures = hookFailuresOf(upload);
  if (finished?.offer?.canary !== undefined || upload.assetsOf !== undefined || failures.length === 0)
    return [];
  const reported = [...holders, ...[...failures, ...rejectionsOf(upload)].map(({ server }) => server)];
  const hasReported = (server: NamedServer): boolean =>
    upload.hooks.has(server.machine ?? "") || reported.some((other) => isSameServer(server, other));
  // The survey adds servers that the upload had not discovered when it ended.
  const unreported = [
    ...upload.missing.filter((server) => withSurvey(server, survey).cause !== "unreachable"),
    ...survey.filter(({ answered, isConfigured }) => answered && isConfigured !== false),
  ].filter((server) => !hasReported(server));
  return unreported.length === 0
    ? []
    : [`${names.list(unreported)} had not reported a result when the client stopped waiting.`];
}

function serverRows(upload: UploadStatus, context: UploadContext, names: ServerNames): readonly string[] {
  const { finished, holders, survey } = upload;
  const { isBrief, nowMs } = context;
  const isSuccess = finished?.ok === true;
  // If the upload was rejected, list only the unreachable servers in rows of their own. For the others, the final line
  // already names the live version.
  const isRejected =
    finished !== null && !finished.ok && (finished.why !== "deadline" || hasEnded(deriveOutcome(upload)));
  const outstanding = outstandingServersOf(upload)
    .filter(({ refusal }) => refusal === null)
    .map((server) => withSurvey(server, survey))
    .filter(({ cause }) => !isRejected || cause === "unreachable");
  const waiting = new Set(outstanding.map((server) => names.of(server)));
  const live =
    holders.length === 0 ? upload.received.map(printable) : holders.map((server) => names.of(server));
  const rows = [
    ...(isRejected || isBrief ? [] : live.filter((name) => !waiting.has(name))).map((name) => ({
      name,
      state: LIVE,
    })),
    ...outstanding.map((server) => {
      const willCatchUp =
        isSuccess &&
        upload.minority === undefined &&
        server.cause === "unreachable" &&
        describeUnusualOutage(server) === null &&
        upload.diagnostics.authFailureAt(server.address) === null;
      const state =
        describeMissingServer(server, names, nowMs, upload.diagnostics) +
        (willCatchUp ? "; it will catch up when it returns" : "");
      return { name: names.of(server), state };
    }),
  ].toSorted((a, b) => compareNames(a.name, b.name));
  const cells =
    rows.length <= SERVER_ROWS_MAX
      ? rows.map(({ name, state }) => [name, state])
      : [...groupBy(rows, ({ state }) => state.replace(/ \(.*?\)| at \d+%/, ""))].map(([state, group]) =>
          group.length === 1
            ? [group[0]?.name ?? "", group[0]?.state ?? ""]
            : [
                pluralise(group.length, "server"),
                state === LIVE ? state : `${state}: ${joinNames(group.map(({ name }) => name))}`,
              ],
        );
  return alignColumns(cells).map((row) => `  ${row}`);
}

/** Marks a server as unreachable if the later survey found it down, since the upload may have ended before noticing. */
function withSurvey(server: OutstandingServer, survey: readonly SurveyedServer[]): OutstandingServer {
  const surveyedServer = survey.find(
    ({ addresses }) => server.address !== null && addresses.includes(server.address),
  );
  if (surveyedServer === undefined || surveyedServer.answered || surveyedServer.denial !== null)
    return server;
  return { ...server, cause: "unreachable", silence: surveyedServer.silence ?? server.silence };
}

function describeDeployment(upload: UploadStatus, elapsedMs: number, context: UploadContext): string {
  const { label, operation } = context;
  const id = shortId(upload.image);
  const result = `on ${coverageOf(upload)} in ${formatDuration(elapsedMs)}`;
  if (operation !== null) return `${describeSuccess(operation)} ${result}.`;
  const sent = upload.bytes === 0 ? "nothing new to upload" : `${formatBytes(upload.bytes)} uploaded`;
  return `Deployed ${id} to ${label} ${result} (${describeTraffic(upload) ?? sent}).`;
}

function describeInterruption(upload: UploadStatus, { label }: UploadContext, names: ServerNames): string {
  const id = shortId(upload.image);
  const holders = holderCount(upload);
  if (holders > 0) {
    const total = Math.max(upload.missing.length, upload.waitingFor.length) + holders;
    return `Interrupted: ${label} has ${id} on ${holders} of ${pluralise(total, "server")}. The deployment continues without this client.`;
  }
  const complete = [...upload.whole].filter((address) => !upload.rejected.has(address));
  if (complete.length > 0) {
    const servers = names.list(complete.map(serverAt));
    return `Interrupted: ${id} was uploaded to ${servers}, so the deployment continues without this client. To cancel it, run \`ciruela release stop -d ${shellQuote(upload.path)} HOST\`.`;
  }
  return `Interrupted: no server has confirmed ${id} for ${label} yet. Check \`ciruela status -d ${shellQuote(upload.path)}\`, or run the command again.`;
}
