/** The reporter for `--json`, which prints one object per line on stdout. The last object has the type `result`. */
import { unreachable } from "../../../kernel/core/base/assert.ts";
import type { UploaderReport, ServerName } from "../../../kernel/boundary/upload-events.ts";
import { deriveOutcome } from "../../../kernel/client/outcome/derive-outcome.ts";
import { EXIT } from "../session/exit-status.ts";
import {
  createOutputState,
  type OutputState,
  applyReport,
  outstandingServersOf,
  shouldPrintOnce,
  type UploadStatus,
} from "../../client/report/upload-state.ts";
import {
  type JsonObject,
  jsonObject,
  formatJsonLine,
  type JsonFields,
  type NestedJsonFields,
} from "../../client/report/json-schema.ts";
import { describeOutcome } from "../../client/report/outcome/describe-outcome.ts";
import type { ReporterOptions } from "./sync-writer.ts";
import { type ClientErrorCode, explainUploadReason } from "../../client/report/reason-codes.ts";
import { formatUploadFailure, formatInterruption } from "./plain/messages.ts";
import { missingServerToJson, relayToJson } from "../../client/report/notices/server-descriptions.ts";
import { type ErrorDetails, type Reporter, withFail } from "../../client/report/reporter.ts";
import { formatSourceError, formatConnectionFailure } from "../../client/report/notices/upload-messages.ts";
import { ConnectionDiagnostics } from "../../client/connection/diagnostics.ts";
import { warningOf, isWarningReport, isNewWarning } from "../../client/report/notices/upload-warnings.ts";
import { formatMembershipChange, formatWaitingLines } from "../../client/report/notices/waiting-messages.ts";
import { describeCause } from "../../client/report/outcome/describe-cause.ts";

export function createJsonReporter(options: ReporterOptions): Reporter {
  const { version, stdout, progressMs, uploads = false, diagnostics } = options;
  const state = createOutputState(diagnostics);
  let publicKeys: readonly string[] = [];
  let failure: { readonly reason: string; readonly message: string } | null = null;
  const emit = (object?: JsonObject | null): void => {
    if (object) stdout.write(formatJsonLine(object));
  };
  const reportError = (reason: string, message: string, details: ErrorDetails = {}) => {
    failure ??= { reason, message };
    emit(jsonObject("error", { reason, message, ...details }));
  };
  return withFail({
    progressMs,
    uploads: state.uploads,
    interimPaths: state.interimPaths,
    keys(keys) {
      publicKeys = keys;
    },
    report(report) {
      applyReport(state, report);
      if (report.type === "error")
        return reportError(report.code, formatSourceError(report), { source: report.source });
      // These reports are summarised in the final result object instead of being printed separately.
      if (report.type === "finished" || report.type === "whole" || report.type === "hooks") return;
      if (report.type === "fetching") return; // `ciruela get` prints its own download progress.
      if (isWarningReport(report) && !isNewWarning(state, report)) return;
      if (report.type === "unreachable" && !shouldPrintOnce(state, `${report.cluster} ${report.host}`))
        return;
      emit(reportToJson(report, publicKeys, state.diagnostics));
    },
    data: (_, object) => emit(object),
    bytes: (_, object) => emit(object?.()),
    note: (_, object) => emit(object),
    error: reportError,
    interrupted: (signal) => reportError("interrupted", formatInterruption(state, signal).join("\n")),
    result(status, elapsedMs) {
      // If the command succeeded, leave earlier errors out of the result object. It can succeed despite them, for
      // example when other servers accepted the upload.
      const errorFields = status === EXIT.ok ? null : failure;
      if (uploads)
        return emit(
          jsonObject("result", { version, ...buildResult(status, elapsedMs, state), ...errorFields }),
        );
      const commits =
        state.uploads.size > 0 ? { uploads: [...state.uploads.values()].map(uploadToJson) } : {};
      const fields = { version, status, elapsed_ms: elapsedMs, ...commits, ...errorFields };
      emit(jsonObject("result of reading", fields));
    },
  });
}

/** The report types that are printed as a JSON object of their own. */
type PrintableReport = Exclude<
  UploaderReport,
  { type: "error" | "finished" | "fetching" | "hooks" | "whole" }
>;

