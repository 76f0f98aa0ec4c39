/** Between the downloads and the rest of the node: which servers and clients they may ask, what becomes of their outs. */
import { type Feature, speaksFeature } from "../features/feature.ts";
import { assert, unreachable } from "../assert.ts";
import { getEntry, newestIn, setWork } from "../catalog/catalog.ts";
import type { Rank } from "../catalog/version.ts";
import type { DirectoryConfig, Limits } from "../config.ts";
import {
  askFailed,
  diskDone,
  followsNow,
  recordStored,
  sourcesChanged,
  startDownload,
} from "../fetch/download.ts";
import {
  type AskPurpose,
  commitOf,
  type DiskPurpose,
  type Download,
  type FetchOut,
  type FetchView,
  progressMask,
} from "../fetch/state.ts";
import { keepWritten } from "../fetch/recent.ts";
import { hasRoom } from "../fetch/index-budget.ts";
import type { Holder } from "../fetch/slots.ts";
import type { Candidate } from "../fetch/sources.ts";
import { sendWave } from "../gossip/rounds.ts";
import { mayHearOf } from "../trust/reading.ts";
import { withKept } from "../history/comeback.ts";
import { checkDue, isChecked, markFor } from "../hooks/owed.ts";
import {
  type Peer,
  type ListedAddress,
  mayBeFor,
  peersOf,
  strangersOf,
  talkersOf,
  watchersOf,
} from "../gossip/view.ts";
import { type Address, type ConnId, type ImageId, type MonoMs, type VPath, parentOf, keyOf } from "../ids.ts";
import { sample, sampleOf } from "../prng.ts";
import { isUploader, partOf, servers } from "../receipts/watchers.ts";
import { ask, connectionTo, isFull, isOpen, mayDial, speaks } from "../rpc/links.ts";
import { beginBytes } from "../rpc/pace.ts";
import type { DiskResult } from "../storage/request.ts";
import type { Request } from "../wire/message.ts";
import { type GossipMessage, MASK_INDEX, MASK_WHOLE } from "../wire/packet.ts";
import { withRoom } from "../chores/grants.ts";
import { withSpare } from "../chores/spares.ts";
import { countMoved } from "../chores/transfer.ts";
import { happened } from "../node/facts.ts";
import { shareLines } from "./lines.ts";
import { allTakeBytes } from "../peers/dialect.ts";
import { followNeighbours, tellIndex } from "./following.ts";
import { tellStored } from "./stored-blocks.ts";
import { type NodeState, type Tag, disk, sweepBy } from "../node/state.ts";

export const SWEEP_MS = 250;

const REUSE_IMAGES_MAX = 37; // 0.6.12's

/** @param blocks  a download with a bound of bandwidth may have so many on the way; without it, it requests none now */
export function fetchView(node: NodeState, blocks = 0): FetchView {
  return {
    limits: node.config.settings.downloadRate === null ? fetchLimits(node) : pacedLimits(node, blocks),
    now: node.now.mono,
    wall: node.now.wall,
    prng: node.life.prng,
    candidates: (download) => candidatesFor(node, download),
    takesBytes: () => allTakeBytes(node),
    takesMany: (holder) => holderSpeaks(node, holder, "many-blocks"),
    answersLong: (holder) => holderSpeaks(node, holder, "long-answers"),
    looksForMoved: node.config.features.includes("moved-blocks"),
    givesSums: (holder) => holderSpeaks(node, holder, "moved-blocks"),
    hasRoom: () => hasRoom(node.downloads.running.values(), node.config.limits),
    holds: (download) => isChecked(node, download),
    markOf: (download) => markFor(node, download),
  };
}

/**
 * Clients may upload hundreds of images at once, and a disk that is busy holds what has come for each of them. What is on
 * the way for all is at most what is asked of others and of the disk.
 */
function fetchLimits({ config: { limits }, downloads: { running }, links, life }: NodeState): Limits {
  const share = Math.max(1, Math.floor(limits.blocksOfAllMax / Math.max(1, running.size)));
  if (links.calls + life.operations.waiting.size >= limits.blocksOfAllMax) return within(limits, share);
  return share < limits.longInflightMax ? { ...limits, longInflightMax: share } : limits;
}

function within(limits: Limits, blocks: number): Limits {
  return {
    ...limits,
    blocksInflightMax: Math.min(limits.blocksInflightMax, blocks),
    longInflightMax: Math.min(limits.longInflightMax, blocks),
    blocksTogether: 1,
  };
}

/** Downloads with a bound of bandwidth request blocks in turn: `pacing.ts`. */
function pacedLimits(node: NodeState, blocks: number): Limits {
  node.downloads.pacing.isDue = true;
  return within(fetchLimits(node), blocks);
}

/**
 * Holders of the image first, then servers that may have it: at most `sourcesMax`, chosen anew each time. A client that has
 * announced the image without uploading it is asked only if there is no other source, or any client could fill the places.
 */
