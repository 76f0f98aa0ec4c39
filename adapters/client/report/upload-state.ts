/**
 * Accumulates the uploader's reports into the current state of each upload to each cluster. All output formats render
 * this state.
 */
import type { HookReport } from "../../../kernel/core/model/hook-report.ts";
import type { Address, ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import type {
  OutstandingServer,
  UploaderReport,
  UploadSubject,
} from "../../../kernel/boundary/upload-events.ts";
import { ConnectionDiagnostics, type AccessDenial } from "../connection/diagnostics.ts";
import type { SurveyedServer } from "../../../kernel/client/survey/survey.ts";
import { isOutcomeUnknown } from "./notices/voter-messages.ts";
import type { ReportOf } from "./report-types.ts";

/** Returns the fields that each progress report replaces. Those that it omits have their initial values. */
function progressOf(report: Partial<Omit<ReportOf<"progress">, "type">>) {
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

export type UploadStatus = ReturnType<typeof progressOf> & {
  readonly cluster: string;
  readonly path: VPath;
  readonly image: ImageId;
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
  finished: (ReportOf<"finished"> & { readonly isSignedAgain?: true }) | null;
  /** The state of the servers after a failure. Empty if no survey was made. */
  survey: readonly (SurveyedServer &
    Pick<OutstandingServer, "isUnlisted"> & { readonly denial: AccessDenial | null })[];
  /** Why authentication with the cluster failed, if it did. */
  denial: string | null;
  readonly diagnostics: ConnectionDiagnostics;
};

export type OutputState = {
  readonly diagnostics: ConnectionDiagnostics;
  readonly uploads: Map<string, UploadStatus>;
  /** The paths whose deployment with `retain` has begun its first step, but not its second. */
  readonly interimPaths: Set<VPath>;
  /**
   * Keys of the messages that were already printed and must not repeat, such as a scan result or an unreachable host.
   */
  readonly printedKeys: Set<string>;
  /**
   * The size in bytes of each scanned image. It serves as the number of bytes to upload until the first progress report
   * arrives.
   */
  readonly sizes: Map<ImageId, number>;
  /** The latest progress of each source that is being scanned. */
  readonly scans: Map<string, ReportOf<"scan">>;
  /** The latest failure to connect to each host. */
  readonly connectionFailures: Map<string, ReportOf<"unreachable">>;
};

export function createOutputState(diagnostics = new ConnectionDiagnostics()): OutputState {
  return {
    diagnostics,
    uploads: new Map(),
    interimPaths: new Set(),
    printedKeys: new Set(),
    sizes: new Map(),
    scans: new Map(),
    connectionFailures: new Map(),
  };
}

/** Returns true the first time it is called with a given key, so that the caller prints a message only once. */
export function shouldPrintOnce(state: OutputState, key: string): boolean {
  if (state.printedKeys.has(key)) return false;
  state.printedKeys.add(key);
  return true;
}

/** Applies a report to the state. Returns the upload that it concerns, or null if it does not concern an upload. */
export function applyReport(state: OutputState, report: UploaderReport): UploadStatus | null {
  if (report.type === "scan") state.scans.set(report.source, report);
  if (report.type === "error") state.scans.clear();
  if (report.type === "scanned") {
    state.scans.delete(report.source);
    state.sizes.set(report.image, report.bytes);
  }
  if (report.type === "unreachable") state.connectionFailures.set(`${report.cluster} ${report.host}`, report);
  if (!("cluster" in report && "image" in report)) return null;
  const upload = getOrCreateUpload(state, report);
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
      for (const { cluster, host } of state.connectionFailures.values())
        if (cluster === upload.cluster) upload.denial ??= state.diagnostics.describeAuthFailure(host);
      upload.isOutcomeUnknown = isOutcomeUnknown(report);
      break;
  }
  return upload;
}

/**
 * Returns the servers to list as missing. Unconfirmed servers are included only while the upload is running or after a
 * timeout.
 */
export function outstandingServersOf({
  missing,
  unconfirmed,
  finished,
}: UploadStatus): readonly OutstandingServer[] {
  return finished === null || finished.why === "deadline" ? [...missing, ...unconfirmed] : missing;
}

export function holderCount({ holders, received }: UploadStatus): number {
  return holders.length === 0 ? received.length : holders.length;
}

/**
 * Returns the number of the path's servers. `finished.known` omits servers that rejected the upload immediately or that
 * no peer has seen, so the lists can be longer.
 */
export function serverCount(upload: UploadStatus): number {
  const members = upload.missing.filter(({ isUnlisted }) => isUnlisted !== true);
  const surveyed = upload.survey.filter((each) => each.isConfigured !== false && each.isUnlisted !== true);
  return Math.max(upload.finished?.known ?? 0, surveyed.length, holderCount(upload) + members.length);
}

function getOrCreateUpload(state: OutputState, { cluster, path, image }: UploadSubject): UploadStatus {
  const name = `${cluster}\n${path}`;
  const existing = state.uploads.get(name);
  if (existing?.image === image) return existing; // A different image means that `--redo` started a new upload.
  const upload: UploadStatus = {
    cluster,
    path,
    image,
    ...progressOf({ bytesTotal: state.sizes.get(image) ?? 0 }),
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
    denial: null,
    diagnostics: state.diagnostics,
  };
  state.uploads.set(name, upload);
  return upload;
}
