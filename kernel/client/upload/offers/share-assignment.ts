/**
 * Decides how many servers receive an image from the client, and which share of its blocks each one requests.
 *
 * A server that gets blocks from the client passes them on to all others. If there are only a few such servers, their
 * links are saturated throughout while other links are idle. A large image is therefore offered to more of the entry
 * points. It is not offered to more discovered servers, which would join late and request blocks that the client has
 * already sent.
 */
import type { Address, ConnId } from "../../../core/model/ids.ts";
import { connSupports } from "../../../rpc/connections.ts";
import type { UploadTransfer, UploaderState } from "../state.ts";
import { sendNotification } from "../effects.ts";
import { isRejectedAt } from "../server-records.ts";
import { inSmallBlocks } from "../../../core/index/block-size.ts";

/** Factor by which the number of connections is increased for a large image. */
const LARGE_IMAGE_FACTOR = 4;
/** How long we wait for a connection to open before we turn to another server. */
const DIAL_WAIT_MS = 1_000;

export function connectionLimitFor(state: UploaderState, transfer: UploadTransfer): number {
  const { connections, limits } = state.config;
  const { cluster, source } = transfer;
  const limit = Math.min(connections * LARGE_IMAGE_FACTOR, cluster.initial.size);
  if (connections === 1 || limit <= connections) return connections;
  const { index } = source;
  if (index === null || inSmallBlocks(index, index.blockCount) <= limits.followBlocksMin) return connections;
  return usableConnections(state, transfer).some((conn) => connSupports(state.links, conn, "follow"))
    ? limit
    : connections;
}

/**
 * Assigns each connected server with the "follow" feature a share of the image, so that the client sends each block
 * only once. Shares are reserved for servers that are still being dialled, and reassigned when the number of servers
 * changes.
 */
export function assignShares(state: UploaderState, transfer: UploadTransfer): void {
  const image = transfer.source.index?.image;
  if (image === undefined || transfer.source.content !== null) return;
  const connections = connectionLimitFor(state, transfer);
  const sharing = [...transfer.conns.keys()].filter((conn) => connSupports(state.links, conn, "follow"));
  const connecting = usableConnections(state, transfer).filter(
    (conn) => state.links.conns.get(conn)?.open === false,
  );
  const expected = Math.min(
    connections,
    transfer.conns.size + connecting.length + transfer.cluster.resolving,
  );
  const parts = sharing.length + Math.max(0, expected - transfer.conns.size);
  const before = transfer.sharing;
  if (
    parts === before.parts &&
    sharing.length === before.conns.length &&
    sharing.every((conn, at) => before.conns[at] === conn)
  )
    return;
  transfer.sharing = { conns: sharing, parts };
  for (const [part, conn] of sharing.entries()) {
    if (parts === before.parts && before.conns[part] === conn) continue;
    sendNotification(state, conn, { type: "PublishImage", image, part: { part, parts } });
  }
}

/** Returns the open or pending connections to servers of the cluster that have not rejected this transfer. */
export function usableConnections(state: UploaderState, transfer: UploadTransfer): readonly ConnId[] {
  const out: ConnId[] = [];
  for (const [id, { address }] of state.links.conns) {
    if (isClusterAddress(transfer, address) && !isRejectedAt(transfer, address)) out.push(id);
  }
  return out;
}

export function isDialOverdue({ links, now }: UploaderState, id: ConnId): boolean {
  const conn = links.conns.get(id);
  return conn?.open === false && now.mono - conn.openedAt >= DIAL_WAIT_MS;
}

export function isClusterAddress({ cluster }: UploadTransfer, address: Address): boolean {
  return cluster.initial.has(address) || cluster.named.has(address);
}
