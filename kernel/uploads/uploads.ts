/** Between uploads and the rest of the node: operations for the disk, answers, downloads that begin. */
import { assert, unreachable } from "../assert.ts";
import { abortPromise, getEntry, putPromise } from "../catalog/catalog.ts";
import { peersFor } from "../gossip/view.ts";
import { type VPath, keyOf } from "../ids.ts";
import type { FieldsOf } from "../log-events.ts";
import { type Arrival, type PublishOut, type PublishView, signerOf, takeTurn } from "../publish/publish.ts";
import { uploadedImage } from "../receipts/watchers.ts";
import { isListed } from "../retention/retention.ts";
import { decided, notCovered, OF_FOLLOWER } from "../reconcile/reconcile.ts";
import type { DiskRequest } from "../storage/request.ts";
import { speaks } from "../rpc/links.ts";
import { stateOf } from "../catalog/version.ts";
import { beginCanary, planOf } from "../canary/plans.ts";
import type { CanaryPlan } from "../canary-plan.ts";
import type { Hosts } from "../wire/message.ts";
import { cleanUp } from "../chores/cleaning.ts";
import { ownVersion } from "../history/comeback.ts";
import { answer } from "../serving/answers.ts";
import { cancelDownload, sourcesNews, startFetch } from "../downloads/downloads.ts";
import { forgetSentIndex } from "../downloads/state.ts";
import { endEarly, startEarly } from "../downloads/early.ts";
import { offerRefused, offerUnsigned } from "../problems/texts.ts";
import { recheckUploaded } from "../repairs/repairs.ts";
import { endSeen } from "../problems/sightings.ts";
import { happened } from "../node/facts.ts";
import { type NodeState, disk, trace } from "../node/state.ts";
import { operation } from "../operations.ts";

export function publishView(node: NodeState): PublishView {
  return {
    config: node.config,
    keys: node.trust.keys,
    catalog: node.catalog,
    now: node.now,
    prng: node.life.prng,
    sourceOf: (path) => sourceOf(node, path),
    isShort: ({ root }) => node.chores.fullRoots.has(root) || node.chores.fullRoots.has(null),
    isListed: (path) => isListed(node.retention, path),
    versionOf: (path, image) => ownVersion(node, path, image),
  };
}

function sourceOf(node: NodeState, path: VPath): ReturnType<PublishView["sourceOf"]> {
  const since = node.downloads.running.get(path)?.aloneSince ?? null;
  if (since === null) return "there";
  return node.now.mono - since < node.config.limits.sourceLostMs ? "lost" : "gone";
}

export function perform(node: NodeState, outs: readonly PublishOut[]): void {
  for (const each of outs) {
    switch (each.kind) {
      case "verify":
        node.out.push({
          kind: "verify",
          op: operation(node.life.operations, { kind: "verify", ticket: each.ticket }),
          checks: each.checks,
        });
        break;
      case "put_promise": {
        const { promised, path, directory } = each;
        const place = { path, root: directory.root };
        const request: DiskRequest = {
          kind: "put_promise",
          place,
          state: stateOf(promised),
          stage: promised.stage,
          mode: promised.mode,
          ...beginPlan(node, each),
        };
        disk(node, { kind: "store", ticket: each.ticket }, request);
        beginEarly(node, each);
        break;
      }
      case "put_state": {
        const place = { path: each.path, root: each.directory.root };
        disk(
          node,
          { kind: "store", ticket: each.ticket },
          {
            kind: "put_state",
            place,
            state: stateOf(each.version),
            supersedes: each.supersedes?.stage ?? null,
            ...planOf(node, each.path, each.version),
          },
        );
        break;
      }
      case "withdraw": {
        const { path, directory, stage } = each;
        const place = { path, root: directory.root };
        cleanUp(node, "abort", { kind: "abort", place, stage });
        break;
      }
      case "next_turn":
        perform(node, takeTurn(node.publish, each.ticket, publishView(node)));
        break;
      case "accepted":
        uploadAccepted(node, each);
        break;
      case "refused":
        uploadRefused(node, each);
        break;
      default:
        unreachable(each);
    }
  }
}

/** Others hear of it with its plan, and this server takes it when its turn has come. */
function beginPlan(
  node: NodeState,
  { ticket, path, promised }: Extract<PublishOut, { kind: "put_promise" }>,
): { readonly canary?: CanaryPlan } {
  const canary = node.publish.uploads.get(ticket)?.canary;
  if (canary === undefined) return planOf(node, path, promised);
  beginCanary(node, path, promised, canary);
  return { canary };
}

