/**
 * Explains why an upload is still waiting: determines a cause for each outstanding server, and reports causes when they
 * appear or change.
 *
 * Nothing here affects the outcome. A cause is reported once it has held for two consecutive evaluations, and the
 * interval between reports grows, so that a flapping server or a large cluster cannot flood a log.
 */
import type { Address, MachineId, MonoMs } from "../../../core/model/ids.ts";
import type { OutstandingServer } from "../../../boundary/upload-events.ts";
import type { PendingHook } from "../../../boundary/status/server-status.ts";
import type { SurveyedServer } from "../../survey/survey.ts";
import {
  addressesOfMachine,
  hasDialFailed,
  machineAtAddress,
  surveyedServerAt,
} from "../cluster/addresses.ts";
import type { WaitLog } from "../cluster/cluster-view.ts";
import { majorityNoticeOf, unaddressedServersOf } from "./majority.ts";
import { countConfirmedServers } from "./poll-confirmation.ts";
import { isLargeAndActive } from "../cluster/large-cluster.ts";
import { POLL_FAILURES_MAX } from "./poll-schedule.ts";
import { confirmerOf } from "./confirmer.ts";
import { accessTo, serversWithImage, serversMissingImage } from "../cluster/report-server-lists.ts";
import type { UploadTransfer, UploaderState } from "../state.ts";
import { emitTransferReport } from "../effects.ts";
import { type DownloadPoll, addressesWhere, serverAt } from "../server-records.ts";

/**
 * Delay before we first determine why an upload is still waiting. Most uploads finish sooner, and so report no wait.
 */
const FIRST_EVALUATION_MS = 2_000;
/**
 * After this time the first requests to a server have succeeded or timed out, so an unknown cause is reported as
 * unknown.
 */
const CAUSE_FOUND_MS = 6_000;
const EVALUATION_INTERVAL_MS = 1_000;
const REPORT_INTERVAL_MS_MAX = 30_000;

export function createWaitLog(): WaitLog {
  const never = 0 as MonoMs;
  return {
    previous: new Map(),
    reported: new Map(),
    isShortfallReported: false,
    reportedNotices: new Set(),
    reports: 0,
    servedBytes: 0,
    evaluateAt: never,
    reportAt: never,
  };
}

export function reportWait(state: UploaderState, transfer: UploadTransfer): void {
  const { waitLog: log, begunAt, finished } = transfer;
  if (begunAt === null || finished !== null) return;
  if (state.now.mono < Math.max(begunAt + FIRST_EVALUATION_MS, log.evaluateAt)) return;
  log.evaluateAt = (state.now.mono + EVALUATION_INTERVAL_MS) as MonoMs;
  const isActive = transfer.servedBytes > log.servedBytes || isLargeAndActive(state, transfer);
  log.servedBytes = transfer.servedBytes;

  const awaited = awaitedServers(state, transfer);
  const stable = awaited.filter((server) => log.previous.get(keyOf(server)) === server.cause);
  log.previous = new Map(awaited.map((server) => [keyOf(server), server.cause ?? "pending"]));
  // While the client is sending blocks or a large cluster is advancing, do not report servers that are merely unfinished,
  // because the progress report already covers them.
  const isWorthReporting = ({ cause, address }: OutstandingServer): boolean =>
    cause === "pending"
      ? !isActive && (hasResponded(transfer, address) || state.now.mono >= begunAt + CAUSE_FOUND_MS)
      : cause !== "fetching" || !isActive;
  const changed = stable.filter(
    (server) => log.reported.get(keyOf(server)) !== summaryOf(transfer, server) && isWorthReporting(server),
  );
  const shortfall = log.isShortfallReported ? null : shortfallOf(state, transfer, awaited);
  const notice = awaited.length === stable.length ? majorityNoticeOf(state, transfer, awaited) : null;
  const majority = notice === null || log.reportedNotices.has(notice.kind) ? null : notice;
  if ((changed.length === 0 && shortfall === null && majority === null) || state.now.mono < log.reportAt)
    return;

  for (const server of changed) log.reported.set(keyOf(server), summaryOf(transfer, server));
  log.isShortfallReported ||= shortfall !== null;
  if (majority !== null) log.reportedNotices.add(majority.kind);
  log.reports += 1;
  log.reportAt = (state.now.mono +
    Math.min(REPORT_INTERVAL_MS_MAX, log.reports * EVALUATION_INTERVAL_MS)) as MonoMs;
  emitTransferReport(state, transfer, {
    type: "waiting",
    servers: awaited,
    changed,
    shortfall,
    ...(majority === null ? {} : { majority }),
  });
}

/**
 * Returns the key for detecting changes. It includes whether a survey found a download problem, so that this is
 * reported too.
 */
function summaryOf({ job }: UploadTransfer, { cause = "pending", problems }: OutstandingServer): string {
  // Treat `fetching` as `pending`, so that a download that starts or ends normally is not reported as a new reason for
  // waiting.
  const kind = cause === "fetching" ? "pending" : cause;
  return problems.some(({ about }) => about === `download ${job.path}`) ? `${kind} with problem` : kind;
}

function hasResponded(transfer: UploadTransfer, address: Address | null): boolean {
  return address !== null && serverAt(transfer, address).downloadPoll?.failures === 0;
}

function keyOf({ machine, address, hostname }: OutstandingServer): string {
  return address ?? machine ?? hostname ?? "";
}

/**
 * Returns the servers that can delay completion. Without `--confirm`, that excludes servers that no peer has ever seen.
 */
