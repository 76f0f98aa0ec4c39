/** Explains why servers rejected a version or reported a failed hook, with one message for each cause. */
import {
  AFTER_FAILED,
  CHECK_CHANGED,
  CHECK_FAILED,
  CHECK_REFUSED,
  failedEvent,
} from "../../../../kernel/core/model/hook-report.ts";
import type { HookEvent } from "../../../../kernel/core/model/hook-events.ts";
import { needsApproval, REMOVAL_REASONS } from "../../../../kernel/core/model/record-reasons.ts";
import { pluralise } from "../../../plural.ts";
import type { UploadStatus } from "../upload-state.ts";
import { explainUploadReason, uploadReasonMeaningOf } from "../reason-codes.ts";
import { printable } from "../text-formatting.ts";
import { compareNames, groupBy } from "../format.ts";
import { type NamedServer, type ServerNames, serverAt } from "../server-names.ts";
import { describeApproval } from "../notices/record-messages.ts";

export const CANARY_FAILED = "canary_failed";
export const TAKEN_BACK = "taken_back";
export const SUPERSEDED: readonly string[] = ["superseded_by_newer", "older_than_present"];
export const REMOVED: readonly string[] = REMOVAL_REASONS;
/** Reason codes that merely result from a failed hook, and are omitted when the hook failure itself is reported. */
const HOOK_CONSEQUENCES = [CHECK_REFUSED, AFTER_FAILED, CANARY_FAILED, TAKEN_BACK];
/**
 * Maximum number of distinct hook outputs to print. Output often contains a host name or time, so it can differ on
 * every server.
 */
const HOOK_OUTPUTS_MAX = 3;
const INDENT = "    ";

export type ServerRejection = {
  readonly server: NamedServer;
  readonly reason: string;
  /** The server's own explanation of the rejection. */
  readonly detail?: string;
  /** The source file that caused the rejection. */
  readonly file?: string;
};

export type HookFailure = {
  readonly event: HookEvent;
  readonly server: NamedServer;
  readonly how: string;
  readonly output: string;
};

/** Returns the servers that rejected or aborted an upload and did not receive the version later. */
export function rejectionsOf(upload: UploadStatus): readonly ServerRejection[] {
  const { missing, holders, rejected, abortReports, finished } = upload;
  const rejections: ServerRejection[] = missing.flatMap((server) => {
    if (server.refusal === null) return [];
    const abort = abortReports.get(server.machine ?? "");
    return { ...abort, server, reason: server.refusal };
  });
  if (finished?.ok === true) return rejections;
  // Add the rejecting servers that `missing` does not list. It excludes servers that are not configured for the path,
  // and it is empty until the first progress report.
  const listed = new Set([...missing, ...holders].map(({ address }) => address));
  const unlisted = [...rejected]
    .map(([address, reason]) => ({ server: serverAt(address), reason }))
    .filter(({ server }) => !listed.has(server.address));
  // A receipt does not outweigh a removal, which follows it.
  for (const server of holders) {
    const reason = abortReports.get(server.machine ?? "")?.reason ?? rejected.get(server.address ?? "");
    if (reason !== undefined && REMOVED.includes(reason)) rejections.push({ server, reason });
  }
  const isConfigured = rejections.length + holders.length + upload.accepted.length > 0;
  return [...rejections, ...unlisted.filter(({ reason }) => reason !== "no_config" || !isConfigured)];
}

/** Returns the rejections, except for those that merely result from a reported hook failure. */
export function unexplainedRejectionsOf(upload: UploadStatus): readonly ServerRejection[] {
  const failures = hookFailuresOf(upload);
  // A server that rejected the version without sending its hook's result would otherwise not be named at all.
  const isUnnamed = ({ reason, server }: ServerRejection): boolean =>
    reason === CHECK_REFUSED &&
    server.machine !== null &&
    !failures.some((each) => each.server.machine === server.machine);
  return rejectionsOf(upload).filter(
    (each) => failures.length === 0 || !HOOK_CONSEQUENCES.includes(each.reason) || isUnnamed(each),
  );
}

