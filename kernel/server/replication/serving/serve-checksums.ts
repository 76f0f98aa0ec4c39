/** Serves the weak checksums of committed files, which servers of earlier releases use to find moved data. */
import { getEntry } from "../../../reconciliation/catalog.ts";
import { directoryAt } from "../../../boundary/config.ts";
import { connSupports } from "../../../rpc/connections.ts";
import type { Request } from "../../../core/wire/messages/message-types.ts";
import { sendResponse, sendErrorResponse } from "./send-response.ts";
import type { Requester } from "../../state/replication/serving.ts";
import { type NodeState, type PendingOperation, requestDisk } from "../../state/node-state.ts";
import { peerAddressOf } from "../../state/network-effects.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";

/**
 * Responds to a `GetSums` request. Only servers may send it, because one response can require reading 256 MiB from the
 * disk.
 */
export function handleChecksumRequest(
  node: NodeState,
  requester: Requester,
  { image, path, block }: Extract<Request, { type: "GetSums" }>,
): void {
  const isServer = peerAddressOf(node, requester.conn) !== null;
  if (!isServer || !connSupports(node.connections, requester.conn, "moved-blocks"))
    return sendErrorResponse(node, requester, "not for clients");
  const directory = directoryAt(node.config, path);
  if (directory !== undefined && getEntry(node.catalog, path).committed?.image === image) {
    for (const waiting of node.runtime.operations.waiting.values())
      if (waiting.kind === "serve_sums" && waiting.image === image && waiting.block === block)
        return void waiting.requesters.push(requester);
    const place = { path, root: directory.root };
    const request = { kind: "sum_blocks", place, image, block } as const;
    return requestDisk(node, { kind: "serve_sums", image, block, requesters: [requester] }, request);
  }
  sendErrorResponse(node, requester, "image not found");
}

export function handleChecksumsRead(
  node: NodeState,
  { requesters }: Extract<PendingOperation, { kind: "serve_sums" }>,
  result: DiskResult,
): void {
  const data = result.ok && result.value.kind === "sums" ? result.value.sums : null;
  for (const requester of requesters)
    if (data === null) sendErrorResponse(node, requester, result.ok ? "unexpected" : result.code);
    else sendResponse(node, requester, { type: "GetSums", data, isComing: false });
}