function awaitedServers(state: UploaderState, transfer: UploadTransfer): readonly OutstandingServer[] {
  const isAwaited = ({ machine, address, cause }: OutstandingServer): boolean =>
    cause !== undefined &&
    (state.config.confirm !== null ||
      transfer.discovered.has(machine as MachineId) ||
      (address !== null &&
        (serverAt(transfer, address).isAccepted || offersInFlight(state, transfer).includes(address))));
  return [...explainMissing(state, transfer).filter(isAwaited), ...unconfirmedServersOf(state, transfer)];
}

/**
 * Detects that `--confirm N` cannot succeed until a server is added, because all known servers have confirmed but are
 * too few.
 */
function shortfallOf(
  { config: { confirm } }: UploaderState,
  transfer: UploadTransfer,
  awaited: readonly OutstandingServer[],
): { readonly required: number; readonly confirmed: number } | null {
  if (typeof confirm !== "number" || awaited.length > 0) return null;
  const confirmed = countConfirmedServers(transfer);
  return confirmed > 0 && confirmed < confirm ? { required: confirm, confirmed } : null;
}

/**
 * Returns the servers that have not sent a receipt. Each comes with the reason for the wait, unless it has rejected the
 * upload.
 */
export function explainMissing(state: UploaderState, transfer: UploadTransfer): readonly OutstandingServer[] {
  const missing = [...serversMissingImage(transfer)];
  const inFlight = offersInFlight(state, transfer);
  // Add the entry points that have not responded to the upload request yet, because no other list of servers includes
  // them.
  for (const address of inFlight) {
    const machine = machineAtAddress(transfer, address);
    const isKnown = (each: OutstandingServer): boolean =>
      each.address === address || (machine !== null && each.machine === machine);
    if (missing.some(isKnown) || (machine !== null && transfer.receipts.has(machine))) continue;
    if (serverAt(transfer, address).isConfirmed || surveyedServerAt(transfer, address) !== null) continue;
    missing.push({
      machine,
      address,
      hostname: null,
      refusal: null,
      problems: [],
      silence: null,
      isUnread: true,
    });
  }
  const explained = missing.map((server) =>
    server.refusal === null ? { ...server, ...explain(state, transfer, server, inFlight) } : server,
  );
  return [...explained, ...unaddressedServersOf(state, transfer)];
}

function explain(
  state: UploaderState,
  transfer: UploadTransfer,
  { machine, address }: OutstandingServer,
  inFlight: readonly Address[],
): Pick<OutstandingServer, "cause" | "share" | "waitsFor"> {
  if (address === null) return { cause: "pending" };
  const { downloadPoll: poll, progress: share } = serverAt(transfer, address);
  const known = transfer.surveyed.byMachine.get(machine ?? "");
  const surveyedServer = known?.isCopy === false ? known : surveyedServerAt(transfer, address);
  // Omit the progress of an unreachable server, because its last report may be stale.
  if (isUnreachable(transfer, surveyedServer, poll, hasDialFailed(state, address)))
    return { cause: "unreachable" };
  const progress = share === null ? {} : { share };
  if (poll !== null && poll.download !== null) return { ...poll.download, ...progress };
  if (inFlight.includes(address)) return { cause: "no_response", ...progress };
  const isForOurImage = ({ path, image }: PendingHook): boolean =>
    path === transfer.job.path && image === transfer.source.index?.image;
  return {
    cause: surveyedServer?.afterPending?.some(isForOurImage) === true ? "after" : "pending",
    ...progress,
  };
}

function isUnreachable(
  transfer: UploadTransfer,
  surveyedServer: SurveyedServer | null,
  poll: DownloadPoll | null,
  isDialFailing: boolean,
): boolean {
  if (surveyedServer?.answered === false) return true;
  // An upload can finish before the first poll and survey. A failed connection is then the only evidence.
  const isRefusing = isDialFailing && surveyedServer === null && poll?.failures !== 0;
  if (!isRefusing && (poll?.failures ?? 0) < POLL_FAILURES_MAX) return false;
  // If we reach the cluster through a tunnel, every direct poll fails. So a failed poll shows that the server is down
  // only after a survey has also tried a relay.
  const { book } = transfer.cluster;
  const isDirect = (dialled: Address): boolean =>
    book.listedAt.get(book.machineAt.get(dialled) as MachineId) === dialled;
  return (
    surveyedServer !== null ||
    addressesWhere(transfer, (each) => each.isAccepted || each.isConfirmed).some(isDirect)
  );
}

/** Returns the addresses at which the upload request is in flight. */
function offersInFlight({ links }: UploaderState, { conns }: UploadTransfer): readonly Address[] {
  return [...conns].flatMap(([conn, phase]) =>
    phase === "asked" ? (links.conns.get(conn)?.address ?? []) : [],
  );
}

/** With `--confirm`, returns the servers that have sent a receipt but have not confirmed the image yet. */
export function unconfirmedServersOf(
  { config }: UploaderState,
  transfer: UploadTransfer,
): readonly OutstandingServer[] {
  const { discovered, surveyed } = transfer;
  if (config.confirm === null || transfer.foundExistingImage) return [];
  return serversWithImage(transfer).flatMap((name) => {
    const machine = name.machine as MachineId;
    if (!discovered.has(machine)) return [];
    const known = surveyed.byMachine.get(machine);
    const surveyedServer =
      known?.isCopy === true && name.address !== null ? surveyedServerAt(transfer, name.address) : known;
    const machineAddresses = surveyedServer?.isCopy === true ? [] : addressesOfMachine(transfer, machine);
    const addresses = [name.address ?? [], surveyedServer?.addresses ?? [], machineAddresses].flat();
    if (confirmerOf(transfer, machine, addresses) !== null) return [];
    const { problems = [], silence = null } = surveyedServer ?? {};
    return [
      {
        ...name,
        refusal: null,
        problems,
        silence,
        cause: "unconfirmed" as const,
        ...accessTo(surveyedServer),
      },
    ];
  });
}
