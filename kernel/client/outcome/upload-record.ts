/** Accumulates the reports of one upload to one cluster. Its outcome is derived from this record alone. */
import type { UploaderReport, UploadProgress, UploadSubject } from "../../boundary/upload-events.ts";
import type { HookReport } from "../../core/model/hook-report.ts";
import type { Address, ImageId, VPath } from "../../core/model/ids.ts";
import type { SurveyedServer } from "../survey/state.ts";
import { isConflict } from "../upload/replace-outcome.ts";
import { isSameServer } from "./server-identity.ts";
import { buildIdOfTree } from "../deployment/build-ids.ts";
import type { Continuation, DeploymentNotice } from "../deployment/outcome.ts";

type ReportOf<Type extends UploaderReport["type"]> = Extract<UploaderReport, { readonly type: Type }>;

/** Returns the fields that each progress report replaces. Those that it omits have their initial values. */
function progressOf(report: Partial<UploadProgress>) {
  return {
    bytes: report.bytes ?? 0,
    bytesTotal: report.bytesTotal ?? 0,
    changedBytes: report.changedBytes ?? 0,
    sentBytes: report.sentBytes ?? 0,
    /** Percentage of the image's new data that has reached at least one server, or null if that is not known yet. */
    held: report.held ?? null,
    bytesPerSecond: report.bytesPerSecond ?? 0,
    remainingMs: report.remainingMs ?? null,
    /** Names of the servers that have all blocks of the image. */
    received: report.received ?? [],
    waitingFor: report.waitingFor ?? [],
    /** The servers that have the image, identified by machine ID, address and host name. */
    holders: report.holders ?? [],
    /** Servers that do not have the image, including those that the upload does not wait for. */
    missing: report.missing ?? [],
    /** Servers that have the image, but whose confirmation `--confirm` is still waiting for. */
    unconfirmed: report.unconfirmed ?? [],
    /** The rules for early success (finishing before every server has the image) that the upload does not satisfy yet. */
    unmet: report.unmet ?? [],
    ...(report.majority && { majority: report.majority }),
  };
}

/** `isSignedAgain` marks an upload of a kept version, and `isRollback` one by `rollback` or `release stop`. */
export type SigningFacts = { readonly isSignedAgain?: true; readonly isRollback?: boolean };

export type UploadRecord<Server extends SurveyedServer = SurveyedServer> = ReturnType<typeof progressOf> & {
  readonly cluster: string;
  readonly path: VPath;
  readonly image: ImageId;
  /** If the image is an interim one, the ID of the build whose assets it adds to the live version. */
  assetsOf?: ImageId;
  /** Set once `--rollback-on-failure` has undone the upload. */
  isUndone?: true;
  /** The version that `--rollback-on-failure` has signed again, whether or not the servers have accepted it. */
  restored?: ImageId;
  /** Addresses of the servers that accepted the upload, in the order in which they responded. */
  readonly accepted: Address[];
  /** The reason code from each server that rejected the upload, keyed by address. */
  readonly rejected: Map<string, string>;
  /** The command with which another user can approve a rejected upload. */
  approval?: { readonly command: string; readonly images: readonly string[] };
  /** The reason code from each server that aborted its download, keyed by server name. */
  readonly aborted: Map<string, string>;
  /** The full report from each server that aborted its download, keyed by machine ID. */
  readonly abortReports: Map<string, ReportOf<"aborted">>;
  /** Addresses of the servers that confirmed, when queried, that they have the image. */
  readonly confirmed: string[];
  /** For each server whose confirmation arrived through a relay, maps its address to that relay. */
  readonly relayed: Map<string, string>;
  /** Addresses of the servers that have all blocks, whether or not the version is live on them yet. */
  readonly whole: Set<Address>;
  servers: number;
  safe: boolean;
  /** The hook results that each server reported, keyed by machine ID. */
  readonly hooks: Map<string, HookReport>;
  /** How each receipt arrived, keyed by machine ID. One that a peer forwarded may omit the hook results. */
  readonly receipts: Map<string, "direct" | "forwarded">;
  /** True if a conditional change has ended, but may still take effect. */
  isOutcomeUnknown: boolean;
  finished: (ReportOf<"finished"> & SigningFacts) | null;
  /** The state of the servers after a failure. Empty if no survey was made. */
  survey: readonly Server[];
};

