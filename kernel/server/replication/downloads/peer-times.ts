/**
 * Fetches a peer's modification times for a version that this server has missed. A peer dates each file at the version that
 * last changed it, which the index does not tell, and web servers derive their validators from these times.
 *
 * The request runs beside the requests for blocks. The times are unsigned, so `storage/commit/file-times.ts` adopts only those
 * that it could have chosen itself, and the commit does not wait long for them.
 */
import type { Download } from "../../../block-scheduling/download-state.ts";
import { MTIME_BYTES } from "../../../core/index/packed.ts";
import type { MonoMs } from "../../../core/model/ids.ts";
import { MTIMES_PER_RESPONSE } from "../../../core/wire/limits.ts";
import type { Response } from "../../../core/wire/messages/message-types.ts";
import { getEntry } from "../../../reconciliation/catalog.ts";
import { connSupports, isConnOpen, sendRpcRequest } from "../../../rpc/connections.ts";
import type { DiskRequest } from "../../../storage/disk-requests.ts";
import type { NodeState } from "../../state/node-state.ts";
import { connOf } from "./scheduler-view.ts";
import { hasSupplyingClient } from "./unavailable-blocks.ts";
import { MASK_WHOLE } from "../../../core/wire/packets/packet-codec.ts";

/** A download that starts this long after the signature is not part of the deployment. */
const MISSED_AFTER_MS = 10_000;
/** Maximum time for which the commit waits for one response. */
const WAIT_MS = 1_000;
const PEERS_MAX = 3;

/** Requests the next range of times, if the download needs one and a source is connected. */
export function requestPeerTimes(node: NodeState, download: Download): void {
  const { path, pending, index } = download;
  if (index === null || (download.peerTimes === undefined && !isMissed(node, download))) return;
  const times = (download.peerTimes ??= { bytes: null, count: 0, refused: [], waitUntil: null });
  if (times.waitUntil !== null || times.count >= index.entryCount || times.refused.length >= PEERS_MAX)
    return;
  const request = { type: "GetTimes", image: pending.image, path, from: times.count } as const;
  const deadline = (node.now.mono + node.config.limits.indexFetchMs) as MonoMs;
  const sources = [...download.sources.values()].filter(({ client }) => !client);
  for (const { holder } of sources.toSorted(
    (a, b) => Number(b.mask === MASK_WHOLE) - Number(a.mask === MASK_WHOLE),
  )) {
    const conn = times.refused.includes(holder) ? null : connOf(node, holder);
    if (
      conn === null ||
      !isConnOpen(node.connections, conn) ||
      !connSupports(node.connections, conn, "times")
    )
      continue;
    const tag = { kind: "times", path, stage: pending.stage, holder } as const;
    if (!sendRpcRequest(node.connections, conn, request, deadline, tag, node.effects)) continue;
    times.waitUntil = (node.now.mono + WAIT_MS) as MonoMs;
    return;
  }
}

/** A repair gains nothing, because its files must get later times than the damaged ones. */
function isMissed(node: NodeState, download: Download): boolean {
  const { path, pending, progress } = download;
  const signedAt = node.now.mono - (node.now.wall - pending.timestamp);
  return (
    signedAt < Math.max(node.runtime.startedAt, progress.startedAt - MISSED_AFTER_MS) &&
    getEntry(node.catalog, path).committed?.image !== pending.image &&
    !hasSupplyingClient(node, download)
  );
}

/** Stores a response, which is null if the request has failed, and requests what is still missing. */
export function recordPeerTimes(
  node: NodeState,
  download: Download,
  holder: string,
  response: Response | null,
): void {
  const { peerTimes: times, index } = download;
  if (times === undefined) return;
  times.waitUntil = null;
  // A download that backs off has released its index. It repeats the request when it resumes.
  if (index === null) return;
  const data = response?.type === "GetTimes" ? response.data : null;
  const count = Math.min(MTIMES_PER_RESPONSE, index.entryCount - times.count);
  if (data?.length !== count * MTIME_BYTES) times.refused.push(holder);
  else {
    times.bytes ??= new Uint8Array(index.entryCount * MTIME_BYTES);
    times.bytes.set(data, times.count * MTIME_BYTES);
    times.count += count;
  }
  if (download.phase.kind === "blocks") requestPeerTimes(node, download);
}

export function withPeerTimes({ peerTimes }: Download, request: DiskRequest): DiskRequest {
  const isFinalising = request.kind === "ready_stage" || request.kind === "commit";
  return isFinalising && peerTimes?.bytes != null ? { ...request, peerTimes: peerTimes.bytes } : request;
}
