/**
 * Formats the progress and result messages of the plain-text output.
 *
 * Scripts match some lines that 0.6.12 printed, so these must keep their form (see `docs/reference/compatibility.md`):
 * `Ciruela VERSION: read N private keys`, `Done ID. Indexed ...`, `Progress of`, `Upload to`,
 * `Upload error: network error:`, `fetched from` (the servers that have the image), `rejected by` and `N servers left`.
 */
import { failedEvent } from "../../../../kernel/core/model/hook-report.ts";
import type { ServerName } from "../../../../kernel/boundary/upload-events.ts";
import { holderCount } from "../../../../kernel/client/outcome/upload-record.ts";
import {
  type OutputState,
  outstandingServersOf,
  serverCount,
  type UploadStatus,
} from "../../../client/report/upload-state.ts";
import { joinWithAnd } from "../../../client/report/format.ts";
import { UPLOAD_OUTCOME_TEXTS, explainUploadReason } from "../../../client/report/reason-codes.ts";
import {
  formatServerName,
  explainMissingServer,
} from "../../../client/report/notices/server-descriptions.ts";
import {
  formatBytes,
  formatClock,
  formatElapsed,
  formatByteProgress,
  printable,
  quoted,
  truncatedList,
} from "../../../client/report/text-formatting.ts";
import {
  formatUploadName,
  describeInterruptedInterim,
} from "../../../client/report/notices/upload-messages.ts";
import { describeKeyRefusal } from "../../../client/report/outcome/describe-cause.ts";
import { pluralise } from "../../../plural.ts";
import type { ReportOf } from "../../../client/report/report-types.ts";

const NAMES_MAX = 3;
/**
 * Rejection code for a path with another upload in progress. With `--append-weak`, the client waits for that upload to
 * end.
 */
export const UPLOAD_IN_PROGRESS = "already_uploading_different_version";

export const NO_KEY_WARNING =
  "warning: no private key was found, so servers will reject the upload: create one with `ssh-keygen -t ed25519`, or specify one with -i";

export function formatKeyLines(
  version: string,
  publicKeys: readonly string[],
  warnings: readonly string[],
): readonly string[] {
  return [
    ...warnings.map((warning) => `warning: ${printable(warning)}`),
    ...(publicKeys.length === 0 ? [NO_KEY_WARNING] : []),
    `Ciruela ${version}: read ${pluralise(publicKeys.length, "private key")}, listing public:`,
    ...publicKeys.map((key) => `  ${key}`),
  ];
}

export function formatScanResult(report: ReportOf<"scanned">, elapsedMs: number): string {
  const { image, directories, files, links, bytes } = report;
  const counts = `${directories} dirs, ${files} files, ${links} symlinks`;
  return `Done ${image.slice(0, 8)}. Indexed ${counts} (${formatBytes(bytes)}) in ${formatElapsed(elapsedMs)}.`;
}

export function formatScanProgress(scan: ReportOf<"scan">): string {
  const { source, bytes, bytesTotal, bytesPerSecond, remainingMs = 0 } = scan;
  const speed =
    bytesPerSecond === undefined
      ? ""
      : `, ${formatBytes(bytesPerSecond)}/s, ${formatClock(remainingMs)} left`;
  return `Indexing ${quoted(source)}: ${formatByteProgress(bytes, bytesTotal)}${speed}`;
}

/** Formats one line that explains why a server rejected or aborted an upload, and what to do about it. */
export function formatRejection(
  report: ReportOf<"rejected" | "aborted">,
  publicKeys: readonly string[],
): string {
  const verb = report.type === "rejected" ? "rejected by" : "aborted by";
  const host = report.type === "rejected" ? report.host : formatReportingServer(report);
  const reason = printable(report.reason);
  const isAwaited = report.type === "rejected" && !report.fatal && report.reason === UPLOAD_IN_PROGRESS;
  const explanation = isAwaited
    ? "waiting for another upload to this path to finish"
    : report.type === "aborted" && report.detail !== undefined
      ? printable(report.detail)
      : explainUploadReason(report.reason);
  const file = report.type === "aborted" && report.file !== undefined ? ` (${report.file})` : "";
  const keys = publicKeys.length === 0 ? "none" : publicKeys.join(", ");
  const tried = report.reason === "signature_mismatch" ? `; public keys tried: ${keys}` : "";
  return `${formatUploadName(report)}: ${verb} ${printable(host)}: ${reason}${file}${explanation === null ? "" : `: ${explanation}`}${tried}`;
}