export function hookFailuresOf(upload: UploadStatus): readonly HookFailure[] {
  const servers = new Map([...upload.missing, ...upload.holders].map((server) => [server.machine, server]));
  const reported = [...upload.hooks].flatMap(([machine, report]) => {
    const event = failedEvent(report);
    const { address = null, hostname = null } = upload.abortReports.get(machine) ?? {};
    const server: NamedServer = servers.get(machine) ?? { machine, address, hostname };
    return event === null ? [] : { event, server, how: report.how, output: report.output.trimEnd() };
  });
  // The survey finds the failures whose reports did not reach this client.
  const isOurs = (version: { readonly image: string; readonly timestamp: number } | null): boolean =>
    version?.image === upload.image && version.timestamp === upload.finished?.offer?.timestamp;
  const surveyed = upload.survey.flatMap((server): HookFailure[] => {
    const version = server.versions?.find(isOurs);
    const isRejected = isOurs(server.refused) || version?.isRejected === true;
    const isKnown = reported.some((each) => each.server.machine === server.machine);
    if (isKnown || !(isRejected || version?.afterFailed === true)) return [];
    return [{ event: isRejected ? "check" : "after", server, how: "see the server's log", output: "" }];
  });
  return [...reported, ...surveyed];
}

/** Returns one message, of one or more lines, for each distinct hook failure and rejection reason. */
export function describeFailureCauses(
  upload: UploadStatus,
  names: ServerNames,
  publicKeys: readonly string[],
): readonly (readonly string[])[] {
  const rejections = unexplainedRejectionsOf(upload);
  const byReason = [...groupBy(rejections, ({ reason }) => reason)].toSorted(([a], [b]) =>
    compareNames(a, b),
  );
  return [
    ...describeHookFailures(upload, names),
    ...byReason.map(([reason, group]) => describeRejections(reason, group, names, publicKeys)),
    ...(upload.approval === undefined || upload.finished?.ok === true
      ? []
      : [describeApproval(upload.approval.command)]),
  ];
}

function describeRejections(
  reason: string,
  rejections: readonly ServerRejection[],
  names: ServerNames,
  publicKeys: readonly string[],
): readonly string[] {
  // The command that follows is the remedy for a missing approval.
  const explanation = (needsApproval(reason) ? uploadReasonMeaningOf : explainUploadReason)(reason);
  const servers = names.list(rejections.map(({ server }) => server));
  // For these two reason codes, the hook failure message already includes the details.
  const explained = reason === CHECK_FAILED || reason === CHECK_CHANGED ? [] : rejections;
  const details = [...groupBy(explained, ({ detail, file }) => detail ?? file)].flatMap(([detail, group]) =>
    detail === undefined ? [] : `${names.list(group.map(({ server }) => server))}: ${printable(detail)}`,
  );
  const keys = reason === "signature_mismatch" ? publicKeys.map((key) => `Key tried: ${key}`) : [];
  return [
    `Rejected by ${servers} (${printable(reason)})${explanation === null ? "" : `: ${explanation}`}.`,
    ...[...details.toSorted(compareNames).slice(0, HOOK_OUTPUTS_MAX), ...keys].map((line) => INDENT + line),
  ];
}

function describeHookFailures(upload: UploadStatus, names: ServerNames): readonly (readonly string[])[] {
  const failures = hookFailuresOf(upload);
  const sorted = failures.toSorted((a, b) => compareNames(names.of(a.server), names.of(b.server)));
  const listOf = (group: typeof failures): string => names.list(group.map(({ server }) => server));
  return [...groupBy(sorted, ({ event, how }) => `${event} ${how}`).values()].map((group) => {
    const headline = `The ${group[0]?.event} hook failed on ${listOf(group)} (${printable(group[0]?.how ?? "")})`;
    const outputs = [...groupBy(group, ({ output }) => output)];
    const body = outputs.slice(0, HOOK_OUTPUTS_MAX).flatMap(([output, same]) => {
      const lines = output.split("\n").filter((line) => line.trim() !== "");
      const label = outputs.length > 1 && lines.length > 0 ? [`  Output on ${listOf(same)}:`] : [];
      return [...label, ...lines.map((line) => INDENT + printable(line.replaceAll("\t", INDENT)))];
    });
    const omitted = outputs.length - HOOK_OUTPUTS_MAX;
    if (omitted > 0) body.push(`  ${pluralise(omitted, "more output")} omitted. Use --plain to see all.`);
    return [`${headline}${body.length === 0 ? "." : ":"}`, ...body];
  });
}
