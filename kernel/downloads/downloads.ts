/**
 * Runs a server's downloads. The block scheduler (`fetch/swarm.ts` and its siblings) decides what each download does
 * next. This module supplies it with candidate sources, carries out its network and disk requests, and feeds the
 * results back.
 *
 * Results may arrive after a download was superseded, so they are matched by stage name and not only by path.
 */
import { type Feature, speaksFeature } from "../features/feature.ts";
import { assert, unreachable } from "../assert.ts";
import { getEntry, newestIn, setWork } from "../catalog/catalog.ts";
import { compareVersions, type Rank } from "../catalog/version.ts";
import type { DirectoryConfig, Limits } from "../config.ts";
import {
  answeredWith,
  answeredWithDifference,
  answeredWithSums,
  askFailed,
  diskDone,
  followsNow,
  indexGiven,
  isRefusal,
  recordStored,
  retryNow,
  sourcesChanged,
  startDownload,
  tick,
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
import { awaitsStage, countStage, prepareAgain } from "../fetch/plan.ts";
import { keepWritten } from "../fetch/recent.ts";
import { hasRoom, shareBudget } from "../fetch/index-budget.ts";
import type { Holder } from "../fetch/slots.ts";
import type { Candidate } from "../fetch/sources.ts";
import { sendWave } from "../gossip/rounds.ts";
import { problem } from "../problems/state.ts";
import { dataIn } from "../serving/answers.ts";
import { wordsOfDisk } from "../storage/words.ts";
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
import { beginBytes, endBytes } from "../rpc/pace.ts";
import type { DiskResult } from "../storage/request.ts";
import { BUSY, type Notification, type Request, type Response } from "../wire/message.ts";
import { type GossipMessage, MASK_INDEX, MASK_WHOLE } from "../wire/packet.ts";
import { grant, isMeasured, requestMeasurement, updateReservation, withRoom } from "../chores/grants.ts";
import { heirAnswered, withSpare } from "../chores/spares.ts";
import { countMoved } from "../chores/transfer.ts";
import { happened } from "../node/facts.ts";
import { allTakeBytes, askDialects, wordsOfNoText } from "../peers/dialect.ts";
import { endFollowing, followAgain, followNeighbours, tellIndex, tellStored } from "./following.ts";
import { type NodeState, type Tag, disk, sweepBy } from "../node/state.ts";
import { watchSources } from "./lost-sources.ts";
import { checkShortage, hasSupplyingClient, noteDamagedBlock, noteRefusal } from "./shortage.ts";
import { downloadInto, type DownloadTag, shareLines } from "./state.ts";

export const SWEEP_MS = 250;

const REUSE_IMAGES_MAX = 37; // same as 0.6.12

/** Error codes that a download recovers from by itself. All other codes are reported to the operator as problems. */
const NOT_OF_THE_DISK: readonly string[] = [
  "index_missing",
  "index_invalid",
  "block_hash_mismatch",
  "copy_unreserved",
];

const NO_ROOM = { ok: false, code: "no_space", detail: "free space would drop below the reserve" } as const;

/**
 * Builds the block scheduler's view of the server. Under a bandwidth limit, `blocks` caps the download's in-flight
 * blocks.
 */
export function fetchView(node: NodeState, blocks = 0): FetchView {
  return {
    limits: node.config.settings.downloadRate === null ? fetchLimits(node) : pacedLimits(node, blocks),
    now: node.now.mono,
    wall: node.now.wall,
    prng: node.runtime.prng,
    candidates: (download) => candidatesFor(node, download),
    supportsNonUtf8Names: () => allTakeBytes(node),
    supportsBatches: (holder) => holderSpeaks(node, holder, "many-blocks"),
    supportsLongResponses: (holder) => holderSpeaks(node, holder, "long-answers"),
    isDeltaTransferEnabled: node.config.features.includes("moved-blocks"),
    supportsChecksums: (holder) => holderSpeaks(node, holder, "moved-blocks"),
    hasIndexMemory: () => hasRoom(node.downloads.running.values(), node.config.limits),
    waitsForCheck: (download) => isChecked(node, download),
    hookStateOf: (download) => markFor(node, download),
  };
}

/**
 * Divides the global limit on in-flight blocks among the running downloads. Clients may upload hundreds of images at
 * once, and received blocks stay in memory while the disk is busy. The number of outstanding network and disk requests
 * is an upper bound on the total in flight.
 */
function fetchLimits({ config: { limits }, downloads: { running }, connections: links, runtime: life }: NodeState): Limits {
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

/** Returns the limits under `download-rate`, where downloads take turns to request blocks (see `pacing.ts`). */
function pacedLimits(node: NodeState, blocks: number): Limits {
  node.downloads.pacing.isDue = true;
  return within(fetchLimits(node), blocks);
}

/**
 * Returns a download's candidate sources: holders of the image first, then servers that may have it. Up to `sourcesMax`
 * are sampled on each call. A client that announced the image without uploading it is used only as a last resort, or
 * any client could occupy all the slots.
 */
function candidatesFor(node: NodeState, download: Download): readonly Candidate[] {
  const { path, pending: promised } = download;
  const { image } = promised;
  const mayBeConfigured = mayBeFor(path);
  const mayAsk = ({ address }: Peer | ListedAddress): boolean => mayDial(node.connections, address, node.now.mono);
  const has = (peer: Peer): boolean => (maskAt(peer, path, image) ?? 0) > 0;
  const isFollowed = ({ address }: Peer | ListedAddress): boolean => download.neighbours.all.has(address);
  const known = talkersOf(
    node.gossip.view,
    (peer) => has(peer) && mayBeConfigured(peer) && mayAsk(peer) && !isFollowed(peer),
  );
  const { sourcesMax } = node.config.limits;
  const connected = servers(node.receipts, image).filter(
    (conn) => isOpen(node.connections, conn) && mayHearOf(node, conn, path),
  );
  const uploaders = connected.filter((conn) => isUploader(node.receipts, conn, image)).slice(0, sourcesMax / 2);
  const alone = uploaders.length === 0 && known.length === 0 && download.neighbours.all.size === 0;
  const clients = (alone ? sample(node.runtime.prng, connected, sourcesMax / 2) : uploaders).map(
    (conn): Candidate => ({
      holder: `conn:${conn}`,
      client: true,
      mask: alone ? null : MASK_WHOLE,
      connected: true,
      announces: false,
      part: partOf(node.receipts, conn, image),
    }),
  );
  const neighbours = [...download.neighbours.all].map(([holder, { hasWholeImage: isWhole, hasIndex }]): Candidate => {
    const peer = node.gossip.view.listed.get(holder as Address)?.currentPeer ?? null;
    const heard = peer === null ? null : maskAt(peer, path, image);
    const mask = isWhole ? MASK_WHOLE : (heard ?? (hasIndex ? MASK_INDEX : null));
    return { holder, client: false, mask, connected: true, announces: true, part: null };
  });
  const holders = sample(node.runtime.prng, known, sourcesMax);
  // Include configured peers that we have never heard from. A server that no peer lists yet receives no gossip.
  const unknown = sampleOf<Peer | ListedAddress>(
    node.runtime.prng,
    [...peersOf(node.gossip.view), ...strangersOf(node.gossip.view)],
    Math.max(1, sourcesMax - clients.length - holders.length),
    (each) =>
      mayAsk(each) && !isFollowed(each) && (!("machine" in each) || (mayBeConfigured(each) && !has(each))),
  );
  const others = [...holders, ...unknown].map((each): Candidate => {
    const mask = "machine" in each ? maskAt(each, path, image) : null;
    const connected = node.connections.dialled.has(each.address);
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

/**
 * Starts the download once its upload record is durable, or allows a download that started early to write to the disk.
 */
export function startFetch(node: NodeState, path: VPath, directory: DirectoryConfig): void {
  const { pending: promised } = getEntry(node.catalog, path);
  assert(promised !== null, "a download requires a pending upload");
  const early = node.downloads.early.get(path);
  node.downloads.early.delete(path);
  if (early?.pending.stage === promised.stage) {
    setRunning(node, early);
    return fetchOuts(node, recordStored(early, fetchView(node)));
  }
  const reuse = reuseFor(node, path, promised.image);
  const { download, out } = startDownload(path, directory, promised, reuse, fetchView(node));
  setRunning(node, download);
  fetchOuts(node, out);
}

function setRunning(node: NodeState, download: Download): void {
  node.downloads.running.set(download.path, download);
  setWork(node.catalog, download.path, "fetching");
  shareLines(node.downloads, node.now);
}

/**
 * Starts a download while its upload record is still being written, so that the index and first blocks are requested
 * sooner. This requires a sender with the `follow` feature. Servers and clients of 0.6.12 are not contacted until the
 * record is durable.
 *
 * @param client The connection that carried the upload. Null if a subscribing peer announced the version, in which case
 *   it is forwarded to our neighbours immediately.
 */
export function startEarly(
  node: NodeState,
  { path, directory, pending: promised }: Pick<Download, "path" | "directory" | "pending">,
  client: ConnId | null,
): void {
  const reuse = reuseFor(node, path, promised.image);
  const { download, out } = startDownload(path, directory, promised, reuse, fetchView(node), false);
  node.downloads.early.set(path, download);
  shareLines(node.downloads, node.now);
  if (client === null) followNeighbours(node, download);
  fetchOuts(node, out);
  const sent = client === null ? undefined : node.downloads.pushedIndexes.get(client);
  if (client !== null && sent?.image === promised.image) giveIndex(node, download, client, sent.text);
}

/**
 * Handles an index that a client pushes right after its upload request. It is buffered until the signature is verified.
 */
export function indexSent(
  node: NodeState,
  conn: ConnId,
  { image, text }: Extract<Notification, { type: "Index" }>,
): void {
  for (const download of node.downloads.early.values())
    if (download.pending.image === image && isUploader(node.receipts, conn, image))
      return giveIndex(node, download, conn, text);
  for (const { origin, version } of node.admission.uploads.values())
    if (origin.kind === "client" && origin.conn === conn && version.image === image)
      node.downloads.pushedIndexes.set(conn, { image, text });
}

function giveIndex(node: NodeState, download: Download, conn: ConnId, text: Uint8Array): void {
  node.downloads.pushedIndexes.delete(conn);
  fetchOuts(node, indexGiven(download, `conn:${conn}`, text));
}

/** Cancels a download that was started early, because its upload was rejected. */
export function endEarly(node: NodeState, path: VPath, version: Rank): void {
  const download = node.downloads.early.get(path);
  if (download === undefined || compareVersions(download.pending, version) !== 0) return;
  node.downloads.early.delete(path);
  endFollowing(node, download, false);
  // Clear the download's problem, which claims that the download will resume.
  if (download.failures > 0 && !node.downloads.running.has(path)) problem(node, `download ${path}`, null);
}

/**
 * Returns the local images to reuse files from: the image being replaced, then its siblings, newest first. If the
 * directory could not be scanned completely, the wanted image itself may already be at the path, so it is tried first.
 */
function reuseFor(node: NodeState, path: VPath, image: ImageId): Download["reuse"] {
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

/**
 * Cancels the download into `stage` because a newer version superseded it. Its outstanding responses will be ignored.
 */
export function cancelDownload(node: NodeState, path: VPath, stage: string, by: Rank): void {
  const download = node.downloads.running.get(path);
  if (download === undefined || download.pending.stage !== stage) return;
  happened(node, { kind: "superseded", download, by });
  sweepBy(node.runtime, node.now.mono + SWEEP_MS);
}

/** Runs four times per second: checks deadlines, subscribes to new neighbours, and rebalances bandwidth and memory. */
export function sweepDownloads(node: NodeState): void {
  for (const download of node.downloads.running.values()) {
    followAgain(node, download);
    if (isMeasured(node, download)) retryNow(download, node.now.mono);
    if (download.shortage !== null) fetchOuts(node, checkShortage(node, download, fetchView(node)));
    if (isRunning(node, download)) fetchOuts(node, tick(download, fetchView(node)));
  }
  shareLines(node.downloads, node.now);
  watchSources(node);
  requestMeasurement(node);
  fetchOuts(node, shareBudget(node.downloads.running.values(), fetchView(node)));
}

/** Handles a disk result for a download. Once the stage is prepared, space for its missing blocks is reserved. */
export function diskAnswered(
  node: NodeState,
  download: Download,
  purpose: DiskPurpose,
  result: DiskResult,
): void {
  heirAnswered(node, download, result);
  if (purpose.kind === "write" && !result.ok && result.code === "block_hash_mismatch")
    noteDamagedBlock(node, download, purpose);
  const stage = result.ok && result.value.kind === "stage" ? result.value : null;
  if (stage === null) updateReservation(node, download, purpose, result);
  const granted = stage === null ? "now" : grant(node, download, stage);
  if (granted === "never") return fetchOuts(node, [{ kind: "aborted", download, reason: NO_ROOM.code }]);
  const hasDeferred = stage?.hasDeferredCopies === true && awaitsStage(download);
  if (stage !== null && (granted === "later" || hasDeferred)) fetchOuts(node, [countStage(download, stage)]);
  if (granted === "now" && hasDeferred) return fetchOuts(node, prepareAgain(download, fetchView(node)));
  if (granted === "now") tellOperator(node, download, purpose, result);
  const outs = diskDone(download, purpose, granted === "later" ? NO_ROOM : result, fetchView(node));
  // After a failed commit, either the old or the new image may be at the path.
  if (isRunning(node, download))
    setWork(node.catalog, download.path, commitOf(download) === "failed" ? "unsure" : "fetching");
  fetchOuts(node, outs);
}

function tellOperator(node: NodeState, download: Download, purpose: DiskPurpose, result: DiskResult): void {
  const { path } = download;
  const isOver = !result.ok && isRefusal(download, purpose, result.code);
  if (!result.ok && result.code === "index_not_text") {
    askDialects(node);
    if (isOver) problem(node, `download ${path}`, wordsOfNoText(node, path, result.detail));
  } else if (!result.ok && !NOT_OF_THE_DISK.includes(result.code)) {
    const next = isOver
      ? "the download was aborted and will be retried later"
      : "the download then resumes automatically";
    problem(node, `download ${path}`, `${wordsOfDisk(result)}; ${next}`);
  } else if (result.ok && purpose.kind === "commit") problem(node, `download ${path}`, null);
}

/** Handles a server's or client's response to a download's request. */
export function holderAnswered(node: NodeState, tag: DownloadTag, message: Response): void {
  const { purpose } = tag;
  const download = downloadInto(node.downloads, tag.path, tag.stage);
  if (download === undefined) return requestEnded(node, purpose, dataIn(message));
  if (purpose.kind === "sums") {
    if (message.type !== "GetSums") return holderFailed(node, tag, "refused");
    return fetchOuts(node, answeredWithSums(download, purpose, message, fetchView(node)));
  }
  const isNumbered = purpose.kind === "blocks" && purpose.isNumbered;
  const wanted = purpose.kind === "index" ? "GetIndex" : isNumbered ? "GetBlocks" : "GetBlock";
  if (message.type !== wanted || !("data" in message) || message.data === null) {
    const isBusy = message.type === "Error" && message.text === BUSY;
    if (!isBusy) noteRefusal(node, download, purpose, message);
    return holderFailed(node, tag, isBusy ? "lost" : "refused");
  }
  requestEnded(node, purpose, message.data.length);
  if (purpose.kind === "index" && "isDifference" in message)
    return fetchOuts(node, answeredWithDifference(download, purpose, message.data, fetchView(node)));
  const given = "given" in message ? message.given : null;
  fetchOuts(node, answeredWith(download, purpose, message.data, fetchView(node), given));
}

export function holderFailed(node: NodeState, tag: DownloadTag, why: "refused" | "lost"): void {
  requestEnded(node, tag.purpose, 0);
  const download = downloadInto(node.downloads, tag.path, tag.stage);
  if (download === undefined) return;
  fetchOuts(node, askFailed(download, tag.purpose, why, fetchView(node)));
}

/** Updates the bandwidth limiter when a request completes or fails. `moved` is the number of bytes received. */
function requestEnded(node: NodeState, purpose: AskPurpose, moved: number): void {
  const begun = purpose.kind === "blocks" ? purpose.bytes : 0;
  endBytes(node.downloads.pacing.pace, node.config.settings.downloadRate, begun, moved, node.now.mono);
}

/** Carries out the actions that the block scheduler returned. */
export function fetchOuts(node: NodeState, outs: readonly FetchOut[]): void {
  for (const each of outs) {
    switch (each.kind) {
      case "disk": {
        const { path, pending: promised } = each.download;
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
        const { path, pending: promised } = each.download;
        const mask = progressMask(each.download);
        if (mask === each.download.announcedMask || node.downloads.running.get(path) !== each.download) break;
        each.download.announcedMask = mask;
        const source = hasSupplyingClient(node, each.download);
        const watches = [
          ...(node.receipts.paths.has(path) ? [node.config.machine] : []),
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
        sendWave(node.gossip.view, path, message, node.runtime.prng, node.effects);
        break;
      }
      case "stored_many":
        tellStored(node, each.download);
        break;
      case "moved":
        node.downloads.subscriptions.announceAt = node.now.mono;
        countMoved(node.gc, each.amount);
        break;
      case "trace":
        node.effects.push(each);
        break;
      case "check_due":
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

/** Returns the connection to a block source: inbound for a client, outbound for a server. */
function connOf({ connections: links }: NodeState, holder: Holder): ConnId | null {
  if (holder.startsWith("conn:")) return Number(holder.slice(5)) as ConnId;
  return links.dialled.get(holder as Address) ?? null;
}

function holderSpeaks(node: NodeState, holder: Holder, feature: Feature): boolean {
  const conn = connOf(node, holder);
  return conn !== null && speaks(node.connections, conn, feature);
}

function askHolder(node: NodeState, download: Download, purpose: AskPurpose, request: Request): void {
  const tag: Tag = { kind: "fetch", path: download.path, stage: download.pending.stage, purpose };
  const conn =
    connOf(node, purpose.holder) ??
    connectionTo(node.connections, purpose.holder as Address, node.now.mono, node.effects);
  const wait = purpose.kind === "index" ? node.config.limits.indexFetchMs : node.config.limits.requestMs;
  const until = (node.now.mono + wait) as MonoMs;
  if (conn !== null && ask(node.connections, conn, request, until, tag, node.effects))
    return beginBytes(node.downloads.pacing.pace, purpose.kind === "blocks" ? purpose.bytes : 0);
  const isHeldBack =
    conn === null ? mayDial(node.connections, purpose.holder as Address, node.now.mono) : isFull(node.connections, conn);
  const why = isHeldBack ? "unsent" : "lost";
  fetchOuts(node, askFailed(download, purpose, why, fetchView(node)));
}

/** Returns false if the download has ended or been superseded. */
function isRunning({ downloads }: NodeState, download: Download): boolean {
  return downloads.running.get(download.path) === download;
}

/** Reschedules the downloads at these paths after a block source has appeared or disappeared. */
export function sourcesNews(node: NodeState, paths: Iterable<VPath>): void {
  for (const path of paths) {
    const download = node.downloads.running.get(path);
    if (download !== undefined) fetchOuts(node, sourcesChanged(download, fetchView(node)));
  }
}
