/** Sends a small index with an offer, and the block of a small change with it, so that the server need not request them. */
import { findDirectory, firstBlockOf, findFile } from "../../../core/index/accessors.ts";
import { MANIFEST_DIRECTORY } from "../../../core/index/retain-manifest.ts";
import type { ConnId } from "../../../core/model/ids.ts";
import {
  PUSHED_INDEX_COMPRESSION_BYTES_MAX,
  PUSHED_INDEX_BYTES_MAX,
  RECIPIENTS_MAX,
} from "../../../core/wire/limits.ts";
import type { PushedChange } from "../../../core/wire/messages/message-types.ts";
import { connSupports } from "../../../rpc/connections.ts";
import { countChangedBlocks } from "../progress/changed-bytes.ts";
import type { UploaderState, UploadTransfer } from "../state.ts";
import { sendNotification } from "../effects.ts";
import { usableConnections, connectionLimitFor } from "./share-assignment.ts";

export function pushIndex(state: UploaderState, transfer: UploadTransfer, conn: ConnId): void {
  const { index, text } = transfer.source;
  const bytesMax = connSupports(state.links, conn, "compression")
    ? PUSHED_INDEX_COMPRESSION_BYTES_MAX
    : PUSHED_INDEX_BYTES_MAX;
  if (index === null || text === null || text.length > bytesMax || !connSupports(state.links, conn, "follow"))
    return;
  // The server has most of an index with retained files already, and requests a delta.
  if (transfer.job.oldImage !== null && findDirectory(index, MANIFEST_DIRECTORY) >= 0) return;
  const change = pushedChangeOf(state, transfer, conn);
  sendNotification(state, conn, { type: "Index", image: index.image, text, ...(change && { change }) });
  transfer.sentBytes += text.length;
  if (change === null) return;
  countChangedBlocks(state, transfer.source, conn, [change.block]);
  transfer.sentBytes += change.data.length;
  transfer.servedBytes += change.data.length;
}

function pushedChangeOf(state: UploaderState, transfer: UploadTransfer, conn: ConnId): PushedChange | null {
  const { links } = state;
  const { index, content } = transfer.source;
  if (index === null || content === null || !connSupports(links, conn, "small-changes")) return null;
  const recipients = [...new Set([...transfer.conns.keys(), ...usableConnections(state, transfer)])]
    .slice(0, Math.min(connectionLimitFor(state, transfer), RECIPIENTS_MAX))
    .filter((each) => each !== conn && connSupports(links, each, "small-changes"))
    .flatMap((each) => links.conns.get(each)?.address ?? []);
  return { block: firstBlockOf(index, findFile(index, content.file)), data: content.bytes, recipients };
}