function reportToJson(
  report: PrintableReport,
  publicKeys: readonly string[],
  diagnostics: ConnectionDiagnostics,
): JsonObject {
  if (isWarningReport(report)) return jsonObject("warning", warningOf(report));
  switch (report.type) {
    case "scan": {
      const { source, bytes, bytesTotal, files } = report;
      const speed = report.bytesPerSecond !== undefined && {
        bytes_per_second: report.bytesPerSecond,
        remaining_ms: report.remainingMs ?? 0,
      };
      return jsonObject("scan", { done: false, source, bytes, bytes_total: bytesTotal, files, ...speed });
    }
    case "scanned": {
      const { bytes, closedCount, ...rest } = report;
      const sizes = { closed_count: closedCount, bytes, bytes_total: bytes };
      return jsonObject("scan", { done: true, ...rest, ...sizes });
    }
    case "progress": {
      const { cluster, path, image, ...progress } = report; // Scripts that search the text expect these fields first.
      return jsonObject("progress", {
        cluster,
        path,
        image,
        ...progress,
        bytes_total: report.bytesTotal,
        changed_bytes: report.changedBytes ?? 0,
        sent_bytes: report.sentBytes ?? 0,
        percent: report.held ?? null,
        bytes_per_second: report.bytesPerSecond,
        remaining_ms: report.remainingMs,
        waiting_for: report.waitingFor,
      });
    }
    case "waiting": {
      const message = formatWaitingLines(report, report.servers, diagnostics).join("\n");
      return jsonObject("waiting", { ...report, servers: report.servers.map(missingServerToJson), message });
    }
    case "membership": {
      const message = formatMembershipChange(report);
      return jsonObject("membership", { ...report, ...serverNameToJson(report.server), message });
    }
    case "received":
      return jsonObject("received", {
        ...report,
        machine_id: report.machine,
        waiting_for: report.waitingFor,
      });
    case "rejected":
      return jsonObject("rejected", { ...report, ...adviceFieldsFor(report.reason, publicKeys) });
    case "aborted": {
      const advice = adviceFieldsFor(report.reason, publicKeys);
      return jsonObject("aborted", { ...report, machine_id: report.machine, ...advice });
    }
    case "unreachable": {
      const { cluster, host } = report;
      const reason: ClientErrorCode = "unreachable";
      return jsonObject("error", {
        cluster,
        host,
        reason,
        message: formatConnectionFailure(report, diagnostics),
      });
    }
    case "confirmed":
      return jsonObject("confirmed", { ...report, ...relayToJson(report) });
    case "accepted":
    case "safe":
      return jsonObject(report.type, report);
    default:
      return unreachable(report);
  }
}

function adviceFieldsFor(
  reason: string,
  publicKeys: readonly string[],
): Pick<JsonFields<"rejected">, "message" | "keys"> {
  const message = explainUploadReason(reason);
  return {
    ...(message === null ? {} : { message }),
    ...(reason === "signature_mismatch" ? { keys: publicKeys } : {}),
  };
}

function buildResult(
  status: number,
  elapsedMs: number,
  state: OutputState,
): Omit<JsonFields<"result">, "version"> {
  const uploads = [...state.uploads.values()];
  const only = uploads.length === 1 ? uploads[0] : undefined;
  return {
    ok: status === EXIT.ok,
    status,
    partial: status !== EXIT.ok && uploads.some((upload) => upload.finished?.ok === true),
    elapsed_ms: elapsedMs,
    bytes: uploads.reduce((sum, { bytes }) => sum + bytes, 0),
    sent_bytes: uploads.reduce((sum, { sentBytes }) => sum + sentBytes, 0),
    ...(only === undefined ? {} : { cluster: only.cluster, path: only.path, image: only.image }),
    ...(status !== EXIT.ok && only?.finished
      ? { reason: only.finished.why, message: formatUploadFailure(only) }
      : {}),
    uploads: uploads.map(uploadToJson),
  };
}

function uploadToJson(upload: UploadStatus): NestedJsonFields<"upload"> {
  const { cluster, path, image, bytes, accepted, received, confirmed, safe, finished } = upload;
  return {
    cluster,
    path,
    image,
    ok: finished?.ok === true,
    reason: finished?.why ?? "unfinished",
    ...(finished?.outcome === undefined ? {} : { outcome: finished.outcome.kind }),
    ...(finished === null ? {} : outcomeToJson(upload)),
    bytes,
    bytes_total: upload.bytesTotal,
    changed_bytes: upload.changedBytes,
    sent_bytes: upload.sentBytes,
    accepted,
    rejected: Object.fromEntries(upload.rejected),
    aborted: Object.fromEntries(upload.aborted),
    received,
    confirmed,
    ...(upload.relayed.size === 0 ? {} : { relayed: Object.fromEntries(upload.relayed) }),
    safe,
    holders: upload.holders.map((server) => ({
      ...serverNameToJson(server),
      hooks: upload.hooks.get(server.machine ?? "") ?? null,
    })),
    missing: outstandingServersOf(upload).map(missingServerToJson),
    servers: finished?.known ?? received.length,
    elapsed_ms: finished?.elapsedMs ?? null,
  };
}

function outcomeToJson(upload: UploadStatus): Partial<NestedJsonFields<"upload">> {
  const outcome = deriveOutcome(upload);
  const live = outcome.live.map(({ server, image }) => ({ ...serverNameToJson(server), image }));
  const { restored, isUndone, finished } = upload;
  // The servers had confirmed the upload before its test failed.
  if (finished?.ok === true && isUndone && restored !== undefined)
    return {
      state: "cancelled",
      cause: "the test has failed",
      may_go_live: false,
      live: live.map((each) => ({ ...each, image: restored })),
      summary: `The deployment to ${upload.path} was rolled back, because its test has failed.`,
    };
  const summary = describeOutcome(upload, upload.path, outcome);
  const cause = upload.finished?.ok === true ? null : describeCause(upload, outcome);
  return { state: outcome.state, cause, may_go_live: outcome.mayGoLive, live, summary };
}

function serverNameToJson({ machine, address, hostname }: ServerName) {
  return { machine_id: machine, address, hostname };
}
