/** Downloads that begin while their upload records are being written, and indexes that clients send with their uploads. */
import type { Promised } from "../catalog/catalog.ts";
import type { DirectoryConfig } from "../config.ts";
import { indexGiven, startDownload } from "../fetch/download.ts";
import type { Download } from "../fetch/state.ts";
import type { ConnId, VPath } from "../ids.ts";
import { isUploader } from "../receipts/watchers.ts";
import { compareVersions, type Rank } from "../catalog/version.ts";
import type { Notification } from "../wire/message.ts";
import { fetchOuts, fetchView, reuseFor } from "./downloads.ts";
import { shareLines } from "./lines.ts";
import { endFollowing, followNeighbours } from "./following.ts";
import type { NodeState } from "../node/state.ts";

/**
 * The upload record is being written: the index and the first blocks are requested meanwhile. Only where all that takes part
 * speaks `follow`: servers and clients of 0.6.12 hear nothing before the record is durable.
 *
 * @param client  the connection that has brought the upload; null if a server that follows this one has brought the news, which goes
 *   on to neighbours at once
 */
export function startEarly(
  node: NodeState,
  {
    path,
    directory,
    promised,
  }: { readonly path: VPath; readonly directory: DirectoryConfig; readonly promised: Promised },
  client: ConnId | null,
): void {
  const view = fetchView(node);
  const { download, out: outs } = startDownload(
    path,
    directory,
    promised,
    reuseFor(node, path, promised.image),
    view,
    false,
  );
  node.downloads.early.set(path, download);
  shareLines(node);
  if (client === null) followNeighbours(node, download);
  fetchOuts(node, outs);
  const sent = client === null ? undefined : node.downloads.sentIndexes.get(client);
  if (client !== null && sent?.image === promised.image) giveIndex(node, download, client, sent.text);
}

/** A client sends the index behind its upload: it is of use once the signature holds. */
export function indexSent(
  node: NodeState,
  conn: ConnId,
  { image, text }: Extract<Notification, { type: "Index" }>,
): void {
  for (const download of node.downloads.early.values())
    if (download.promised.image === image && isUploader(node.watch, conn, image))
      return giveIndex(node, download, conn, text);
  for (const { origin, version } of node.publish.uploads.values())
    if (origin.kind === "client" && origin.conn === conn && version.image === image)
      node.downloads.sentIndexes.set(conn, { image, text });
}

function giveIndex(node: NodeState, download: Download, conn: ConnId, text: Uint8Array): void {
  node.downloads.sentIndexes.delete(conn);
  fetchOuts(node, indexGiven(download, `conn:${conn}`, text));
}

/** The upload was refused after all. */
export function endEarly(node: NodeState, path: VPath, version: Rank): void {
  const download = node.downloads.early.get(path);
  if (download === undefined || compareVersions(download.promised, version) !== 0) return;
  node.downloads.early.delete(path);
  endFollowing(node, download, false);
}
