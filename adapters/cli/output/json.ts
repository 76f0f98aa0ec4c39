/** The reporter for `--json`, which prints one object per line on stdout. The last object has the type `result`. */
import { unreachable } from "../../../kernel/assert.ts";
import type { Report } from "../../../kernel/report.ts";
import { EXIT } from "../exit.ts";
import { createFacts, type Facts, learn, outstandingOf, tellOnce, type UploadFacts } from "./facts.ts";
import { type JsonObject, jsonObject, lineOfObject, type Members, type Part } from "./objects.ts";
import type { Output } from "./output.ts";
import { type Reason, type WARNING_REASONS, wordsOf } from "./reasons.ts";
import { rescanSentence } from "./rescan.ts";
import {
  failureSentence,
  clocksSentence,
  interruptedSentences,
  slowClockSentence,
  sourceSentence,
  unreachableSentence,
} from "./sentences.ts";
import { missingObject, relayObject } from "./servers.ts";
import { type ErrorDetails, type Voice, withFail } from "./voice.ts";
import { membershipSentence, waitingSentences } from "./waiting.ts";

export type JsonOptions = {
  readonly version: string;
  readonly stdout: Output;
  readonly progressMs: number;
  /** If true, the final result object lists the uploads. */
  readonly uploads: boolean;
};

export function createJson({ version, stdout, progressMs, uploads }: JsonOptions): Voice {
  const facts = createFacts();
  let publicKeys: readonly string[] = [];
  let failure: { readonly reason: string; readonly message: string } | null = null;
  const say = (object?: JsonObject | null): void => {
    if (object) stdout.write(lineOfObject(object));
  };
  const trouble = (reason: string, message: string, more: ErrorDetails = {}) => {
    failure ??= { reason, message };
    say(jsonObject("error", { reason, message, ...more }));
  };
  return withFail({
    progressMs,
    keys(keys) {
      publicKeys = keys;
    },
    report(report) {
      learn(facts, report);
      if (report.type === "error")
        return trouble(report.code, sourceSentence(report), { source: report.source });
      // These reports are summarised in the final result object instead of being printed separately.
      if (report.type === "finished" || report.type === "whole" || report.type === "hooks") return;
      if (report.type === "fetching") return; // `ciruela get` prints its own download progress.
      if (report.type === "slow_clock" && !tellOnce(facts, report.type)) return;
      if (report.type === "unreachable" && !tellOnce(facts, `${report.cluster} ${report.host}`)) return;
      say(objectOf(report, publicKeys));
    },
    data: (_, object) => say(object),
    bytes: (_, object) => say(object?.()),
    note: (_, object) => say(object),
    error: trouble,
    interrupted: (signal) => trouble("interrupted", interruptedSentences(facts, signal).join("\n")),
    result(status, elapsedMs) {
      // Omit recorded errors if the command succeeded, for example because other servers responded or accepted the
      // upload.
      const why = status === EXIT.ok ? null : failure;
      if (uploads) say(jsonObject("result", { version, ...resultOf(status, elapsedMs, facts), ...why }));
      else say(jsonObject("result of reading", { version, status, elapsed_ms: elapsedMs, ...why }));
    },
  });
}

/** The report types that are printed as a JSON object of their own. */
type Told = Exclude<Report, { type: "error" | "finished" | "fetching" | "hooks" | "whole" }>;

