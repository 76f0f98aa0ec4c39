/**
 * Detects and reports a download whose missing data is available neither from the uploader nor from any server.
 *
 * A rollback client has no files, and a `patch` client has only the changed ones. Both rely on data that the servers
 * already hold. If that data is damaged or missing, the client would wait without explanation until the download is
 * abandoned.
 *
 *   the uploader declines a block -> no data for `REPORT_AFTER_MS`: report a problem -> every peer has refused too: abort
 *
 * Aborting requires a refusal from every server that could have the image. While one of them is silent, the download
 * continues until `abandonMs`. Only a definitive refusal by an authorised uploader starts this process, because a read
 * error may be temporary.
 */
import { type Problem, problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import type { BlockSourceId } from "../../../block-scheduling/blocks/block-states.ts";
import { retrySource } from "../../../block-scheduling/download.ts";
import {
  type DownloadRequestPurpose,
  type DownloadDiskPurpose,
  type Download,
  type DownloadContext,
  hasStored,
  type MissingDataEvidence,
  isCopyingLocally,
} from "../../../block-scheduling/download-state.ts";
import { mayServePath, peersOf, unresponsiveAddressesOf, peerAt } from "../../../gossip/peer-table.ts";
import { retainedAt } from "../../state/releases/history.ts";
import type { Address, ConnId, MonoMs } from "../../../core/model/ids.ts";
import { pathOf, locateBlock } from "../../../core/index/accessors.ts";
import type { NodeState } from "../../state/node-state.ts";
import { clearExpiringProblem, reportExpiringProblem } from "../../monitoring/problems/expiring-problems.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import { isUploader, clientsServing } from "../../state/replication/receipts.ts";
import { connSupports } from "../../../rpc/connections.ts";
import { formatFileList } from "../../../storage/io/error-messages.ts";
import { INDEX_NOT_FOUND, NO_SUCH_BLOCK, type Response } from "../../../core/wire/messages/message-types.ts";
import { MASK_WHOLE } from "../../../core/wire/packets/packet-codec.ts";
import { remainingSourceOf, sourceClientsOf } from "./orphaned-downloads.ts";
import { probeSource } from "../../../block-scheduling/scheduler.ts";
import { scrubSoon } from "../../maintenance/scrub/scrub-scheduler.ts";
import { imageFor } from "../../state/path-state.ts";

/** How long a download may receive no data before the missing blocks are reported as a problem. */
const REPORT_AFTER_MS = 2_000;
/**
 * Minimum time without new data before aborting. It covers one gossip round, in which a new source may be announced.
 */
const SHORTAGE_ABORT_MS = 3_000;
/**
 * Interval at which sources are retried regardless of their backoff, for up to `RETRY_WINDOW_MS` after the last new data.
 */
const RETRY_INTERVAL_MS = 500;
const RETRY_WINDOW_MS = 60_000;
const DECLINED_MAX = 256;
const NAMED_SERVERS_MAX = 3;
/** Pseudo block number that represents the image's index in `MissingDataEvidence.declined`. */
const INDEX_BLOCK = -1;

/** Records that a source responded without the requested data. Must be called before the source is penalised. */
export function noteRefusal(
  node: NodeState,
  download: Download,
  purpose: DownloadRequestPurpose,
  response: Response,
): void {
  if (purpose.kind === "delta") return;
  const { holder } = purpose;
  const wanted = purpose.kind === "index" ? [INDEX_BLOCK] : purpose.blocks;
  const source = download.sources.get(holder);
  if (source === undefined) return;
  if (source.client) {
    const definitive = purpose.kind === "index" ? INDEX_NOT_FOUND : NO_SUCH_BLOCK;
    if (response.type === "Error" && response.text === definitive)
      noteDeclined(node, download, holder, wanted);
    return;
  }
  // A peer that has lost the image is not slow, so its earlier blocks must not prolong the wait for it.
  if (source.mask === MASK_WHOLE && response.type === "Error" && response.text === NO_SUCH_BLOCK)
    source.hasDelivered = false;
  // Requesting a block by number searches the peer's retained versions, and requesting it by hash searches its other
  // versions. A peer that is not downloading the image gets both requests, in that order.
  const conn = node.connections.dialled.get(holder as Address);
  const supportsBlockNumbers = conn !== undefined && connSupports(node.connections, conn, "many-blocks");
  const isFinalRequestKind =
    purpose.kind === "index" ||
    !supportsBlockNumbers ||
    (source.mask === null ? source.needsSingleRequests : purpose.isNumbered);
  if (isFinalRequestKind) noteExhausted(node, download, holder, wanted);
}

function noteDeclined(
  node: NodeState,
  download: Download,
  holder: BlockSourceId,
  wanted: readonly number[],
): void {
  if (!isUploader(node.receipts, Number(holder.slice("conn:".length)) as ConnId, download.pending.image))
    return;
  const { clients, declined } = (download.shortage ??= {
    clients: new Set(),
    declined: new Set(),
    exhausted: new Set(),
    arrivals: download.progress.arrivals,
    since: node.now.mono,
    retryAt: node.now.mono,
    isReported: false,
    isAborting: false,
  });
  clients.add(holder);
  for (const block of wanted) if (declined.size < DECLINED_MAX) declined.add(block);
}

/**
 * Records that a source sent a block with the wrong hash. Multi-block responses are ignored, since the bad block is
 * unknown.
 */
export function noteDamagedBlock(
  node: NodeState,
  download: Download,
  { holder, slots }: Extract<DownloadDiskPurpose, { kind: "write" }>,
): void {
  if (slots.length === 1) noteExhausted(node, download, holder, [download.blocks[slots[0] ?? 0] ?? 0]);
}

function noteExhausted(
  node: NodeState,
  download: Download,
  holder: BlockSourceId,
  wanted: readonly number[],
): void {
  const { shortage } = download;
  if (shortage === null || isPreparing(node, download, holder as Address)) return;
  if (wanted.some((block) => shortage.declined.has(block))) shortage.exhausted.add(holder);
}

/** Returns true if the peer is still preparing its stage, in which case it may yet find the blocks on its own disk. */
function isPreparing(node: NodeState, { path, pending, index }: Download, address: Address): boolean {
  const progress = peerAt(node.gossip.view, address)?.inProgress.get(path);
  return index !== null && progress?.image === pending.image && progress.mask === 0;
}

/** Returns true if a connected client may have the missing data. This flag is gossiped to peers. */
export function hasSupplyingClient(node: NodeState, download: Download): boolean {
  const { shortage, sources } = download;
  const clients = sourceClientsOf(node, download);
  return clients.some(
    (conn) =>
      shortage?.clients.has(`conn:${conn}`) !== true || sources.get(`conn:${conn}`)?.hasRefused !== true,
  );
}

/**
 * For a download whose data no source has supplied, retries the requests or aborts the download.
 * Called on each periodic sweep.
 */
export function checkShortage(node: NodeState, download: Download, view: DownloadContext): void {
  const { shortage, index } = download;
  if (shortage === null) return;
  const { now } = view;
  for (const block of shortage.declined)
    if (block === INDEX_BLOCK ? index !== null : hasStored(download, block)) shortage.declined.delete(block);
  if (shortage.arrivals !== download.progress.arrivals || !isWaitingForData(node, download)) {
    Object.assign(shortage, { arrivals: download.progress.arrivals, since: now });
    shortage.exhausted.clear();
    withdrawReport(node, download, shortage);
    return;
  }
  const [missing] = shortage.declined;
  if (
    missing !== undefined &&
    now - shortage.since >= REPORT_AFTER_MS &&
    reportShortage(node, download, shortage, missing)
  ) {
    shortage.isAborting = true;
    // The uploader probably relied on the live copy, so find out whether that is damaged.
    if (index !== null && imageFor(node, download.path, "count") !== null) scrubSoon(node, download.path);
    const reason = missing === INDEX_BLOCK ? "cant_fetch_index" : "cluster_abort_no_file_source";
    return void view.out.push({ kind: "aborted", download, reason });
  }
  const idleMs = now - shortage.since;
  const isRetryDue = now >= shortage.retryAt && idleMs >= RETRY_INTERVAL_MS && idleMs < RETRY_WINDOW_MS;
  if (isRetryDue) retrySources(download, shortage, view);
}

/**
 * Updates the "no source" problem. Returns true if every source is exhausted, so that the download should be aborted.
 */
function reportShortage(
  node: NodeState,
  download: Download,
  shortage: MissingDataEvidence,
  missing: number,
): boolean {
  if (remainingSourceOf(node, download) !== null || hasSupplyingClient(node, download)) {
    withdrawReport(node, download, shortage);
    return false;
  }
  const undecided = undecidedPeers(node, download, shortage);
  const hasUploader = clientsServing(node.receipts, download.pending.image).length > 0;
  const subject = `download ${download.path}` as const;
  const problem = shortageProblem(node, download, missing, undecided);
  setProblem(node, subject, problem);
  reportExpiringProblem(node, subject, problem); // keep it visible for a while after the abort
  shortage.isReported = true;
  return hasUploader && undecided.length === 0 && node.now.mono - shortage.since >= SHORTAGE_ABORT_MS;
}

/** Returns true if the download is waiting for the network, and not for the disk or the bandwidth limit. */
function isWaitingForData({ downloads }: NodeState, download: Download): boolean {
  const { phase } = download;
  if (phase.kind === "asking") return true;
  const isDiskBusy = download.duplicates.running.size > 0 || isCopyingLocally(download);
  return phase.kind === "blocks" && !isDiskBusy && downloads.pacing.throttledSince === null;
}

function withdrawReport(node: NodeState, { path }: Download, shortage: MissingDataEvidence): void {
  if (shortage.isReported) clearExpiringProblem(node, `download ${path}`);
  shortage.isReported = false;
}

/**
 * Retries the client until it declines a missing block, and then probes each peer for that block. The scheduler would
 * be too slow: its backoff can last half a minute, and it requests a different block from each source.
 */
function retrySources(download: Download, shortage: MissingDataEvidence, view: DownloadContext): void {
  shortage.retryAt = (view.now + RETRY_INTERVAL_MS) as MonoMs;
  const [missing] = shortage.declined;
  for (const source of download.sources.values()) {
    const isEligible = source.client === (missing === undefined);
    if (!isEligible || source.inflight > 0 || shortage.exhausted.has(source.holder)) continue;
    if (!source.client && source.mask === MASK_WHOLE) continue; // the scheduler is already using this source
    if (missing !== undefined && missing !== INDEX_BLOCK) probeSource(download, source, missing, view);
    else if (source.hasRefused) retrySource(source, view.now);
  }
}

/** Returns the names of the servers that may still have the missing data. */
function undecidedPeers(
  node: NodeState,
  download: Download,
  { exhausted }: MissingDataEvidence,
): readonly string[] {
  const { view } = node.gossip;
  return [...peersOf(view).filter(mayServePath(download.path)), ...unresponsiveAddressesOf(view)]
    .filter(({ address }) => !exhausted.has(address) || isPreparing(node, download, address))
    .map(({ name }) => name);
}

function shortageProblem(
  node: NodeState,
  download: Download,
  missing: number,
  undecided: readonly string[],
): Problem {
  const { index, path, pending } = download;
  return problemOf("no_source", {
    file: index === null ? null : formatFileList([pathOf(index, locateBlock(index, missing).entry)]),
    retained: retainedAt(node.history, path).some(({ version }) => version.image === pending.image),
    servers: undecided.slice(0, NAMED_SERVERS_MAX),
    count: undecided.length,
  });
}