function formatReportingServer({ host, address = null, hostname }: ReportOf<"received" | "aborted">): string {
  return formatServerName({ address, hostname: hostname ?? (address === null ? host : null) });
}

/** Formats the status and output of a failed hook, line by line. Returns no lines if no hook failed. */
export function formatHookFailure(report: ReportOf<"received" | "aborted">): readonly string[] {
  const { hooks } = report;
  const event = hooks ? failedEvent(hooks) : null;
  if (!hooks || event === null) return [];
  const lines = hooks.output.split("\n").filter((line) => line.trim() !== "");
  return [
    `${formatUploadName(report)}: \`${event}\` on ${formatReportingServer(report)}: ${printable(hooks.how)}`,
    ...lines.map((line) => `    ${printable(line)}`),
  ];
}

/**
 * Describes the servers that reported no passed check hook, provided that others did. Returns null if there are none.
 *
 * A missing result does not prove that no hook ran. A restart makes a server forget its result, and a receipt that a
 * peer derives from periodic gossip carries none. Such receipts are routine when the servers already had the version,
 * so forwarded receipts are ignored if nothing was uploaded. So are servers that confirmed the version without a receipt.
 */
export function describeUncheckedServers(
  { holders, hooks, receipts, bytes }: UploadStatus,
  listNames: (servers: readonly ServerName[]) => string,
): string | null {
  const isChecked = ({ machine }: ServerName): boolean => hooks.get(machine ?? "")?.check === "passed";
  const isUnknown = ({ machine }: ServerName): boolean =>
    machine !== null && receipts.get(machine) === "forwarded" && !hooks.has(machine);
  const unchecked = holders.filter(
    (each) => receipts.has(each.machine ?? "") && !isChecked(each) && (bytes > 0 || !isUnknown(each)),
  );
  if (unchecked.length === 0 || !holders.some(isChecked)) return null;
  const alternatives = unchecked.some(isUnknown)
    ? "ran it before a restart, or the result was not forwarded"
    : "or ran it before a restart";
  return `${listNames(unchecked)} ran no check hook, ${alternatives}`;
}

export function formatUncheckedNote(upload: UploadStatus): string | null {
  const text = describeUncheckedServers(upload, (servers) =>
    truncatedList(servers.map(formatServerName).map(printable), NAMES_MAX),
  );
  return text === null ? null : `note: ${formatUploadName(upload)}: ${text}`;
}

const MISSING_SERVER_LINES_MAX = 10;

/**
 * Lists the servers that are missing the image, with the reason. Printed when an upload ends or is interrupted. Omits a
 * server if the result line explains it: it rejected the version, or no server was going to send it the version.
 */
export function formatMissingServers(upload: UploadStatus): readonly string[] {
  const isSkipped = upload.finished?.ok === true && holderCount(upload) === 0;
  const isWithheld = isSkipped || isRejectedByAll(upload);
  const missing = outstandingServersOf(upload).flatMap((server) => {
    if (server.refusal === null && !isWithheld) return server;
    // This problem repeats the reason why the server aborted the download.
    const problems = server.problems.filter(({ about }) => about !== `download ${upload.path}`);
    return problems.length > 0 || server.cause === "unreachable" ? { ...server, problems } : [];
  });
  const lines = missing
    .slice(0, MISSING_SERVER_LINES_MAX)
    .map(
      (server) => `missing: ${formatServerName(server)}: ${explainMissingServer(server, upload.diagnostics)}`,
    );
  const more = missing.slice(MISSING_SERVER_LINES_MAX).map(formatServerName);
  if (more.length > 0)
    lines.push(`missing: ${more.length} more servers, which --json lists: ${more.join(", ")}`);
  return lines;
}

/** Returns true if the upload has failed and every server that responded rejected or aborted it. */
function isRejectedByAll(upload: UploadStatus): boolean {
  const { finished, accepted, rejected, aborted, missing } = upload;
  if (finished === null || finished.ok || holderNamesOf(upload).length > 0 || upload.whole.size > 0)
    return false;
  const hasRejected = (host: string): boolean =>
    rejected.has(host) || missing.some(({ address, refusal }) => address === host && refusal !== null);
  return rejected.size + aborted.size > 0 && accepted.every(hasRejected);
}

/** Returns the names of the servers that have the image. */
function holderNamesOf({ holders, received }: UploadStatus): readonly string[] {
  return holders.length === 0 ? received : holders.map(formatServerName);
}

