/**
 * Sends the response to a request, and updates flow control and the upload bandwidth limit. Each request must get
 * exactly one response.
 */
import { registerOperation } from "../../../boundary/pending-operations.ts";
import { isCompressible } from "../../../core/wire/compression.ts";
import { compressionLevelFor, responseMessageOf } from "../../../rpc/compression.ts";
import { markResponseQueued } from "../../../rpc/flow-control.ts";
import { endIncomingRequest, sendRpcMessage } from "../../../rpc/connections.ts";
import { finishTransfer } from "../../../rpc/rate-limiter.ts";
import type { Response } from "../../../core/wire/messages/message-types.ts";
import type { Requester } from "../../state/replication/serving.ts";
import type { NodeState } from "../../state/node-state.ts";

/** Sends a response, after compressing its data if the connection calls for that. It keeps its credit meanwhile. */
export function sendResponse(node: NodeState, requester: Requester, response: Response): void {
  const level = compressionLevelFor(
    node.connections,
    requester.conn,
    response,
    node.config.settings.uploadRate,
  );
  if (level === 0 || !isCompressible(response)) return transmitResponse(node, requester, response, null);
  const op = registerOperation(node.runtime.operations, { kind: "serve_compress", requester, response });
  node.effects.push({ kind: "compress", op, bytes: response.data, level });
}

/** @param compressed  the compressed data of the response, or null to send it as it is */
export function transmitResponse(
  node: NodeState,
  { conn, request, credit }: Requester,
  response: Response,
  compressed: Uint8Array | null,
): void {
  endIncomingRequest(node.connections, conn);
  // Waiting for `upload-rate` must look like a slow link, or the requester would send long requests.
  const now = node.config.settings.uploadRate === null ? node.now.mono : null;
  const message = responseMessageOf(node.connections, conn, request, response, compressed, now);
  const trackedBytes = sendRpcMessage(node.connections, conn, message, node.effects);
  if (credit > 0) markResponseQueued(node.serving.credit, conn, trackedBytes, node.now.mono, credit);
  const isSent = node.connections.conns.has(conn);
  const sentBytes = isSent ? Math.max(trackedBytes, payloadBytesOf(message.response)) : 0;
  if (credit + sentBytes > 0)
    finishTransfer(node.serving.pace, node.config.settings.uploadRate, credit, sentBytes, node.now.mono);
}

/** Returns the payload size of a response that carries an index, blocks or checksums. */
export function payloadBytesOf(response: Response): number {
  return "data" in response ? (response.data?.length ?? 0) : 0;
}

export function sendErrorResponse(node: NodeState, requester: Requester, text: string): void {
  sendResponse(node, requester, { type: "Error", text });
}
