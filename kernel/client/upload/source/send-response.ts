/** Sends the uploader's responses to servers, compressed where that is negotiated, and counts the bytes sent. */
import { registerOperation } from "../../../boundary/pending-operations.ts";
import type { ConnId } from "../../../core/model/ids.ts";
import { isCompressible } from "../../../core/wire/compression.ts";
import type { Response } from "../../../core/wire/messages/message-types.ts";
import { compressionLevelFor, responseMessageOf } from "../../../rpc/compression.ts";
import { sendRpcMessage } from "../../../rpc/connections.ts";
import type { UploaderState, UploadSource, UploadTransfer, OperationOf, Requester } from "../state.ts";
import { serverAt } from "../server-records.ts";

/** The error for a block that we cannot supply now. */
export const CANT_READ_BLOCK = "CantReadBlock";

/** @param source  the source whose data the response carries, so that its transfers count the bytes */
export function sendUploaderResponse(
  state: UploaderState,
  { conn, id }: Requester,
  response: Response,
  source: UploadSource | null,
): void {
  const pending = { kind: "compress", conn, id, response, source } as const;
  if (response.type !== "GetIndex" && "data" in response)
    for (const transfer of transfersServedBy(state, source, conn))
      transfer.servedBytes += response.data?.length ?? 0;
  const level = compressionLevelFor(state.links, conn, response);
  if (level === 0 || !isCompressible(response)) return transmitResponse(state, pending, null);
  const op = registerOperation(state, pending);
  state.effects.push({ kind: "compress", op, bytes: response.data, level });
}

export function refuseRequest(state: UploaderState, requester: Requester, text: string): void {
  sendUploaderResponse(state, requester, { type: "Error", text }, null);
}

/** @param compressed  the compressed data of the response, or null to send it as it is */
export function transmitResponse(
  state: UploaderState,
  { conn, id, response, source }: OperationOf<"compress">,
  compressed: Uint8Array | null,
): void {
  const stream =
    compressed && isCompressible(response) ? { bytes: compressed, length: response.data.length } : null;
  const message = responseMessageOf(state.links, conn, id, response, stream, state.now.mono);
  sendRpcMessage(state.links, conn, message, state.effects);
  const data = "data" in message.response ? message.response.data : null;
  for (const transfer of transfersServedBy(state, source, conn)) transfer.sentBytes += data?.length ?? 0;
}

/**
 * Returns the transfers that count the data of a source on this connection. A server that has aborted our upload may
 * still fetch from us, if another client uploads the same image.
 */
function transfersServedBy(
  { transfers, links }: UploaderState,
  source: UploadSource | null,
  conn: ConnId,
): readonly UploadTransfer[] {
  const address = links.conns.get(conn)?.address;
  return transfers.filter(
    (each) =>
      each.source === source &&
      (each.conns.has(conn) || (address !== undefined && serverAt(each, address).isAccepted)),
  );
}
