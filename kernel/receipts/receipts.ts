/** Sends receipts to clients: notifications that an image was committed or aborted, on this server or on a peer. */
import { getEntry, headOf } from "../catalog/catalog.ts";
import type { Peer } from "../gossip/view.ts";
import { isOwing, reportOf } from "../hooks/owed.ts";
import type { HookReport } from "../hook-report.ts";
import type { ConnId, ImageId, VPath } from "../ids.ts";
import { isNews, servers, signedBy, toldAbout } from "./watchers.ts";
import { send, speaks } from "../rpc/links.ts";
import type { NodeState } from "../node/state.ts";
import { mayHearOf } from "../trust/reading.ts";
import type { Notification } from "../wire/message.ts";
import type { GossipMessage } from "../wire/packet.ts";

type Told = Extract<Notification, { type: "ReceivedImage" | "AbortedImage" }>;

function receiptOf(node: NodeState, path: VPath, image: ImageId) {
  const { machine, hostname } = node.config;
  return { image, path, machine, hostname, forwarded: false } as const;
}

function tell(node: NodeState, conn: ConnId, told: Told, hooks: HookReport | null): void {
  if (!mayHearOf(node, conn, told.path)) return;
  const notification = hooks !== null && speaks(node.connections, conn, "hooks") ? { ...told, hooks } : told;
  send(node.connections, conn, { kind: "notification", notification }, node.effects);
}

/**
 * Abort reasons for which the `download PATH` problem has details worth sending, such as the size needed or the
 * unavailable file.
 */
const EXPLAINED: readonly string[] = ["no_space", "cluster_abort_no_file_source", "cant_fetch_index"];

export function tellAborted(node: NodeState, path: VPath, image: ImageId, reason: string): void {
  const hooks = reportOf(node, path, image);
  const problem = EXPLAINED.includes(reason) ? node.problems.list.get(`download ${path}`) : undefined;
  for (const conn of servers(node.receipts, image)) {
    const detail = problem !== undefined && speaks(node.connections, conn, "hooks") ? { detail: problem } : {};
    tell(node, conn, { type: "AbortedImage", ...receiptOf(node, path, image), reason, ...detail }, hooks);
  }
}

/** Sends receipts for a committed image to the waiting clients, unless its `after` hook is still pending. */
export function sendReceipts(node: NodeState, path: VPath, image: ImageId): void {
  if (isOwing(node, path, image)) return;
  const hooks = reportOf(node, path, image);
  for (const conn of toldAbout(node.receipts, path, image))
    tell(node, conn, { type: "ReceivedImage", ...receiptOf(node, path, image) }, hooks);
}

/** The hook results that a peer includes in its `Complete` message. */
export type Said = Pick<Extract<GossipMessage, { type: "Complete" }>, "hooks" | "timestamp">;

/**
 * Forwards a peer's receipt to the waiting clients. Returns false if it is stale for one of them: the client re-signed
 * the image after a hook failed on the peer, and the peer has not yet reported the rerun.
 */
export function forwardReceipt(
  node: NodeState,
  peer: Peer,
  path: VPath,
  image: ImageId,
  { hooks, timestamp }: Said,
): boolean {
  const { machine, name: hostname } = peer;
  let isForAll = true;
  for (const conn of toldAbout(node.receipts, path, image)) {
    if (timestamp !== undefined && timestamp < signedBy(node.receipts, conn, path)) {
      isForAll = false;
      continue;
    }
    const isFirst = isNews(node.receipts, conn, path, image, machine);
    // Forward a second receipt if it adds hook results, which the peer's first message may have lacked.
    const isMore = hooks !== undefined && isNews(node.receipts, conn, path, image, `hooks of ${machine}`);
    if (!isFirst && !(isMore && speaks(node.connections, conn, "hooks"))) continue;
    const receipt = { image, path, machine, hostname, forwarded: true } as const;
    tell(node, conn, { type: "ReceivedImage", ...receipt }, hooks ?? null);
  }
  return isForAll;
}

/**
 * Notifies clients that a peer's hook rejected an image. Ignored if the image was re-signed since, as the peer may now
 * accept it.
 */
export function forwardRefusal(
  node: NodeState,
  peer: Peer,
  { path, image, timestamp, reason, hooks }: Extract<GossipMessage, { type: "Refused" }>,
): void {
  const head = headOf(getEntry(node.catalog, path));
  if (timestamp !== null && head?.image === image && head.timestamp > timestamp) return;
  const { machine, name: hostname } = peer;
  for (const conn of servers(node.receipts, image)) {
    if (!isNews(node.receipts, conn, path, image, `refused ${machine}`)) continue;
    const receipt = { image, path, machine, hostname, forwarded: true } as const;
    tell(node, conn, { type: "AbortedImage", ...receipt, reason }, hooks);
  }
}