/** The signature holds: if the client or server that has brought it speaks `follow`, the download begins at once. */
function beginEarly(node: NodeState, each: Extract<PublishOut, { kind: "put_promise" }>): void {
  const origin = node.publish.uploads.get(each.ticket)?.origin;
  if (origin === undefined || node.publish.storing.get(each.ticket)?.kind !== "promised") return;
  if (origin.kind === "client" && speaks(node.links, origin.conn, "follow")) {
    uploadedImage(node.watch, origin.conn, each.promised.image, node.config.limits);
    startEarly(node, each, origin.conn);
  }
  if (origin.kind === "peer" && origin.listing === OF_FOLLOWER) startEarly(node, each, null);
}

function uploadAccepted(
  node: NodeState,
  { upload, now: outcome }: Extract<PublishOut, { kind: "accepted" }>,
): void {
  const { path } = upload;
  endSeen(node, `download ${path}`);
  if (outcome.kind === "started") {
    if (outcome.superseded !== null) cancelDownload(node, path, outcome.superseded.stage, outcome.promised);
    const put = putPromise(node.catalog, path, outcome.promised);
    assert(put.ok, "an upload is admitted only while the catalog has room");
  } else if (outcome.kind === "running") {
    happened<"resigned">(node, { kind: "resigned", path, version: outcome.version, at: "promised" });
  } else {
    const { promised, committed } = getEntry(node.catalog, path);
    if (committed?.image === outcome.version.image) {
      happened<"resigned">(node, { kind: "resigned", path, version: outcome.version, at: "committed" });
      if (promised !== null && promised.image !== committed.image) {
        cancelDownload(node, path, promised.stage, outcome.version);
        abortPromise(node.catalog, path, promised.stage);
      }
    }
    // A damaged image does not count as present: its uploader may have the only good copy.
    if (upload.origin.kind === "client") recheckUploaded(node, path, outcome.version.image);
  }
  answerUpload(node, upload, true, null);
  if (outcome.kind !== "started") return;
  if (upload.origin.kind === "peer") {
    const { image, timestamp } = upload.version;
    trace(node, "upload_learnt", { path, image, timestamp, ...signedBy(node, upload) });
  }
  const directory = node.config.directories.find(({ key }) => key === keyOf(path));
  assert(directory !== undefined, "an accepted upload has a directory");
  startFetch(node, path, directory);
}

function uploadRefused(
  node: NodeState,
  { upload, code, detail, passing }: Extract<PublishOut, { kind: "refused" }>,
): void {
  const { path, version } = upload;
  endEarly(node, path, version);
  trace(node, "upload_refused", {
    path,
    image: version.image,
    reason: code,
    detail,
    ...signedBy(node, upload),
  });
  if (passing && upload.origin.kind === "peer") notCovered(node.reconcile, upload.origin.listing);
  if (upload.origin.kind === "peer") {
    if (code === "signature_mismatch") offerUnsigned(node, upload);
    // What is refused for good may be made up: its signatures need not have been looked at.
    if (passing) offerRefused(node, upload, code);
  }
  answerUpload(node, upload, false, code);
}

function answerUpload(node: NodeState, upload: Arrival, accepted: boolean, reason: string | null): void {
  const { origin } = upload;
  if (origin.kind === "peer") {
    return decided(node.reconcile, origin.listing, node.now.mono, node.config.limits.containedMs);
  }
  const type = upload.mode === "append" ? "AppendDir" : "ReplaceDir";
  const hosts = hostsFor(node, upload.path);
  const asker = { conn: origin.conn, request: origin.request, credit: 0 };
  answer(node, asker, { type, accepted, reason, hosts });
  forgetSentIndex(node.downloads, origin.conn);
  if (!accepted) return;
  const { image, timestamp } = upload.version;
  uploadedImage(node.watch, origin.conn, image, node.config.limits);
  // Another server may have brought the news first: the download learns of its client now.
  if (node.downloads.running.get(upload.path)?.promised.image === image) sourcesNews(node, [upload.path]);
  trace(node, "upload_accepted", { path: upload.path, image, timestamp, ...signedBy(node, upload) });
}

type Signed = Pick<FieldsOf<"upload_refused">, "client" | "peer" | "key" | "key_comment">;

/** The key that has signed an upload, if a signature was verified, and the client or peer that sent it. */
function signedBy({ trust: { keys }, links }: NodeState, upload: Arrival): Signed {
  const { origin } = upload;
  const key = signerOf(upload);
  const comment = key === null ? undefined : keys.comments?.get(key);
  const client = origin.kind === "client" ? links.conns.get(origin.conn)?.address : undefined;
  return {
    ...(origin.kind === "peer" ? { peer: origin.address } : {}),
    ...(client === undefined ? {} : { client }),
    ...(key === null ? {} : { key }),
    ...(comment === undefined ? {} : { key_comment: comment }),
  };
}

export function hostsFor(node: NodeState, path: VPath): Hosts {
  const suffix = `:${node.config.port}`;
  // A name is of use only together with the port that its reader assumes.
  const reachable = peersFor(node.gossip.view, path).filter((peer) => peer.address.endsWith(suffix));
  return new Map(reachable.map((peer) => [peer.machine, peer.name]));
}