export function createUploadRecord(
  { cluster, path, image }: UploadSubject,
  bytesTotal = 0,
): UploadRecord<never> {
  return {
    cluster,
    path,
    image,
    ...progressOf({ bytesTotal }),
    accepted: [],
    rejected: new Map(),
    aborted: new Map(),
    abortReports: new Map(),
    confirmed: [],
    relayed: new Map(),
    whole: new Set(),
    servers: 0,
    safe: false,
    hooks: new Map(),
    receipts: new Map(),
    isOutcomeUnknown: false,
    finished: null,
    survey: [],
  };
}

export function recordReport(upload: UploadRecord, report: UploaderReport): void {
  if ("hooks" in report && report.hooks) upload.hooks.set(report.machine, report.hooks);
  switch (report.type) {
    case "accepted":
      if (!upload.accepted.includes(report.host)) upload.accepted.push(report.host);
      upload.rejected.delete(report.host);
      break;
    case "rejected":
      upload.rejected.set(report.host, report.reason);
      if (report.command !== undefined)
        upload.approval = { command: report.command, images: report.images ?? [] };
      break;
    case "received":
      upload.received = [...upload.received, report.host];
      upload.waitingFor = report.waitingFor;
      if (report.address !== undefined) {
        const { machine, address, hostname = null } = report;
        upload.holders = [
          ...upload.holders.filter((each) => each.machine !== machine),
          { machine, address, hostname },
        ];
        upload.missing = upload.missing.filter((each) => each.machine !== machine);
      }
      upload.receipts.set(report.machine, report.forwarded ? "forwarded" : "direct");
      upload.aborted.delete(report.host);
      break;
    case "aborted":
      upload.aborted.set(report.host, report.reason);
      upload.abortReports.set(report.machine, report);
      break;
    case "confirmed":
      upload.confirmed.push(report.host);
      if (report.relayedBy !== undefined) upload.relayed.set(report.host, report.relayedBy);
      upload.servers = report.servers;
      upload.unconfirmed = upload.unconfirmed.filter(({ address }) => address !== report.host);
      break;
    case "whole":
      upload.whole.add(report.address);
      break;
    case "safe":
      upload.safe = true;
      break;
    case "progress":
    case "finished":
      delete upload.majority;
      Object.assign(upload, progressOf(report));
      if (report.type === "progress") break;
      upload.finished = report;
      upload.isOutcomeUnknown = isOutcomeUnknown(report);
      break;
  }
}

/** Records the end of a deployment with `retain` in its last upload. */
export function recordSteps(
  upload: UploadRecord,
  { ended, build }: Extract<DeploymentNotice, { kind: "steps_ended" }>,
): void {
  if (ended.kind === "uploaded" && ended.step === "interim") upload.assetsOf = buildIdOfTree(build);
}

/** Returns the final report of a superseded upload whose build has stayed live. */
export function asContinuedReport(
  report: ReportOf<"finished">,
  { holders }: Continuation,
): ReportOf<"finished"> {
  const names = holders.map(({ hostname, address }) => hostname ?? address);
  return {
    ...report,
    ok: true,
    why: "received",
    servers: names,
    received: names,
    waitingFor: [],
    unconfirmed: [],
    unmet: [],
    holders: holders.map(({ machine, address, hostname }) => ({ machine, address, hostname })),
    missing: (report.missing ?? []).filter((each) => !holders.some((holder) => isSameServer(holder, each))),
  };
}

export function holderCount({ holders, received }: UploadRecord): number {
  return holders.length === 0 ? received.length : holders.length;
}

/** Returns true if a conditional change failed without an answer. A server's own rejection needs no such note. */
export function isOutcomeUnknown({ outcome, why, missing = [] }: ReportOf<"finished">): boolean {
  const isExplained =
    why === "rejected" && missing.some(({ refusal }) => refusal !== null && !isConflict(refusal));
  return outcome?.kind === "unknown" && !isExplained;
}
