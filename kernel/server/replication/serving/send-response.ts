/**
 * Sends the response to a request, and updates flow control and the upload bandwidth limit. Each request must get
 * exactly one response.
 */
import { markResponseQueued } from "../../../rpc/flow-control.ts";
import { endIncomingRequest, sendRpcMessage } from "../../../rpc/connections.ts";
import { finishTransfer } from "../../../rpc/rate-limiter.ts";
import type { Response } from "../../../core/wire/messages/message-types.ts";
import type { Requester } from "../../state/replication/serving.ts";
import type { NodeState } from "../../state/node-state.ts";

export function sendResponse(
  node: NodeState,
  { conn, request, credit }: Requester,
  response: Response,
): void {
  endIncomingRequest(node.connections, conn);
  const trackedBytes = sendRpcMessage(
    node.connections,
    conn,
    { kind: "response", id: request, response },
    node.effects,
  );
  if (credit > 0) markResponseQueued(node.serving.credit, conn, trackedBytes, node.now.mono, credit);
  const isSent = node.connections.conns.has(conn);
  const sentBytes = isSent ? Math.max(trackedBytes, payloadBytesOf(response)) : 0;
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
