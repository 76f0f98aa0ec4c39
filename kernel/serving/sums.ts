/**
 * Serves the weak block checksums that peers use to find moved data. They come from a running download, or are computed
 * from a committed file.
 */
import { getEntry } from "../catalog/catalog.ts";
import { directoryAt } from "../config.ts";
import { sumsFor } from "../fetch/moved.ts";
import { isPeersHost } from "../gossip/view.ts";
import { speaks } from "../rpc/links.ts";
import type { DiskResult } from "../storage/request.ts";
import type { Request } from "../wire/message.ts";
import { answer, answerError } from "./answers.ts";
import { fetchView } from "../downloads/downloads.ts";
import type { Asker } from "./state.ts";
import { type NodeState, type Waiting, disk } from "../node/state.ts";

/**
 * Responds to a `GetSums` request. Only servers may send it, because one response can require reading 256 MiB from the
 * disk.
 */
export function serveSums(
  node: NodeState,
  asker: Asker,
  { image, path, block }: Extract<Request, { type: "GetSums" }>,
): void {
  const address = node.connections.conns.get(asker.conn)?.address;
  const isServer = address !== undefined && isPeersHost(node.gossip.view, address);
  if (!isServer || !speaks(node.connections, asker.conn, "moved-blocks"))
    return answerError(node, asker, "not for clients");
  const directory = directoryAt(node.config, path);
  if (directory !== undefined && getEntry(node.catalog, path).committed?.image === image) {
    for (const waiting of node.runtime.operations.waiting.values())
      if (waiting.kind === "serve_sums" && waiting.image === image && waiting.block === block)
        return void waiting.requesters.push(asker);
    const place = { path, root: directory.root };
    const request = { kind: "sum_blocks", place, image, block } as const;
    return disk(node, { kind: "serve_sums", image, block, requesters: [asker] }, request);
  }
  const download = node.downloads.running.get(path);
  if (download?.pending.image !== image) return answerError(node, asker, "image not found");
  const sums = sumsFor(download, block, fetchView(node));
  const data = typeof sums === "string" ? null : sums;
  answer(node, asker, { type: "GetSums", data, isComing: sums === "coming" });
}

export function sumsRead(
  node: NodeState,
  { requesters: askers }: Extract<Waiting, { kind: "serve_sums" }>,
  result: DiskResult,
): void {
  const data = result.ok && result.value.kind === "sums" ? result.value.sums : null;
  for (const asker of askers)
    if (data === null) answerError(node, asker, result.ok ? "unexpected" : result.code);
    else answer(node, asker, { type: "GetSums", data, isComing: false });
}
