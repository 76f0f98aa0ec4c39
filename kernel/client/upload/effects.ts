/** Emits the uploader's reports, messages and disk requests. */
import type { Effect } from "../../boundary/effect.ts";
import { registerOperation } from "../../boundary/pending-operations.ts";
import type { UploaderReport, UploadSubject } from "../../boundary/upload-events.ts";
import type { Address, ConnId, MonoMs } from "../../core/model/ids.ts";
import type { Notification, Request, Response } from "../../core/wire/messages/message-types.ts";
import { NAMED_PEERS_MAX } from "../../core/wire/messages/control-frames.ts";
import { connectionTo, sendRpcMessage, sendRpcRequest } from "../../rpc/connections.ts";
import type { DiskRequest } from "../../storage/disk-requests.ts";
import type { Requester, UploadTransfer, UploaderOperation, UploaderState } from "./state.ts";
import { recordResponse } from "./server-records.ts";

type WithoutSubject<Report> = Report extends UploadSubject ? Omit<Report, keyof UploadSubject> : never;

export function emitReport(state: UploaderState, report: UploaderReport): void {
  state.effects.push({ kind: "report", report });
}

/** Emits a report about one transfer, unless its image is not known yet. */
export function emitTransferReport(
  state: UploaderState,
  { cluster, job, source: { index } }: UploadTransfer,
  report: WithoutSubject<UploaderReport>,
): void {
  if (index === null) return;
  emitReport(state, { ...report, cluster: cluster.job.name, path: job.path, image: index.image });
}

/** Records and reports a permanent rejection of the upload. */
export function rejectAt(
  state: UploaderState,
  transfer: UploadTransfer,
  host: Address,
  reason: string,
): void {
  recordResponse(transfer, host, { reason, fatal: true });
  emitTransferReport(state, transfer, { type: "rejected", host, reason, fatal: true });
}

export function startDiskRequest(
  state: UploaderState,
  pending: UploaderOperation,
  request: DiskRequest,
): void {
  state.effects.push({ kind: "disk", op: registerOperation(state, pending), request });
}

/** Returns the connection to an address, dialling it if necessary. Returns null if it may not be dialled yet. */
export function connectTo({ links, now, effects, config }: UploaderState, address: Address): ConnId | null {
  const dials: Effect[] = [];
  const conn = connectionTo(links, address, now.mono, dials);
  // An upload offers itself to a few servers, and a confirmation comes from each.
  const peersMax = config.confirm === null ? config.connections - 1 : NAMED_PEERS_MAX;
  for (const dial of dials) effects.push(dial.kind === "dial" && peersMax > 0 ? { ...dial, peersMax } : dial);
  return conn;
}

/** Returns false if the connection is closed or has too many outstanding requests. */
export function sendTransferRequest(
  { links, transfers, now, effects }: UploaderState,
  transfer: UploadTransfer,
  conn: ConnId,
  request: Request,
  timeoutMs: number,
  requester?: Requester,
): boolean {
  const tag = { type: request.type, at: transfers.indexOf(transfer), conn, ...(requester && { requester }) };
  return sendRpcRequest(links, conn, request, (now.mono + timeoutMs) as MonoMs, tag, effects);
}

export function sendNotification(state: UploaderState, conn: ConnId, notification: Notification): void {
  sendRpcMessage(state.links, conn, { kind: "notification", notification }, state.effects);
}

/** Sends a response as it is. `source/send-response.ts` also compresses a response and counts its data. */
export function sendPlainResponse(state: UploaderState, { conn, id }: Requester, response: Response): void {
  sendRpcMessage(state.links, conn, { kind: "response", id, response }, state.effects);
}
