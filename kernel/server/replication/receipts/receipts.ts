/** Sends receipts to clients: notifications that an image was committed or aborted, on this server or on a peer. */
import type { ReceiptCount } from "../../../core/wire/messages/vote-types.ts";
import { type Peer, exceedsGossipFanout, mayServePath, peersOf } from "../../../gossip/peer-table.ts";
import type { Feature } from "../../../core/features/feature.ts";
import { HOOK_EVENTS } from "../../../core/model/hook-events.ts";
import type { HookReport } from "../../../core/model/hook-report.ts";
import type { ConnId, ImageId, VPath } from "../../../core/model/ids.ts";
import { hasPendingHook, hookReportOf } from "../../state/releases/hooks.ts";
import {
  recordIfUnsent,
  clientsServing,
  lastUploadTimestamp,
  receiptRecipients,
} from "../../state/replication/receipts.ts";
import { connSupports } from "../../../rpc/connections.ts";
import type { NodeState } from "../../state/node-state.ts";
import { mayRevealPath } from "../../cluster/auth/read-authorisation.ts";
import type { Notification } from "../../../core/wire/messages/message-types.ts";
import type { GossipMessage } from "../../../core/wire/packets/packet-codec.ts";
import { sendNotification } from "../../state/network-effects.ts";
import type { ImageRemoval } from "../../state/maintenance/retention.ts";
import { removedFieldsOf } from "./removed-files.ts";
import { expectedVersionAt, headVersionAt, isUnverifiedAt } from "../../state/path-state.ts";

type ReceiptNotification = Extract<Notification, { type: "ReceivedImage" | "AbortedImage" }>;

function receiptOf(node: NodeState, path: VPath, image: ImageId) {
  const { machine, hostname } = node.config;
  return { image, path, machine, hostname, forwarded: false } as const;
}

function notifyClient(
  node: NodeState,
  conn: ConnId,
  receipt: ReceiptNotification,
  hooks: HookReport | null,
): void {
  if (!mayRevealPath(node, conn, receipt.path)) return;
  const notification =
    hooks !== null && connSupports(node.connections, conn, "hooks") ? { ...receipt, hooks } : receipt;
  sendNotification(node, conn, notification);
}

/**
 * Abort reasons for which the `download PATH` problem has details worth sending, such as the size needed or the
 * unavailable file.
 */
const REASONS_WITH_DETAIL: readonly string[] = [
  "no_space",
  "cluster_abort_no_file_source",
  "cant_fetch_index",
];

/** @param onlyWith  a feature without which a client is not notified */
export function notifyAborted(
  node: NodeState,
  path: VPath,
  image: ImageId,
  reason: string,
  onlyWith?: Feature,
): void {
  const hooks = hookReportOf(node, path, image, reason);
  const problem = REASONS_WITH_DETAIL.includes(reason)
    ? node.problems.list.get(`download ${path}`)
    : undefined;
  for (const conn of clientsServing(node.receipts, image)) {
    if (onlyWith !== undefined && !connSupports(node.connections, conn, onlyWith)) continue;
    const detail =
      problem !== undefined && connSupports(node.connections, conn, "hooks")
        ? { detail: problem.what, problem: JSON.stringify({ code: problem.code, fields: problem.fields }) }
        : {};
    notifyClient(
      node,
      conn,
      { type: "AbortedImage", ...receiptOf(node, path, image), reason, ...detail },
      hooks,
    );
  }
}

/**
 * Notifies the uploaders of a version that was deleted or has expired. They may still be waiting for its `after` hook or for
 * other servers. A client that has signed the same image later is not affected.
 */
export function notifyRemoved(node: NodeState, { path, version, cause }: ImageRemoval): void {
  if (cause === undefined) return;
  const abort = { type: "AbortedImage", ...receiptOf(node, path, version.image), reason: cause } as const;
  for (const conn of clientsServing(node.receipts, version.image)) {
    const signedAt = lastUploadTimestamp(node.receipts, conn, path);
    if (signedAt > 0 && signedAt <= version.timestamp) notifyClient(node, conn, abort, null);
  }
}

/** Returns the field that marks the receipts of a live version whose commit `mtime-step` has delayed. */
export function delayFieldOf(node: NodeState, path: VPath): { readonly isDelayed?: true } {
  const committed = expectedVersionAt(node, path);
  return committed !== null && node.downloads.delayed.get(path) === committed.timestamp
    ? { isDelayed: true }
    : {};
}

/** The facts that only the receipt of a commit has. `isConfirmed` saves a client with `--confirm` a round trip. */
type CommitFacts = { readonly count?: ReceiptCount | undefined; readonly isConfirmed?: boolean };

/** Sends receipts for a committed image to the waiting clients, unless its `after` hook is still pending. */
export function sendReceipts(
  node: NodeState,
  path: VPath,
  image: ImageId,
  { count, isConfirmed }: CommitFacts = {},
): void {
  // The scrub or the repair that identifies the tree sends the receipts.
  if (hasPendingHook(node, path, image) || isUnverifiedAt(node, path)) return;
  const hooks = hookReportOf(node, path, image);
  const receipt = {
    ...receiptOf(node, path, image),
    ...delayFieldOf(node, path),
    ...removedFieldsOf(node, path),
  };
  for (const conn of receiptRecipients(node.receipts, path, image)) {
    const counted = count !== undefined && connSupports(node.connections, conn, "small-changes") && { count };
    const mayConfirm = connSupports(node.connections, conn, "multiplex");
    const confirmed = isConfirmed === true && mayConfirm && ({ isConfirmed } as const);
    notifyClient(node, conn, { type: "ReceivedImage", ...receipt, ...counted, ...confirmed }, hooks);
  }
}

