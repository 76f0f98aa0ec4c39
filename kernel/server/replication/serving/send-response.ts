/**
 * Sends the response to a request, and updates flow control and the upload bandwidth limit. Each request must get
 * exactly one response.
 */
import { registerOperation } from "../../../boundary/pending-operations.ts";
import { type CompressedData, isCompressible } from "../../../core/wire/compression.ts";
import { cacheCompressed } from "../../../rpc/compressed-cache.ts";
import { compressionLevelFor, responseMessageOf } from "../../../rpc/compression.ts";
import { markResponseQueued } from "../../../rpc/flow-control.ts";
import { endIncomingRequest, sendRpcMessage } from "../../../rpc/connections.ts";
import { finishTransfer } from "../../../rpc/rate-limiter.ts";
import type { Response } from "../../../core/wire/messages/message-types.ts";
import type { ImageBlocks, Requester, ServingOperation } from "../../state/replication/serving.ts";
import type { NodeState } from "../../state/node-state.ts";

/**
 * Sends a response, after compressing its data if the connection calls for that. It keeps its credit meanwhile.
 * @param contents  the blocks in the response, if other peers may request the same ones
 */
export function sendResponse(
  node: NodeState,
  requester: Requester,
  response: Response,
  contents: ImageBlocks | null = null,
): void {
  const level = compressionLevelFor(
    node.connections,
    requester.conn,
    response,
    node.config.settings.uploadRate,
  );
  if (level === 0 || !isCompressible(response)) return transmitResponse(node, requester, response, null);
  const waiting = { kind: "serve_compress", requester, response, level, contents } as const;
  const op = registerOperation(node.runtime.operations, waiting);
  node.effects.push({ kind: "compress", op, bytes: response.data, level });
}

/** @param bytes  the compressed data of the response, or null if it did not shrink */
export function handleCompressed(
  node: NodeState,
  { requester, response, level, contents }: Extract<ServingOperation, { kind: "serve_compress" }>,
  bytes: Uint8Array | null,
): void {
  const compressed = bytes && { bytes, length: response.data.length, level };
  if (compressed !== null && contents !== null)
    cacheCompressed(node.downloads.compressed, contents.image, contents.blocks, compressed, node.now.mono);
  transmitResponse(node, requester, response, compressed);
}

/** @param compressed  the stream that replaces the response's data, or null to send the data as it is */
export function transmitResponse(
  node: NodeState,
  { conn, request, credit }: Requester,
  response: Response,
  compressed: CompressedData | null,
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
function payloadBytesOf(response: Response): number {
  return "data" in response ? (response.data?.length ?? 0) : 0;
}

export function sendErrorResponse(node: NodeState, requester: Requester, text: string): void {
  sendResponse(node, requester, { type: "Error", text });
}
