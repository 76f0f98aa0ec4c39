/** Sends the uploader's responses to servers, compressed where that is negotiated, and counts the bytes sent. */
import type { Effect } from "../../../boundary/effect.ts";
import { registerOperation } from "../../../boundary/pending-operations.ts";
import type { ConnId } from "../../../core/model/ids.ts";
import { isCompressible } from "../../../core/wire/compression.ts";
import type { RequestId, Response } from "../../../core/wire/messages/message-types.ts";
import { compressionLevelFor, responseMessageOf } from "../../../rpc/compression.ts";
import { sendRpcMessage } from "../../../rpc/connections.ts";
import type { UploaderOperation, UploaderState, UploadSource } from "../state.ts";

type PendingResponse = Omit<Extract<UploaderOperation, { kind: "compress" }>, "kind">;

/** @param source  the source whose data the response carries, so that its transfers count the bytes */
export function sendUploaderResponse(
  state: UploaderState,
  conn: ConnId,
  request: RequestId,
  response: Response,
  out: Effect[],
  source: UploadSource | null = null,
): void {
  const pending = { conn, request, response, source };
  const level = compressionLevelFor(state.links, conn, response);
  if (level === 0 || !isCompressible(response)) return transmitResponse(state, pending, null, out);
  const op = registerOperation(state, { kind: "compress", ...pending });
  out.push({ kind: "compress", op, bytes: response.data, level });
}

/** @param compressed  the compressed data of the response, or null to send it as it is */
export function transmitResponse(
  state: UploaderState,
  { conn, request, response, source }: PendingResponse,
  compressed: Uint8Array | null,
  out: Effect[],
): void {
  const message = responseMessageOf(state.links, conn, request, response, compressed, state.now);
  sendRpcMessage(state.links, conn, message, out);
  const data = "data" in message.response ? message.response.data : null;
  for (const transfer of state.transfers)
    if (transfer.source === source && transfer.conns.has(conn)) transfer.sentBytes += data?.length ?? 0;
}
