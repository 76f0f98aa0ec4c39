/**
 * Decides whether a server may confirm an image to a client, either in `GetIndexAt` or at `/confirmation/PATH/`.
 */
import { type ImageId, levelOf, parseVPath, type VPath } from "../../../core/model/ids.ts";
import { imageFor, pathStateAt } from "../../state/path-state.ts";
import type { NodeState } from "../../state/node-state.ts";
import { percentDecode } from "../../../boundary/status/status-page-parser.ts";
import { digestOfPeers } from "../../../boundary/status/peer-digest.ts";
import { peersOf } from "../../../gossip/peer-table.ts";
import { silentPeerEntries } from "../../cluster/membership/roster.ts";

/**
 * Returns the image that this server may confirm to a client. A running commit may already have replaced it, and a rollback
 * to that image would then succeed while applications read the faulty build.
 */
export function confirmedImageAt(node: NodeState, path: VPath): ImageId | null {
  return pathStateAt(node, path).activity === "committing" ? null : imageFor(node, path, "confirm");
}

type ConfirmationPage = {
  readonly path: VPath;
  readonly image: ImageId | null;
  readonly hostname: string;
  readonly peers_digest: string | null;
};

export function confirmationPage(node: NodeState, encodedPath: string): ConfirmationPage | null {
  const path = parseVPath(percentDecode(encodedPath.replace(/\/$/, "")));
  if (path === null || levelOf(path) === 0) return null;
  return {
    path,
    image: confirmedImageAt(node, path),
    hostname: node.config.hostname,
    peers_digest: areAllPeersIdentified(node) ? digestOfPeers(peersOf(node.gossip.view)) : null,
  };
}

/** Returns true if `/peers/` accounts for every entry of the peer list, so that `/status/` would reveal no further server. */
function areAllPeersIdentified(node: NodeState): boolean {
  const { auth, gossip } = node;
  return (
    auth.isPeerListResolved && gossip.view.duplicateIds.size === 0 && silentPeerEntries(node).length === 0
  );
}
