/**
 * Accumulates the uploader's reports into the current state of each upload to each cluster. All output formats render
 * this state.
 */
import type { ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import type {
  OutstandingServer,
  UploaderReport,
  UploadSubject,
} from "../../../kernel/boundary/upload-events.ts";
import { ConnectionDiagnostics, type AccessDenial } from "../connection/diagnostics.ts";
import {
  createUploadRecord,
  holderCount,
  recordReport,
  type UploadRecord,
} from "../../../kernel/client/outcome/upload-record.ts";
import type { SurveyedServer } from "../../../kernel/client/survey/survey.ts";
import type { ReportOf } from "./report-types.ts";

export type UploadStatus = UploadRecord<
  SurveyedServer & Pick<OutstandingServer, "isUnlisted"> & { readonly denial: AccessDenial | null }
> & {
  /** Why authentication with the cluster failed, if it did. */
  denial: string | null;
  /** Set for the first step of `retain`, whose reports omit the servers that have accepted or received it. */
  readonly isInterim?: true;
  /** Set for an append that no majority has confirmed. The other servers may already have a different version. */
  minority?: ReportOf<"minority">;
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
  recordReport(upload, report);
  if (report.type === "minority") upload.minority = report;
  if (report.type === "finished")
    for (const { cluster, host } of state.connectionFailures.values())
      if (cluster === upload.cluster) upload.denial ??= state.diagnostics.describeAuthFailure(host);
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

/**
 * Returns the number of the path's servers. `finished.known` omits servers that rejected the upload immediately or that
 * no peer has seen, so the lists can be longer.
 */
export function serverCount(upload: UploadStatus): number {
  const members = upload.missing.filter(({ isUnlisted }) => isUnlisted !== true);
  const surveyed = upload.survey.filter((each) => each.isConfigured !== false && each.isUnlisted !== true);
  return Math.max(
    upload.finished?.known ?? 0,
    upload.minority?.total ?? 0,
    surveyed.length,
    holderCount(upload) + members.length,
  );
}

export function uploadKeyOf({ cluster, path }: Omit<UploadSubject, "image">): string {
  return `${cluster}\n${path}`;
}

function getOrCreateUpload(state: OutputState, subject: UploadSubject): UploadStatus {
  const name = uploadKeyOf(subject);
  const existing = state.uploads.get(name);
  if (existing?.image === subject.image) return existing; // A different image means that `--redo` started a new upload.
  const upload: UploadStatus = {
    ...createUploadRecord(subject, state.sizes.get(subject.image)),
    ...(state.interimPaths.has(subject.path) && { isInterim: true }),
    denial: null,
    diagnostics: state.diagnostics,
  };
  state.uploads.set(name, upload);
  return upload;
}