function objectOf(report: Told, publicKeys: readonly string[]): JsonObject {
  switch (report.type) {
    case "scan": {
      const { source, bytes, bytesTotal, files } = report;
      return jsonObject("scan", { done: false, source, bytes, bytes_total: bytesTotal, files });
    }
    case "rescan": {
      const reason: keyof typeof WARNING_REASONS = "source_rescanned";
      return jsonObject("warning", { reason, message: rescanSentence(report) });
    }
    case "scanned": {
      const { bytes, closedCount, ...rest } = report;
      const sizes = { closed_count: closedCount, bytes, bytes_total: bytes };
      return jsonObject("scan", { done: true, ...rest, ...sizes });
    }
    case "progress": {
      const {
        bytesTotal,
        bytesPerSecond: rate,
        remainingMs,
        waitingFor,
        held = null,
        unmet: _,
        ...rest
      } = report;
      const measured = {
        bytes_total: bytesTotal,
        percent: held,
        bytes_per_second: rate,
        remaining_ms: remainingMs,
      };
      return jsonObject("progress", { ...rest, ...measured, waiting_for: waitingFor });
    }
    case "waiting": {
      const message = waitingSentences(report, report.servers).join("\n");
      return jsonObject("waiting", { ...report, servers: report.servers.map(missingObject), message });
    }
    case "membership": {
      const { machine, address, hostname } = report.server;
      const message = membershipSentence(report);
      return jsonObject("membership", { ...report, machine_id: machine, address, hostname, message });
    }
    case "received": {
      const { machine, waitingFor, ...rest } = report;
      return jsonObject("received", { ...rest, machine_id: machine, waiting_for: waitingFor });
    }
    case "rejected":
      return jsonObject("rejected", { ...report, ...adviceOn(report.reason, publicKeys) });
    case "aborted": {
      const { machine, ...rest } = report;
      const advice = adviceOn(report.reason, publicKeys);
      return jsonObject("aborted", { ...rest, machine_id: machine, ...advice });
    }
    case "unreachable": {
      const { cluster, host } = report;
      const reason: Reason = "unreachable";
      return jsonObject("error", { cluster, host, reason, message: unreachableSentence(report) });
    }
    case "slow_clock": {
      const { type: reason, behindMs } = report;
      return jsonObject("warning", { reason, message: slowClockSentence(report), behind_ms: behindMs });
    }
    case "clocks": {
      const { cluster, path, host, hostname, aheadMs, wall, wrong } = report;
      const times = { server_time: timeText(wall + aheadMs), client_time: timeText(wall), wrong };
      const reason: keyof typeof WARNING_REASONS = "clocks_differ";
      const message = clocksSentence(report);
      return jsonObject("warning", { reason, message, cluster, path, host, hostname, ...times });
    }
    case "accepted":
      return jsonObject("accepted", report);
    case "confirmed":
      return jsonObject("confirmed", { ...report, ...relayObject(report) });
    case "safe":
      return jsonObject("safe", report);
    default:
      return unreachable(report);
  }
}

function timeText(ms: number): string {
  return new Date(ms).toISOString();
}

function adviceOn(
  reason: string,
  publicKeys: readonly string[],
): Pick<Members<"rejected">, "message" | "keys"> {
  const message = wordsOf(reason);
  return {
    ...(message === null ? {} : { message }),
    ...(reason === "signature_mismatch" ? { keys: publicKeys } : {}),
  };
}

function resultOf(status: number, elapsedMs: number, facts: Facts): Omit<Members<"result">, "version"> {
  const uploads = [...facts.uploads.values()];
  const [first] = uploads;
  const only = uploads.length === 1 && first !== undefined ? first : null;
  return {
    ok: status === EXIT.ok,
    status,
    partial: status !== EXIT.ok && uploads.some((upload) => upload.finished?.ok === true),
    elapsed_ms: elapsedMs,
    bytes: uploads.reduce((sum, { bytes }) => sum + bytes, 0),
    ...(only === null ? {} : { cluster: only.cluster, path: only.path, image: only.image }),
    ...(status !== EXIT.ok && only?.finished
      ? { reason: only.finished.why, message: failureSentence(only) }
      : {}),
    uploads: uploads.map(uploadOf),
  };
}

function uploadOf(upload: UploadFacts): Part<"upload"> {
  const { cluster, path, image, bytes, accepted, received, confirmed, safe, finished } = upload;
  return {
    cluster,
    path,
    image,
    ok: finished?.ok === true,
    reason: finished?.why ?? "unfinished",
    bytes,
    accepted,
    rejected: Object.fromEntries(upload.rejected),
    aborted: Object.fromEntries(upload.aborted),
    received,
    confirmed,
    ...(upload.relayed.size === 0 ? {} : { relayed: Object.fromEntries(upload.relayed) }),
    safe,
    holders: upload.holders.map(({ machine, address, hostname }) => ({
      machine_id: machine,
      address,
      hostname,
      hooks: upload.hooks.get(machine ?? "") ?? null,
    })),
    missing: outstandingOf(upload).map(missingObject),
    servers: finished?.known ?? received.length,
    elapsed_ms: finished?.elapsedMs ?? null,
  };
}
