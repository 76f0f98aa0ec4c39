/** Shorthands with which a server's modules use the network: each supplies the node's tables, clock and effect list. */
import type { Download } from "../../block-scheduling/download-state.ts";
import { registerOperation } from "../../boundary/pending-operations.ts";
import type { Address, ConnId, MonoMs, VPath } from "../../core/model/ids.ts";
import type { Notification, Request } from "../../core/wire/messages/message-types.ts";
import { type GossipMessage, MASK_WHOLE } from "../../core/wire/packets/packet-codec.ts";
import { downloadersOf, watchersOf } from "../../gossip/peer-activity.ts";
import { type Peer, isPeerHost, peersOf } from "../../gossip/peer-table.ts";
import { broadcastChange, sendTo } from "../../gossip/rounds.ts";
import { connectionTo, sendRpcMessage, sendRpcRequest } from "../../rpc/connections.ts";
import { isInBulkMode } from "./replication/bulk-mode.ts";
import type { NodeState, PendingOperation, RequestTag } from "./node-state.ts";

/** Requests a page from another server. `waiting` is passed to the handler together with the result. */
export function requestPage(
  node: NodeState,
  waiting: Extract<PendingOperation, { address: Address }>,
  path: string,
  options: { readonly tls?: true } = {},
): void {
  const op = registerOperation(node.runtime.operations, waiting);
  node.effects.push({ kind: "http_get", op, address: waiting.address, path, ...options });
}

/** Sends a request with the default timeout, and dials if necessary. Returns false if it could not be sent. */
export function sendPeerRequest(node: NodeState, to: Address, request: Request, tag: RequestTag): boolean {
  const conn = connectionTo(node.connections, to, node.now.mono, node.effects);
  const until = (node.now.mono + node.config.limits.requestMs) as MonoMs;
  return conn !== null && sendRpcRequest(node.connections, conn, request, until, tag, node.effects);
}

export function sendNotification(node: NodeState, conn: ConnId, notification: Notification): void {
  sendRpcMessage(node.connections, conn, { kind: "notification", notification }, node.effects);
}

export function sendGossip(node: NodeState, peer: Peer, message: GossipMessage): void {
  sendTo(node.gossip.view, peer, message, node.effects);
}

/** A small change that takes longer than this has met an obstacle, so its other recipients may need our news after all. */
const DIRECT_DELIVERY_MS = 250;

/**
 * @param cause  the download that the message is about. Peers to which its client sends the same change are left out. If
 *   that client fails, they learn of the change in the next gossip round.
 */
export function broadcastGossip(
  node: NodeState,
  path: VPath,
  message: GossipMessage,
  cause?: Download,
): void {
  if (cause !== undefined && isInBulkMode(node) && isUnawaitedCompletion(node, message)) return;
  const isRecent = cause !== undefined && node.now.mono < cause.progress.startedAt + DIRECT_DELIVERY_MS;
  const informed = (isRecent ? cause.pushed?.recipients : undefined) ?? [];
  if (informed.length > 0 && peersOf(node.gossip.view).every(({ address }) => informed.includes(address)))
    return;
  broadcastChange(node.gossip.view, path, message, node.runtime.prng, node.effects, informed);
}

function isUnawaitedCompletion({ gossip: { view } }: NodeState, message: GossipMessage): boolean {
  if (message.type !== "Complete" && (message.type !== "Downloading" || message.mask !== MASK_WHOLE))
    return false;
  return (
    watchersOf(view, message.path).length + downloadersOf(view, message.path, message.image).length === 0
  );
}

/** Returns the remote address of a connection if it belongs to a listed peer's host, and otherwise null. */
export function peerAddressOf({ connections, gossip }: NodeState, conn: ConnId): Address | null {
  const address = connections.conns.get(conn)?.address;
  return address !== undefined && isPeerHost(gossip.view, address) ? address : null;
}