function candidatesFor(node: NodeState, download: Download): readonly Candidate[] {
  const { path, promised } = download;
  const { image } = promised;
  const mayBeConfigured = mayBeFor(path);
  const mayAsk = ({ address }: Peer | ListedAddress): boolean => mayDial(node.links, address, node.now.mono);
  const has = (peer: Peer): boolean => (maskAt(peer, path, image) ?? 0) > 0;
  const isFollowed = ({ address }: Peer | ListedAddress): boolean => download.neighbours.all.has(address);
  const known = talkersOf(
    node.gossip.view,
    (peer) => has(peer) && mayBeConfigured(peer) && mayAsk(peer) && !isFollowed(peer),
  );
  const { sourcesMax } = node.config.limits;
  const connected = servers(node.watch, image).filter(
    (conn) => isOpen(node.links, conn) && mayHearOf(node, conn, path),
  );
  const uploaders = connected.filter((conn) => isUploader(node.watch, conn, image)).slice(0, sourcesMax / 2);
  const alone = uploaders.length === 0 && known.length === 0 && download.neighbours.all.size === 0;
  const clients = (alone ? sample(node.life.prng, connected, sourcesMax / 2) : uploaders).map(
    (conn): Candidate => ({
      holder: `conn:${conn}`,
      client: true,
      mask: alone ? null : MASK_WHOLE,
      connected: true,
      announces: false,
      part: partOf(node.watch, conn, image),
    }),
  );
  const neighbours = [...download.neighbours.all].map(([holder, { isWhole, hasIndex }]): Candidate => {
    const peer = node.gossip.view.listed.get(holder as Address)?.occupant ?? null;
    const heard = peer === null ? null : maskAt(peer, path, image);
    const mask = isWhole ? MASK_WHOLE : (heard ?? (hasIndex ? MASK_INDEX : null));
    return { holder, client: false, mask, connected: true, announces: true, part: null };
  });
  const holders = sample(node.life.prng, known, sourcesMax);
  // A server that no peer lists yet hears no gossip: it asks the peers that its own operator has listed.
  const unknown = sampleOf<Peer | ListedAddress>(
    node.life.prng,
    [...peersOf(node.gossip.view), ...strangersOf(node.gossip.view)],
    Math.max(1, sourcesMax - clients.length - holders.length),
    (each) =>
      mayAsk(each) && !isFollowed(each) && (!("machine" in each) || (mayBeConfigured(each) && !has(each))),
  );
  const others = [...holders, ...unknown].map((each): Candidate => {
    const mask = "machine" in each ? maskAt(each, path, image) : null;
    const connected = node.links.dialled.has(each.address);
    const announces = "machine" in each && speaksFeature(each, "follow");
    return { holder: each.address, client: false, mask, connected, announces, part: null };
  });
  return [...clients, ...neighbours, ...others];
}

function maskAt(peer: Peer, path: VPath, image: ImageId): number | null {
  if (peer.complete.get(path) === image) return MASK_WHOLE;
  const progress = peer.inProgress.get(path);
  return progress?.image === image ? progress.mask : null;
}

export function startFetch(node: NodeState, path: VPath, directory: DirectoryConfig): void {
  const { promised } = getEntry(node.catalog, path);
  assert(promised !== null, "a download begins with a promise");
  const early = node.downloads.early.get(path);
  node.downloads.early.delete(path);
  if (early?.promised.stage === promised.stage) {
    node.downloads.running.set(path, early);
    setWork(node.catalog, path, "fetching");
    shareLines(node);
    return fetchOuts(node, recordStored(early, fetchView(node)));
  }
  const view = fetchView(node);
  const { download, out: outs } = startDownload(
    path,
    directory,
    promised,
    reuseFor(node, path, promised.image),
    view,
  );
  node.downloads.running.set(path, download);
  setWork(node.catalog, path, "fetching");
  shareLines(node);
  fetchOuts(node, outs);
}

/**
 * The image that is replaced, then its neighbours, newest first. Where the disk did not show what it has, that may be the wanted
 * image itself.
 */
export function reuseFor(node: NodeState, path: VPath, image: ImageId): Download["reuse"] {
  const base = parentOf(path);
  const { committed: own } = getEntry(node.catalog, path);
  const newest =
    base === null ? [] : newestIn(node.catalog, base, REUSE_IMAGES_MAX, ({ committed }) => committed);
  const others = newest.map(([name, version]) => ({
    path: `${base}/${name}` as VPath,
    image: version.image,
  }));
  const known = [
    ...(own === null ? [] : [{ path, image: own.image }]),
    ...others.filter((each) => each.path !== path),
  ].slice(0, REUSE_IMAGES_MAX);
  const isHidden = known[0]?.path !== path && node.directories.partlyRead.has(keyOf(path));
  return isHidden ? [{ path, image }, ...known] : known;
}