/** Returns the names of the servers from which the client still expects a receipt. */
function outstandingNamesOf({ missing, waitingFor }: UploadStatus): readonly string[] {
  const outstanding = missing.filter(({ refusal }) => refusal === null);
  return missing.length === 0 ? waitingFor : outstanding.map(formatServerName);
}

/**
 * Formats the only line that an upload prints on stdout. Scripts match it, so it says "servers" even for a single
 * server.
 */
export function formatSafeToDisconnect({ servers, image }: ReportOf<"safe">): string {
  return `safe to disconnect: ${servers} servers hold all blocks of ${image}`;
}

export function formatUploadProgress(upload: UploadStatus): string {
  const { bytes, bytesTotal, held, bytesPerSecond, remainingMs } = upload;
  const rate = bytesPerSecond > 0 ? `, ${formatBytes(bytesPerSecond)}/s` : "";
  const remaining = remainingMs === null ? "" : `, ${formatClock(remainingMs)} left`;
  const amount = ` (${formatByteProgress(bytes, bytesTotal)} sent${rate}${remaining})`;
  // If known, show the percentage of the new data that the servers have. The percentage of bytes sent understates the
  // progress, because servers reuse old files.
  const share =
    held === null ? `${percentComplete(bytes, bytesTotal)}%` : `${held}% of the new data is on the servers`;
  return `Progress of ${formatUploadName(upload)}: ${share}${amount}${formatRejections(upload)}${formatServersLeft(upload)}${formatThresholdHint(upload)}`;
}

/** For a smaller change, the index is most of the traffic, and the comparison would only confuse. */
const CHANGED_BYTES_MIN = 4_096;

/**
 * Shows what compression and deltas have saved, as in "49 MiB of 64 MiB changed, 210 KiB sent". Returns null if the change
 * is too small to matter.
 */
export function describeTraffic({ bytesTotal, changedBytes, sentBytes }: UploadStatus): string | null {
  if (changedBytes < CHANGED_BYTES_MIN) return null;
  return `${formatBytes(changedBytes)} of ${formatBytes(bytesTotal)} changed, ${formatBytes(sentBytes)} sent`;
}

/** Returns a whole percentage, capped at 100 because the same block may be sent to several servers. */
export function percentComplete(bytes: number, total: number): number {
  return total === 0 ? 100 : Math.min(100, Math.floor((bytes / total) * 100));
}

export function formatUploadResult(upload: UploadStatus): string {
  const { finished, received } = upload;
  if (finished === null) return formatUploadProgress(upload);
  const time = ` in ${formatElapsed(finished.elapsedMs)}`;
  if (!finished.ok) {
    const { why } = finished;
    const explanation =
      why === "received"
        ? UPLOAD_OUTCOME_TEXTS.rejected
        : (describeKeyRefusal(upload) ?? UPLOAD_OUTCOME_TEXTS[why]);
    // Scripts written for 0.6.12 match "network error", so it is printed even for some failures unrelated to the
    // network.
    const where = ["source", "hook", "may_not_read", "canary_left", "no_majority"].includes(why)
      ? ""
      : "network error: ";
    const holders = holderNamesOf(upload);
    const left = isRejectedByAll(upload) ? "" : formatServersLeft(upload);
    return `Upload error: ${where}${explanation}. Overall progress: ${formatUploadName(upload)}: fetched from ${formatHosts(holders, serverCount(upload))}${formatConfirmations(upload)}${formatRejections(upload)}${left}${time}${formatThresholdHint(upload)}`;
  }
  if (received.length === 0) {
    // With `--append-weak`, an upload succeeds without deploying anything if the path already has a version.
    return `Upload to ${formatUploadName(upload)}: skipped, the destination keeps its image${formatRejections(upload)}${time}`;
  }
  return `Upload to ${formatUploadName(upload)}: fetched from ${formatHosts(holderNamesOf(upload), finished.known)}${formatConfirmations(upload)}${formatRejections(upload)}${time}`;
}

/**
 * Explains a failed upload in one sentence. A failed hook takes precedence over the rejections that it caused on other
 * servers.
 */
