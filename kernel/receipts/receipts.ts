/** Notifications to clients: an image is complete here or at a peer, or was given up. */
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
  const notification = hooks !== null && speaks(node.links, conn, "hooks") ? { ...told, hooks } : told;
  send(node.links, conn, { kind: "notification", notification }, node.out);
}

/** For these reasons the problem `download PATH` states the details: the size that does not fit, or the file without a source. */
const EXPLAINED: readonly string[] = ["no_space", "cluster_abort_no_file_source", "cant_fetch_index"];

export function tellAborted(node: NodeState, path: VPath, image: ImageId, reason: string): void {
  const hooks = reportOf(node, path, image);
  const problem = EXPLAINED.includes(reason) ? node.problems.list.get(`download ${path}`) : undefined;
  for (const conn of servers(node.watch, image)) {
    const detail = problem !== undefined && speaks(node.links, conn, "hooks") ? { detail: problem } : {};
    tell(node, conn, { type: "AbortedImage", ...receiptOf(node, path, image), reason, ...detail }, hooks);
  }
}

/** An image whose hooks have not ended is not received yet. */
export function sendReceipts(node: NodeState, path: VPath, image: ImageId): void {
  if (isOwing(node, path, image)) return;
  const hooks = reportOf(node, path, image);
  for (const conn of toldAbout(node.watch, path, image))
    tell(node, conn, { type: "ReceivedImage", ...receiptOf(node, path, image) }, hooks);
}

/** What a peer says of the hooks of an image that it has. */
export type Said = Pick<Extract<GossipMessage, { type: "Complete" }>, "hooks" | "timestamp">;

/**
 * False when a client has signed the image again since a command has failed for it there: the peer has not run it once more, or has not
 * said how that ended.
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
  for (const conn of toldAbout(node.watch, path, image)) {
    if (timestamp !== undefined && timestamp < signedBy(node.watch, conn, path)) {
      isForAll = false;
      continue;
    }
    const isFirst = isNews(node.watch, conn, path, image, machine);
    // What it said first may have been the shorter message.
    const isMore = hooks !== undefined && isNews(node.watch, conn, path, image, `hooks of ${machine}`);
    if (!isFirst && !(isMore && speaks(node.links, conn, "hooks"))) continue;
    const receipt = { image, path, machine, hostname, forwarded: true } as const;
    tell(node, conn, { type: "ReceivedImage", ...receipt }, hooks ?? null);
  }
  return isForAll;
}

/** Hooks of a peer have kept an image out. Signed again since, it is another version, and may be taken there. */
export function forwardRefusal(
  node: NodeState,
  peer: Peer,
  { path, image, timestamp, reason, hooks }: Extract<GossipMessage, { type: "Refused" }>,
): void {
  const head = headOf(getEntry(node.catalog, path));
  if (timestamp !== null && head?.image === image && head.timestamp > timestamp) return;
  const { machine, name: hostname } = peer;
  for (const conn of servers(node.watch, image)) {
    if (!isNews(node.watch, conn, path, image, `refused ${machine}`)) continue;
    const receipt = { image, path, machine, hostname, forwarded: true } as const;
    tell(node, conn, { type: "AbortedImage", ...receipt, reason }, hooks);
  }
}
