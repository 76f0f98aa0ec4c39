/** Collects the rejections and hook failures of an upload, and tells causes from their consequences. */
import type { HookEvent } from "../../core/model/hook-events.ts";
import { AFTER_FAILED, CHECK_REFUSED, failedEvent } from "../../core/model/hook-report.ts";
import { REMOVAL_REASONS } from "../../core/model/record-reasons.ts";
import { type NamedServer, serverAt } from "./server-identity.ts";
import type { UploadRecord } from "./upload-record.ts";

export const CANARY_FAILED = "canary_failed";
export const TAKEN_BACK = "taken_back";
export const SUPERSEDED: readonly string[] = ["superseded_by_newer", "older_than_present"];
export const REMOVED: readonly string[] = REMOVAL_REASONS;
/** Reason codes that merely result from a failed hook, and are omitted when the hook failure itself is reported. */
const HOOK_CONSEQUENCES = [CHECK_REFUSED, AFTER_FAILED, CANARY_FAILED, TAKEN_BACK];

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
  /** How the hook ended, or null if only a survey has revealed the failure. */
  readonly how: string | null;
  readonly output: string;
};

/** Returns the servers that rejected or aborted an upload and did not receive the version later. */
export function rejectionsOf(upload: UploadRecord): readonly ServerRejection[] {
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
export function unexplainedRejectionsOf(upload: UploadRecord): readonly ServerRejection[] {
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

export function hookFailuresOf(upload: UploadRecord): readonly HookFailure[] {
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
    return [{ event: isRejected ? "check" : "after", server, how: null, output: "" }];
  });
  return [...reported, ...surveyed];
}
