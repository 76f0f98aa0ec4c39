/**
 * The last lines of plain output: one for each upload, with its outcome and the cause of a failure.
 *
 * The frozen lines of `messages.ts` call every failure a network error, so these are the ones that a reader of a log
 * relies on. They must not contain the phrases that scripts search for, such as `rejected by` or `fetched from`.
 */
import { unreachable } from "../../../../kernel/core/base/assert.ts";
import type { UploadEndReason } from "../../../../kernel/boundary/upload-events.ts";
import { pluralise } from "../../../plural.ts";
import { EXIT } from "../../session/exit-status.ts";
import { describeAuthFailure } from "../notices/auth-failures.ts";
import { formatServerName } from "../notices/server-descriptions.ts";
import { UPLOAD_OUTCOME_TEXTS, uploadReasonMeaningOf } from "../reason-codes.ts";
import {
  type ConnectionFailure,
  type CommandOutcome,
  hasConflictError,
  isAuthenticationError,
} from "../terminal/command-summary.ts";
import {
  CANARY_FAILED,
  hookFailuresOf,
  rejectionsOf,
  TAKEN_BACK,
  unexplainedRejectionsOf,
} from "../terminal/failure-causes.ts";
import { groupBy, joinWithAnd } from "../terminal/format.ts";
import { coverageOf, serverNamesOf } from "../terminal/upload-summary.ts";
import { printable, shortId } from "../text-formatting.ts";
import { holderCount, outstandingServersOf, type UploadStatus } from "../upload-state.ts";
import { formatUploadName } from "./messages.ts";

/** Returns no lines if the command was interrupted, or if an error message has already stated the outcome. */
export function formatOutcomeLines(run: Omit<CommandOutcome, "contextOf" | "hasScanned">): readonly string[] {
  const { status, uploads, errors, connectionFailures } = run;
  if (run.isInterrupted) return [];
  if (uploads.length === 0) {
    const denial = run.isDeployment && errors.every(isAuthenticationError) ? describeAuthFailure() : null;
    return status === EXIT.ok || denial === null ? [] : [`error: nothing was deployed: ${denial}`];
  }
  const hasSeveralClusters = uploads.some(({ cluster }) => cluster !== uploads[0]?.cluster);
  const labelOf = (upload: UploadStatus): string =>
    hasSeveralClusters ? formatUploadName(upload) : printable(upload.path);
  const successes = uploads.flatMap((upload) =>
    upload.finished?.ok === true ? formatSuccess(upload, labelOf(upload)) : [],
  );
  if (status === EXIT.ok) return successes;
  const failures = uploads.flatMap((upload) => {
    if (upload.finished?.ok !== false) return [];
    const cause = describeCause(upload, upload.finished.why, connectionFailures);
    return `${describeFailedState(upload, labelOf(upload))}: ${cause}`;
  });
  if (failures.length === 0 || hasConflictError(errors)) return [];
  const total =
    uploads.length === 1 ? "" : `; ${failures.length} of ${pluralise(uploads.length, "deployment")} failed`;
  return [
    ...successes,
    ...failures.map((text, at) => `error: ${text}${at === failures.length - 1 ? total : ""}`),
  ];
}

function formatSuccess(upload: UploadStatus, label: string): string {
  const id = shortId(upload.image);
  return holderCount(upload) === 0
    ? `Skipped ${id}: ${label} already has another version.`
    : `Deployed ${id} to ${label} on ${coverageOf(upload)}.`;
}

/** Says where a version is after its upload has failed, without claiming more than the servers reported. */
function describeFailedState(upload: UploadStatus, label: string): string {
  const { finished, accepted, rejected, holders } = upload;
  const id = shortId(upload.image);
  const reasons = rejectionsOf(upload).map(({ reason }) => reason);
  if (reasons.includes(CANARY_FAILED) || reasons.includes(TAKEN_BACK))
    return `the rollout of ${id} to ${label} was cancelled`;
  if (holderCount(upload) > 0) {
    const names = holders.length === 0 ? "" : ` (${serverNamesOf(upload).list(holders)})`;
    return `${id} was deployed to ${label} on ${coverageOf(upload)}${names}, but the deployment failed`;
  }
  // A server that accepted the upload may finish it without this client, unless another one has rejected the version.
  const mayContinue = finished?.why !== "rejected" && accepted.some((address) => !rejected.has(address));
  return mayContinue || upload.isOutcomeUnknown
    ? `no server has confirmed ${id} for ${label}`
    : `${id} was not deployed to ${label}`;
}

function describeCause(
  upload: UploadStatus,
  why: UploadEndReason,
  connectionFailures: readonly ConnectionFailure[],
): string {
  const rejections = describeRejections(upload);
  switch (why) {
    case "received":
    case "rejected":
    case "hook":
      return rejections.length > 0
        ? rejections.join("; ")
        : UPLOAD_OUTCOME_TEXTS[why === "hook" ? why : "rejected"];
    case "deadline":
      return [...rejections, describeDeadline(upload)].join("; ");
    case "unreachable": {
      if (upload.accepted.length > 0) return "the connection to the servers was lost";
      const hosts = connectionFailures.filter(({ cluster }) => cluster === upload.cluster);
      return hosts.flatMap(({ host }) => describeAuthFailure(host) ?? [])[0] ?? "no server is reachable";
    }
    case "source":
      return "the source changed during the upload";
    case "may_not_read":
    case "no_majority":
    case "canary_left":
      return UPLOAD_OUTCOME_TEXTS[why];
    default:
      return unreachable(why);
  }
}

/** Returns one phrase for each failed hook, and for each reason code that is not merely a consequence of one. */
function describeRejections(upload: UploadStatus): readonly string[] {
  const names = serverNamesOf(upload);
  const hooks = groupBy(hookFailuresOf(upload), ({ event, how }) => `${event} ${how}`);
  const reasons = groupBy(unexplainedRejectionsOf(upload), ({ reason }) => reason);
  return [
    ...[...hooks.values()].map((group) => {
      const servers = names.list(group.map(({ server }) => server));
      return `the ${group[0]?.event} hook failed on ${servers} (${printable(group[0]?.how ?? "")})`;
    }),
    ...[...reasons].map(([reason, group]) => {
      // A server's own explanation is more specific than the meaning of its reason code.
      const [meaning = uploadReasonMeaningOf(reason) ?? "the version was rejected"] = group.flatMap(
        ({ server, detail }) =>
          detail === undefined ? [] : `${formatServerName(server)}: ${printable(detail)}`,
      );
      return `${meaning} (${printable(reason)} from ${names.list(group.map(({ server }) => server))})`;
    }),
  ];
}

function describeDeadline(upload: UploadStatus): string {
  const names = serverNamesOf(upload);
  const awaited = outstandingServersOf(upload).filter(({ refusal }) => refusal === null);
  const parts = [...groupBy(awaited, ({ cause }) => cause === "unreachable")].map(([isDown, servers]) => {
    const verb = isDown ? `${servers.length === 1 ? "was" : "were"} unreachable` : "had not confirmed it";
    return `${names.list(servers)} ${verb}`;
  });
  return `the deadline passed ${parts.length === 0 ? "before enough servers had confirmed it" : `while ${joinWithAnd(parts)}`}`;
}