/** The download of this stage loses to another version. What is still on its way to it comes too late. */
export function cancelDownload(node: NodeState, path: VPath, stage: string, by: Rank): void {
  const download = node.downloads.running.get(path);
  if (download === undefined || download.promised.stage !== stage) return;
  happened(node, { kind: "superseded", download, by });
  sweepBy(node.life, node.now.mono + SWEEP_MS);
}

/** The disk has answered a download. After a failed commit either of two images may be at the path. */
export function diskAnswered(
  node: NodeState,
  download: Download,
  purpose: DiskPurpose,
  result: DiskResult,
): void {
  const outs = diskDone(download, purpose, result, fetchView(node));
  if (isRunning(node, download))
    setWork(node.catalog, download.path, commitOf(download) === "failed" ? "unsure" : "fetching");
  fetchOuts(node, outs);
}

export function fetchOuts(node: NodeState, outs: readonly FetchOut[]): void {
  for (const each of outs) {
    switch (each.kind) {
      case "disk": {
        const { path, promised } = each.download;
        const sourced = withSpare(node, each.download, withKept(node, path, each.request));
        const request = withRoom(node, each.download, sourced);
        keepWritten(node.downloads.recent, each.download, request);
        disk(node, { kind: "fetch", path, stage: promised.stage, purpose: each.purpose }, request);
        if (each.purpose.kind === "commit") setWork(node.catalog, path, "committing");
        break;
      }
      case "ask":
        askHolder(node, each.download, each.purpose, each.request);
        break;
      case "indexed":
        tellIndex(node, each.download);
        break;
      case "follow":
        followNeighbours(node, each.download);
        fetchOuts(node, followsNow(each.download, fetchView(node)));
        break;
      case "progress": {
        const { path, promised } = each.download;
        const mask = progressMask(each.download);
        if (mask === each.download.toldMask || node.downloads.running.get(path) !== each.download) break;
        each.download.toldMask = mask;
        const source = servers(node.watch, promised.image).length > 0;
        const watches = [
          ...(node.watch.paths.has(path) ? [node.config.machine] : []),
          ...watchersOf(node.gossip.view, path).map((peer) => peer.machine),
        ];
        const message: GossipMessage = {
          type: "Downloading",
          path,
          image: promised.image,
          mask,
          source,
          watches: watches.slice(0, 16),
        };
        sendWave(node.gossip.view, path, message, node.life.prng, node.out);
        break;
      }
      case "stored_many":
        tellStored(node, each.download);
        break;
      case "moved":
        node.downloads.following.tellAt = node.now.mono;
        countMoved(node.chores, each.amount);
        break;
      case "trace":
        node.out.push(each);
        break;
      case "held":
        if (isRunning(node, each.download)) checkDue(node, each.download);
        break;
      case "done":
        if (isRunning(node, each.download)) happened(node, { kind: "committed", download: each.download });
        break;
      case "aborted":
        if (isRunning(node, each.download)) happened(node, { ...each, kind: "given_up" });
        break;
      default:
        unreachable(each);
    }
  }
}

/** The connection to a holder: a client has come on it, a server was dialled. */
function connOf({ links }: NodeState, holder: Holder): ConnId | null {
  if (holder.startsWith("conn:")) return Number(holder.slice(5)) as ConnId;
  return links.dialled.get(holder as Address) ?? null;
}

function holderSpeaks(node: NodeState, holder: Holder, feature: Feature): boolean {
  const conn = connOf(node, holder);
  return conn !== null && speaks(node.links, conn, feature);
}

function askHolder(node: NodeState, download: Download, purpose: AskPurpose, request: Request): void {
  const tag: Tag = { kind: "fetch", path: download.path, stage: download.promised.stage, purpose };
  const conn =
    connOf(node, purpose.holder) ??
    connectionTo(node.links, purpose.holder as Address, node.now.mono, node.out);
  const wait = purpose.kind === "index" ? node.config.limits.indexFetchMs : node.config.limits.requestMs;
  const until = (node.now.mono + wait) as MonoMs;
  if (conn !== null && ask(node.links, conn, request, until, tag, node.out))
    return beginBytes(node.downloads.pacing.pace, purpose.kind === "blocks" ? purpose.bytes : 0);
  const isHeldBack =
    conn === null ? mayDial(node.links, purpose.holder as Address, node.now.mono) : isFull(node.links, conn);
  const why = isHeldBack ? "unsent" : "lost";
  fetchOuts(node, askFailed(download, purpose, why, fetchView(node)));
}

/** Another one may have taken its place. */
function isRunning({ downloads }: NodeState, download: Download): boolean {
  return downloads.running.get(download.path) === download;
}

export function sourcesNews(node: NodeState, paths: Iterable<VPath>): void {
  for (const path of paths) {
    const download = node.downloads.running.get(path);
    if (download !== undefined) fetchOuts(node, sourcesChanged(download, fetchView(node)));
  }
}