export function formatUploadFailure(upload: UploadStatus): string {
  const { finished, hooks, holders, missing, rejected, aborted } = upload;
  for (const [machine, report] of hooks) {
    const event = failedEvent(report);
    if (event === null) continue;
    const server = [...holders, ...missing].find((each) => each.machine === machine);
    const last = report.output.trimEnd().split("\n").slice(-2).join("; ");
    const outputTail = last === "" ? "" : `: ${printable(last)}`;
    const where = server === undefined ? "a server" : formatServerName(server);
    return `\`${event}\` on ${where}: ${printable(report.how)}${outputTail}`;
  }
  const [reason] = [...rejected.values(), ...aborted.values()];
  const explanation =
    reason === undefined ? describeKeyRefusal(upload) : (explainUploadReason(reason) ?? reason);
  return explanation === null ? UPLOAD_OUTCOME_TEXTS[finished?.why ?? "rejected"] : printable(explanation);
}

/** Describes the state of each upload when a signal interrupts the client. */
export function formatInterruption(state: OutputState, signal: string): readonly string[] {
  const uploads = [...state.uploads.values()].filter(({ path }) => !state.interimPaths.has(path));
  const interim = Array.from(state.interimPaths, (path) => `${signal}: ${describeInterruptedInterim(path)}`);
  // An interrupted upload may still be deployed: its request can be sent as soon as the scan ends, and servers that
  // already have all blocks need nothing more.
  const unanswered =
    "no server has accepted the upload yet, but one may have received it: see `ciruela status`";
  if (uploads.length + interim.length === 0)
    return [`${signal}: ${state.sizes.size === 0 ? "nothing was uploaded" : unanswered}`];
  return interim.concat(
    uploads.map((upload) => {
      const prefix = `${signal}: ${formatUploadName(upload)}:`;
      const { received, finished } = upload;
      if (finished?.ok === true)
        return `${prefix} the upload has succeeded, fetched from ${formatHosts(holderNamesOf(upload), finished.known)}`;
      if (received.length > 0) {
        const one = received.length === 1;
        const verbs = one ? ["has", "replicates"] : ["have", "replicate"];
        return `${prefix} ${formatHosts(holderNamesOf(upload), received.length)} ${verbs[0]} all blocks of ${upload.image} and ${verbs[1]} them to the other servers`;
      }
      // These servers have all blocks, but are still running hooks or waiting for the canary servers.
      const whole = [...upload.whole].filter((address) => !upload.rejected.has(address));
      if (whole.length > 0) {
        const has = `${formatHosts(whole, whole.length)} ${whole.length === 1 ? "has" : "have"} all blocks of ${upload.image}`;
        return `${prefix} ${has}, and the deployment continues without this client; to cancel it, run \`ciruela release stop -d ${upload.path} HOST\``;
      }
      return upload.accepted.length > 0
        ? `${prefix} no server has confirmed yet that it has all blocks of ${upload.image}: see \`ciruela status\`, or run the command again`
        : `${prefix} ${unanswered}`;
    }),
  );
}

function formatConfirmations({ servers, relayed }: UploadStatus): string {
  const relays = [...new Set(relayed.values())].join(", ");
  const how = relayed.size === 0 ? "" : ` (${relayed.size} relayed by ${relays})`;
  return servers === 0 ? "" : `, confirmed by ${servers} hosts${how}`;
}

function formatRejections({ rejected, aborted }: UploadStatus): string {
  return [
    ...[...rejected].map(([host, reason]) => `, rejected by ${printable(host)}: ${printable(reason)}`),
    ...[...aborted].map(([host, reason]) => `, aborted by ${printable(host)}: ${printable(reason)}`),
  ].join("");
}

function formatServersLeft(upload: UploadStatus): string {
  const names = outstandingNamesOf(upload);
  return names.length === 0
    ? ""
    : `, ${names.length} servers left: ${truncatedList(names.map(printable), NAMES_MAX, "[...]")}`;
}

/**
 * Suggests how a stuck upload can succeed with fewer servers. By default, a three-server cluster needs all three.
 * `--confirm` comes first, because `--help` omits the `--early-*` options.
 */
function formatThresholdHint(upload: UploadStatus): string {
  const { finished, waitingFor, unmet, bytesPerSecond } = upload;
  const isStuck =
    finished === null ? bytesPerSecond === 0 && waitingFor.length > 0 : finished.why === "deadline";
  if (!isStuck || unmet.length === 0) return "";
  const options = joinWithAnd(unmet.map((rule) => `--early-${rule}`));
  return `; to succeed with fewer servers, use --confirm ${holderNamesOf(upload).length}, or lower ${options}`;
}

function formatHosts(names: readonly string[], known: number): string {
  const hosts =
    names.length > 0 && names.length <= NAMES_MAX ? names.map(printable).join(", ") : `${names.length} hosts`;
  return known > names.length ? `${hosts} (out of ${known} hosts)` : hosts;
}
