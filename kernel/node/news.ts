/** News of uploads that servers hand on with `Follow`, before their own upload records are durable. */
import { planOffered } from "../canary/plans.ts";
import { isPeersHost } from "../gossip/view.ts";
import type { ConnId } from "../ids.ts";
import { versionCame } from "../reconcile/reconcile.ts";
import { proofOf, speaks } from "../rpc/links.ts";
import { compareVersions } from "../catalog/version.ts";
import { mayTakeNews } from "../trust/following.ts";
import type { Notification } from "../wire/message.ts";
import { reconcileView } from "./comparing.ts";
import type { NodeState } from "./state.ts";

/** The version waits with those of listings, and is verified and judged like them. Many neighbours bring the same one. */
export function newsCame(
  node: NodeState,
  conn: ConnId,
  { path, image, timestamp, signatures, canary }: Extract<Notification, { type: "Follow" }>,
): void {
  const address = node.links.conns.get(conn)?.address;
  if (address === undefined || !isPeersHost(node.gossip.view, address) || !speaks(node.links, conn, "follow"))
    return;
  if (proofOf(node.links, conn)?.by === "cluster" && !mayTakeNews(node, address)) return;
  const version = { timestamp, image, signatures };
  for (const upload of node.publish.uploads.values())
    if (upload.path === path && compareVersions(upload.version, version) === 0) return;
  if (canary !== undefined) planOffered(node, path, version, canary);
  versionCame(node.reconcile, path, version, address, reconcileView(node));
}
