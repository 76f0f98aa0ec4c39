/**
 * Uploads our version of a path to a 0.6.12 peer that missed it because it was busy downloading another image.
 *
 *   download ended -> fetch its listing -> its version is older -> ReplaceDir or AppendDir with the original signatures
 *
 * 0.6.12 does not retry a version that it rejected during a download: it ignores our digest for five minutes. Without this push it would
 * serve a stopped release for that long.
 *
 * 0.6.12 accepts a replace regardless of its timestamp. Every push must therefore follow a fresh listing, and name the listed image as
 * `old_image`, or it could overwrite a newer upload.
 */
import { compareVersions, type VersionRank, versionOf } from "../../../reconciliation/version.ts";
import { type Peer, peerAt } from "../../../gossip/peer-table.ts";
import { type ConnId, type MonoMs, nameOf, parentOf } from "../../../core/model/ids.ts";
import { versionFor } from "../../state/path-state.ts";
import type { NodeState } from "../../state/node-state.ts";
import { awaitsResponse } from "../../../rpc/connections.ts";
import type { Request, Response } from "../../../core/wire/messages/message-types.ts";
import type { LegacyDownload, LegacyPushTag } from "../../state/cluster/membership.ts";
import { sendPeerRequest } from "../../state/network-effects.ts";

/**
 * Delay before we upload our version to a 0.6.12 peer. An idle peer usually starts the download by itself within this
 * time.
 */
const PUSH_DELAY_MS = 2_000;
const RETRY_MS = 5_000;
/**
 * Rejection reasons after which we retry the upload, because they mean that the peer's state changed after we fetched
 * its listing.
 */
const TRANSIENT_REASONS: readonly (string | null)[] = [
  "already_uploading_different_version",
  "replace_doesnt_match_index",
  "already_exists",
];

/**
 * Starts the pushes that are due, once per gossip round. A failed request needs no handling: it is retried at `pushAt`.
 */
export function pushToLegacyPeers(node: NodeState): void {
  for (const [key, tracked] of node.membership.legacyDownloads) {
    const peer = peerAt(node.gossip.view, tracked.address);
    const base = parentOf(tracked.path);
    if (peer === null || base === null) continue;
    if (!mayBeBehind(node, peer, tracked)) postpone(node, tracked, PUSH_DELAY_MS);
    else if (node.now.mono >= tracked.pushAt && !peer.inProgress.has(tracked.path))
      sendPushRequest(
        node,
        tracked,
        { type: "GetBaseDir", path: base },
        { kind: "legacy_push", key, version: null },
      );
  }
}

export function handleLegacyPushResponse(
  node: NodeState,
  conn: ConnId,
  tag: LegacyPushTag,
  response: Response,
): void {
  const tracked = node.membership.legacyDownloads.get(tag.key);
  if (tracked === undefined) return;
  postpone(node, tracked, RETRY_MS);
  if (tag.version === null) return handleListingResponse(node, tracked, tag, response);
  if (response.type !== "ReplaceDir" && response.type !== "AppendDir") return;
  if (response.accepted || !TRANSIENT_REASONS.includes(response.reason)) tracked.pushed = tag.version;
  // Close the connection: the peer treats an uploader as a client, and would gossip a watch on the path while it stays
  // open.
  if (!awaitsResponse(node.connections, conn)) node.effects.push({ kind: "close", conn });
}

function handleListingResponse(
  node: NodeState,
  tracked: LegacyDownload,
  tag: LegacyPushTag,
  response: Response,
): void {
  const { path } = tracked;
  const ours = versionFor(node, path, "offer");
  if (response.type !== "GetBaseDir" || ours === null || ours.hasLargeBlocks) return;
  const state = response.listing.find(([name]) => name === nameOf(path))?.[1];
  const theirs = state === undefined ? null : versionOf(state);
  const { image, timestamp, signatures } = ours;
  const version: VersionRank = { image, timestamp };
  if (theirs !== null && compareVersions(theirs, ours) >= 0) {
    tracked.pushed = version;
    return;
  }
  // Upload even if the peer already has this image. Our newer signature stops it from replacing the image with a
  // dropped one from another 0.6.12 peer.
  const upload = { path, image, timestamp, signatures };
  const push: Request =
    theirs === null
      ? { type: "AppendDir", ...upload }
      : { type: "ReplaceDir", oldImage: theirs.image, ...upload };
  sendPushRequest(node, tracked, push, { ...tag, version });
}

/**
 * Returns true if the peer's last download was aborted or was of a different image, and it has not had our version
 * since.
 */
function mayBeBehind(node: NodeState, peer: Peer, { path, image, pushed }: LegacyDownload): boolean {
  const ours = versionFor(node, path, "offer");
  if (ours === null || ours.hasLargeBlocks || (pushed !== null && compareVersions(pushed, ours) >= 0))
    return false;
  return ours.image !== image || peer.deleted.some((each) => each[0] === path && each[1] === image);
}

function sendPushRequest(
  node: NodeState,
  tracked: LegacyDownload,
  message: Request,
  tag: LegacyPushTag,
): void {
  const isSent = sendPeerRequest(node, tracked.address, message, tag);
  postpone(node, tracked, isSent ? node.config.limits.requestMs : RETRY_MS);
}

function postpone(node: NodeState, tracked: LegacyDownload, delayMs: number): void {
  tracked.pushAt = (node.now.mono + delayMs) as MonoMs;
}
