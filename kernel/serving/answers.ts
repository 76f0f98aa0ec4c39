/**
 * Sends the response to a request, and updates flow control and the upload bandwidth limit. Each request must get
 * exactly one response.
 */
import { given } from "../rpc/credit.ts";
import { endAnswer, send } from "../rpc/links.ts";
import { endBytes } from "../rpc/pace.ts";
import type { Response } from "../wire/message.ts";
import type { Asker } from "./state.ts";
import type { NodeState } from "../node/state.ts";

export function answer(node: NodeState, { conn, request, credit }: Asker, response: Response): void {
  endAnswer(node.connections, conn);
  const followed = send(node.connections, conn, { kind: "response", id: request, response }, node.effects);
  if (credit > 0) given(node.serving.credit, conn, followed, node.now.mono, credit);
  const isSent = node.connections.conns.has(conn);
  const moved = isSent ? Math.max(followed, dataIn(response)) : 0;
  if (credit + moved > 0)
    endBytes(node.serving.pace, node.config.settings.uploadRate, credit, moved, node.now.mono);
}

/** Returns the payload size of a response that carries an index, blocks or checksums. */
export function dataIn(response: Response): number {
  return "data" in response ? (response.data?.length ?? 0) : 0;
}

export function answerError(node: NodeState, asker: Asker, text: string): void {
  answer(node, asker, { type: "Error", text });
}