/** A confirmation carries no result, so a client that polls for one first gets the receipt of a failed hook, which gossip may have lost. */
export function sendFailedReceipt(node: NodeState, conn: ConnId, path: VPath, image: ImageId): void {
  const hooks = hookReportOf(node, path, image);
  if (hooks?.after === "failed" && connSupports(node.connections, conn, "hooks"))
    notifyClient(node, conn, { type: "ReceivedImage", ...receiptOf(node, path, image) }, hooks);
}

/** Up to this many watches are cheap enough to gossip for as long as their connections stay open. */
const CHEAP_WATCHES_MAX = 8;

/**
 * Returns the watched paths to gossip. Peers repeat their receipts for these in every round, so a client with many uploads
 * would keep them busy with the finished ones. A path is left out once its clients have the receipts of all live peers.
 */
export function gossipedWatchesOf(node: NodeState): readonly VPath[] {
  const { receipts, now, config } = node;
  const { view } = node.gossip;
  const paths = [...receipts.paths.keys()];
  if (paths.length <= CHEAP_WATCHES_MAX) return paths;
  // In a large cluster, a live peer may send us nothing for minutes.
  const live = peersOf(view).filter(
    ({ lastSeenAt }) => exceedsGossipFanout(view) || now.mono - lastSeenAt < config.limits.silenceMs,
  );
  const isAwaited = (path: VPath, conn: ConnId): boolean => {
    const sent = receipts.byConn.get(conn)?.notified.get(path);
    if (sent === undefined || sent.image !== headVersionAt(node, path)?.image) return true;
    return live.some((peer) => !sent.machines.has(peer.machine) && mayServePath(path)(peer));
  };
  return paths.filter((path) => [...(receipts.paths.get(path) ?? [])].some((conn) => isAwaited(path, conn)));
}

/** The hook results that a peer includes in its `Complete` message. */
export type PeerHookResults = Pick<
  Extract<GossipMessage, { type: "Complete" }>,
  "hooks" | "timestamp" | "isDelayed" | "addedFiles"
>;

/**
 * Forwards a peer's receipt to the waiting clients. Returns false if it is stale for one of them: the client re-signed
 * the image, and the peer has not yet checked its files or rerun a failed hook.
 */
export function forwardReceipt(
  node: NodeState,
  peer: Peer,
  path: VPath,
  image: ImageId,
  { hooks, timestamp, isDelayed, addedFiles }: PeerHookResults,
): boolean {
  const { machine, name: hostname } = peer;
  let isCurrentForAll = true;
  for (const conn of receiptRecipients(node.receipts, path, image)) {
    const isAwaited = clientsServing(node.receipts, image).includes(conn);
    if (isAwaited && timestamp !== undefined && timestamp < lastUploadTimestamp(node.receipts, conn, path)) {
      isCurrentForAll = false;
      continue;
    }
    const isFirst = recordIfUnsent(node.receipts, conn, path, image, machine);
    // Forward a second receipt if it adds hook results, which the peer's first message may have lacked.
    const addsHookResults =
      hooks !== undefined && recordIfUnsent(node.receipts, conn, path, image, `hooks of ${machine}`);
    if (!isFirst && !(addsHookResults && connSupports(node.connections, conn, "hooks"))) continue;
    const receipt = {
      image,
      path,
      machine,
      hostname,
      forwarded: true,
      ...(isDelayed && { isDelayed }),
      ...(addedFiles && { addedFiles }),
    } as const;
    notifyClient(node, conn, { type: "ReceivedImage", ...receipt }, hooks ?? null);
  }
  return isCurrentForAll;
}

/**
 * Notifies clients that a peer's hook or disk rejected an image. Ignored if the image was re-signed since, as the peer may now
 * accept it.
 */
export function forwardRejection(
  node: NodeState,
  peer: Peer,
  { path, image, timestamp, reason, hooks }: Extract<GossipMessage, { type: "Refused" }>,
): void {
  const head = headVersionAt(node, path);
  if (timestamp !== null && head?.image === image && head.timestamp > timestamp) return;
  const { machine, name: hostname } = peer;
  const hasRunHooks = HOOK_EVENTS.some((event) => hooks[event] !== null);
  for (const conn of clientsServing(node.receipts, image)) {
    // The catalog does not have the signature of a retry until that has been verified and stored.
    if (timestamp !== null && timestamp < lastUploadTimestamp(node.receipts, conn, path)) continue;
    if (!hasRunHooks && !connSupports(node.connections, conn, "disk-reports")) continue;
    if (!recordIfUnsent(node.receipts, conn, path, image, `refused ${machine}`)) continue;
    const receipt = { image, path, machine, hostname, forwarded: true } as const;
    notifyClient(node, conn, { type: "AbortedImage", ...receipt, reason }, hasRunHooks ? hooks : null);
  }
}
