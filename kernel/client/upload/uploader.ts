/**
 * Uploader: the client state machine that scans directories, signs the resulting images, offers them to a few servers
 * of each cluster, serves their indexes and blocks, and counts receipts. Like a node, it consumes events and returns
 * effects.
 *
 *   scanning (and querying the latest timestamps) -> sealing -> signed -> announcing <-> serving -> finished
 *
 * As in the server, a function that receives the state reads the time from `state.now` and appends to `state.effects`.
 *
 * `progress/completion-rules.ts` decides when an upload has finished, and why. Nothing is announced until every source has been
 * scanned and signed, so that an unreadable source leaves the cluster unchanged.
 *
 * Unlike in 0.6.12, a receipt counts only for the image that we uploaded, one accepting server is enough to finish, and
 * an upload that every server rejects fails immediately.
 */
import { unreachable } from "../../core/base/assert.ts";
import type { Effect } from "../../boundary/effect.ts";
import type { Event } from "../../boundary/event.ts";
import { DEFAULT_LIMITS } from "../../boundary/config.ts";
import { FEATURES } from "../../core/features/feature.ts";
import type { ConnId, MonoMs, Now, OpId } from "../../core/model/ids.ts";
import { keyedPrng, type Prng } from "../../core/base/prng.ts";
import {
  completeRpcRequest,
  backOffIfRefused,
  countMalformedFrame,
  createConnectionTable,
  expireRpcRequests,
  handleConnOpened,
} from "../../rpc/connections.ts";
import type { RootName } from "../../storage/io/syscall-types.ts";
import { createScan } from "../../storage/source/source-scan.ts";
import { changeOf, handleOutcomeResponse } from "./conditional/attempt.ts";
import { createConditionState } from "./conditional/state.ts";
import { createAddressBook } from "./cluster/addresses.ts";
import {
  announceTransfer,
  handleUploadConnectionClosed,
  connectTransfer,
  handleUploadNotification,
  reportUnreachableEntryPoints,
  handleUploadResponse,
} from "./offers/offer-upload.ts";
import { createSurveys, surveyWhenDue, handleSurveyResponse } from "./cluster/periodic-surveys.ts";
import { recordActivity } from "./cluster/large-cluster.ts";
import {
  pollForConfirmations,
  handleConfirmationPage,
  handleConfirmResponse,
} from "./progress/poll-confirmation.ts";
import { handleSuccessRecorded } from "./progress/record-success.ts";
import { pollThroughRelays, handleRelayedPollResponse } from "./progress/relayed-confirm.ts";
import { probeDownServers } from "./progress/remember.ts";
import { failForwardedRequests } from "./source/forward-requests.ts";
import { placeholderIndexFor } from "./source/re-sign.ts";
import { createClusterMembership } from "./cluster/track-peer-lists.ts";
import { createThroughputMeter, recordThroughputSample } from "./progress/throughput.ts";
import { handleCandidateResolved, resolveEntryPoint, handleEntryPointResolved } from "./cluster/discovery.ts";
import {
  awaitsTimestampQuery,
  queryLatestTimestamps,
  handleTimestampPage,
  handleTimestampVerified,
} from "./source/query-latest-signature.ts";
import {
  advanceScan,
  requestSignatures,
  reportScan,
  handleScanStep,
  handleIndexSealed,
  handleContentHashed,
} from "./source/scan-and-sign.ts";
import {
  handleBlockRead,
  handleBlocksRead,
  handleIndexDelta,
  serveUploaderRequest,
} from "./source/serve-requests.ts";
import { createPollSchedule } from "./progress/poll-schedule.ts";
import { pollServerProgress, handleProgressResponse } from "./progress/server-progress.ts";
import { assignShares } from "./offers/share-assignment.ts";
import { attachSignatures } from "./source/sign-transfers.ts";
import type {
  UploadBatch,
  UploadCluster,
  UploadSource,
  UploadTransfer,
  UploaderConfig,
  UploaderState,
  UploadJob,
} from "./state.ts";
import { handleDeltaRead } from "./source/serve-deltas.ts";
import { handleChecksumsRead } from "./source/checksums.ts";
import { transmitResponse, sendUploaderResponse } from "./source/send-response.ts";
import {
  handleDecompressed,
  receiveResponse,
  recordRequestArrival,
  type ResponseOutcome,
  setSendLevel,
} from "../../rpc/compression.ts";
import { beginBatch, endBatch, createFirstBatch, activeTransfers } from "./offers/batches.ts";
import { addToWindow, enterWindow, type UploadWindow } from "./offers/upload-window.ts";
import { finishIfDecided, transferProgressOf, reportOutcome } from "./progress/completion-rules.ts";
import { createWaitLog, reportWait } from "./progress/wait-reasons.ts";
import { type FrameRequestRef, decodeFrame } from "../../core/wire/messages/frame-codec.ts";
import { takeOperation } from "../../boundary/pending-operations.ts";
import type { DiskResult } from "../../storage/disk-results.ts";
import { emitReport, emitTransferReport, sendPlainResponse } from "./effects.ts";
import { handlePreflightResponse } from "./source/preflight.ts";
import { warnAboutDeadline } from "./progress/deadline-warning.ts";

export { unmetCounts } from "./progress/completion-rules.ts";
export type { ConfirmRequirement } from "../../core/model/confirm-requirement.ts";
export type {
  ClusterJob,
  PreparedTree,
  SourceBlockRange,
  UploaderConfig,
  UploaderState,
  UploadJob,
  UploadMode,
} from "./state.ts";

export { LARGE_BLOCKS_UNSUPPORTED } from "./source/preflight.ts";
export { SOURCE_EMPTY } from "./source/scan-and-sign.ts";
export { findServerCode, NAMES_MAX } from "./source/server-code.ts";

export const UPLOADER_DEFAULTS = {
  connections: 3,
  turnUploads: 100, // a server stores at most 256 uploads at once, across all clients and peers
  earlyMs: 30_000,
  earlyShare: 750,
  earlyHosts: 3,
  deadlineMs: 1_800_000,
  confirm: null,
  progressMs: 1_000,
  lookMs: 0,
  features: FEATURES,
  limits: DEFAULT_LIMITS,
} as const;
const TICK_MS = 250;
/**
 * Maximum interval between polls of the servers' download progress. Frequent polls let an interrupted client report
 * which servers already have all blocks.
 */
const PROGRESS_POLL_MS = 1_000;

export function createUploader(config: UploaderConfig, seed: string, now: Now): UploaderState {
  const sources = new Map<RootName, UploadSource>();
  for (const job of config.uploads) sources.set(job.source, newSource(job));
  const clusters = config.clusters.map(
    (job): UploadCluster => ({
      job,
      resolving: 0,
      initial: new Set(),
      candidates: new Map(),
      named: new Set(),
      resolvingNames: new Set(),
      timestampQueries: new Map(),
      firstResponseAt: null,
      surveys: createSurveys(now),
      preflightSurvey: null,
      book: createAddressBook(),
      membership: createClusterMembership(),
      pollSchedule: createPollSchedule(now.mono),
    }),
  );
  const prng = keyedPrng(seed, "uploader");
  const transfers = clusters.flatMap((cluster) =>
    config.uploads.map((job) =>
      newTransfer(job, cluster, sources.get(job.source) ?? newSource(job), prng, now),
    ),
  );
  return {
    config,
    prng,
    sources,
    clusters,
    transfers,
    batches: clusters.map((cluster) => createFirstBatch(cluster, transfers, config)),
    links: createConnectionTable(config.limits, config.features),
    waiting: new Map(),
    nextOp: 1,
    now,
    effects: [],
    started: false,
    ended: false,
    failed: false,
    progressAt: now.mono,
    progressPollAt: now.mono,
    tickAt: now.mono,
    timestampQueryDeadline: null,
  };
}

function newSource({
  source: root,
  base,
  baseText,
  content,
  prepared,
  blockBytes,
  known: image,
}: UploadJob): UploadSource {
  return {
    root,
    base: base ?? null,
    baseText: baseText ?? null,
    content: content ?? null,
    prepared: prepared ?? null,
    phase: image === undefined ? "walking" : "sealed",
    scan: createScan(root, base?.blockBytes ?? blockBytes),
    preflight: base === undefined && image === undefined ? "due" : "done",
    scanMeter: createThroughputMeter(),
    index: image === undefined ? null : placeholderIndexFor(image),
    text: null,
    sent: { bitmap: new Uint8Array(0) },
    sums: new Map(),
    blocks: null,
  };
}

function newTransfer(
  job: UploadJob,
  cluster: UploadCluster,
  source: UploadSource,
  prng: Prng,
  now: Now,
): UploadTransfer {
  return {
    job,
    cluster,
    source,
    condition:
      job.mode === "replace" && job.oldImage !== null
        ? createConditionState(job.oldImage, job.attempt, prng, job.role === "finalise")
        : null,
    verifiedTimestamp: 0,
    replacesRetained: false,
    replaced: null,
    removedFiles: 0,
    signed: null,
    successRecord: null,
    isLogged: false,
    conns: new Map(),
    servers: new Map(),
    discovered: new Map(),
    nameUses: new Map(),
    surveyed: { machines: [], byMachine: new Map() },
    hasTooManyServers: false,
    receipts: new Map(),
    aborted: new Map(),
    supersededAt: null,
    hasHookFailed: false,
    isDelayed: false,
    isDeadlineAtRisk: false,
    confirmedMachines: new Map(),
    clocks: "alike",
    foundExistingImage: false,
    waitLog: createWaitLog(),
    activity: { count: 0, at: now.mono },
    percent: null,
    servedBytes: 0,
    sentBytes: 0,
    changed: { bitmap: new Uint8Array(0), bytes: 0 },
    meter: createThroughputMeter(),
    hasLostBlock: false,
    sharing: { conns: [], parts: 0 },
    announced: false,
    disconnectedSince: now.mono,
    receivedAt: null,
    listedServers: 0,
    startedAt: now.mono,
    begunAt: null,
    batchStartedAt: now.mono,
    finished: null,
    unreportedSince: null,
    decidedAt: null,
  };
}

export function step(state: UploaderState, event: Event, now: Now): readonly Effect[] {
  if (state.ended) return [];
  state.now = now;
  handle(state, event);
  if (!state.ended) plan(state);
  if (state.failed && !state.ended) stopUploader(state);
  return state.effects.splice(0);
}

export function wakeAt(state: UploaderState): MonoMs {
  return state.started ? state.tickAt : (0 as MonoMs);
}

/** Returns true if every upload succeeded. This determines the client's exit status. */
export function didUploadsSucceed(state: UploaderState): boolean {
  return !state.failed && state.transfers.every((transfer) => transfer.finished?.ok === true);
}

function handle(state: UploaderState, event: Event): void {
  switch (event.kind) {
    case "wake":
      return handleWake(state);
    case "conn_open":
      return handleConnOpened(state.links, event, state.now.mono, state.effects);
    case "conn_closed":
      if (event.why === "closed") backOffIfRefused(state.links, event.conn, state.now.mono);
      return handleUploadConnectionClosed(state, event.conn);
    case "frame":
      return handleFrame(state, event.conn, event.bytes);
    case "disk_done":
      return handleDiskResult(state, event.op, event.result);
    case "digested": {
      const pending = takeOperation(state, event.op);
      if (pending?.kind === "hash") handleContentHashed(state, pending, event.digest);
      return;
    }
    case "compressed": {
      const pending = takeOperation(state, event.op);
      if (pending?.kind === "compress") transmitResponse(state, pending, event.bytes);
      return;
    }
    case "decompressed":
      return routeResponse(state, handleDecompressed(state.links, event, state.effects));
    case "resolved": {
      const pending = takeOperation(state, event.op);
      if (pending?.kind === "resolve") handleEntryPointResolved(state, pending, event.addresses);
      if (pending?.kind === "look_up") handleCandidateResolved(pending, event.addresses);
      if (pending?.kind === "survey") handleSurveyResponse(state, pending, event);
      if (pending?.kind === "preflight") handlePreflightResponse(state, pending, event);
      return;
    }
    case "http_got": {
      const pending = takeOperation(state, event.op);
      if (pending?.kind === "page") handleTimestampPage(state, pending, event.body);
      if (pending?.kind === "survey") handleSurveyResponse(state, pending, event);
      if (pending?.kind === "preflight") handlePreflightResponse(state, pending, event);
      if (pending?.kind === "confirmation_page") handleConfirmationPage(state, pending, event);
      if (pending?.kind === "relayed_confirm") handleRelayedPollResponse(state, pending, event.body);
      if (pending?.kind === "share") handleProgressResponse(state, pending, event.body);
      return;
    }
    case "verified": {
      const pending = takeOperation(state, event.op);
      if (pending?.kind === "verify") handleTimestampVerified(pending, event.holds, state.now);
      return;
    }
    case "signed": {
      const pending = takeOperation(state, event.op);
      if (pending?.kind !== "sign") return;
      attachSignatures(pending, event);
      for (const transfer of pending.transfers) {
        const { condition } = transfer;
        if (condition?.next === "sign") {
          condition.next = "offer";
          continue; // The deadline counts from the first signature.
        }
        if (condition !== null) condition.firstSignedAt = event.timestamp;
        transfer.startedAt = state.now.mono;
        transfer.disconnectedSince = state.now.mono;
        if (!state.batches.some(({ transfers }) => transfers.includes(transfer))) continue;
        transfer.begunAt = state.now.mono;
        transfer.batchStartedAt = state.now.mono;
        reportUnreachableEntryPoints(state, transfer);
      }
      return;
    }
    case "stop":
      state.failed = true;
      return stopUploader(state);
    default:
      return;
  }
}

function handleWake(state: UploaderState): void {
  if (!state.started) {
    state.started = true;
    for (const source of state.sources.values()) advanceScan(state, source);
    for (const cluster of state.clusters)
      for (const name of cluster.job.entryPoints) resolveEntryPoint(state, cluster, name);
  }
  state.tickAt = (state.now.mono + TICK_MS) as MonoMs;
  // Close connections with overdue requests. They are then redialled like any other lost connection.
  const overdue = expireRpcRequests(state.links, state.now.mono);
  failForwardedRequests(state, overdue);
  for (const { conn } of overdue) state.effects.push({ kind: "close", conn });
  for (const transfer of state.transfers)
    if (transfer.signed !== null && transfer.finished === null)
      recordThroughputSample(transfer.meter, transfer.servedBytes, state.now.mono);
  if (state.now.mono >= state.progressPollAt) {
    state.progressPollAt = (state.now.mono + Math.min(PROGRESS_POLL_MS, state.config.progressMs)) as MonoMs;
    pollServerProgress(state);
  }
  for (const transfer of activeTransfers(state)) reportWait(state, transfer);
  if (state.now.mono < state.progressAt) return;
  state.progressAt = (state.now.mono + state.config.progressMs) as MonoMs;
  for (const source of state.sources.values()) reportScan(state, source);
  for (const transfer of activeTransfers(state)) {
    if (transfer.signed === null || transfer.finished !== null) continue;
    const progress = transferProgressOf(state, transfer);
    emitTransferReport(state, transfer, { type: "progress", ...progress });
    warnAboutDeadline(state, transfer, progress);
  }
}

function plan(state: UploaderState): void {
  if (state.config.uploads.some((job) => job.isScanOnly === true)) return planScanOnly(state);
  queryLatestTimestamps(state);
  const awaitingTimestamps = new Set(
    state.transfers.filter((each) => awaitsTimestampQuery(state, each)).map(({ source }) => source),
  );
  for (const source of state.sources.values()) {
    advanceScan(state, source);
    if (!awaitingTimestamps.has(source)) requestSignatures(state, source);
  }
  // Send no upload request until every source is signed, because one unreadable source fails the whole command.
  if (state.transfers.some((transfer) => transfer.signed === null)) return connectEarly(state);
  for (const transfer of activeTransfers(state))
    if (transfer.announced && transfer.finished === null) recordActivity(transfer, state.now.mono);
  for (const cluster of state.clusters) surveyWhenDue(state, cluster);
  for (const batch of state.batches) beginBatch(state, batch);
  for (const batch of state.batches) planBatch(state, batch);
  for (const batch of state.batches) endBatch(state, batch);
  if (state.transfers.every(({ finished, unreportedSince }) => finished !== null && unreportedSince === null))
    stopUploader(state);
}

function planBatch(state: UploaderState, { transfers }: UploadBatch): void {
  const window: UploadWindow = { inFlight: 0, stalled: new Set() };
  for (const transfer of transfers) {
    reportOutcome(state, transfer);
    if (transfer.finished === null && enterWindow(state, transfer, window)) {
      connectTransfer(state, transfer);
      probeDownServers(state, transfer);
      announceTransfer(state, transfer);
      assignShares(state, transfer);
      pollForConfirmations(state, transfer);
      pollThroughRelays(state, transfer);
      finishIfDecided(state, transfer);
    }
    addToWindow(state, transfer, window);
  }
}

/** Advances the scans, and stops once every source is sealed and its scan cache has been written. */
function planScanOnly(state: UploaderState): void {
  const sources = [...state.sources.values()];
  for (const source of sources) advanceScan(state, source);
  const isWriting = [...state.waiting.values()].some(({ kind }) => kind === "keep");
  if (!isWriting && sources.every(({ phase }) => phase === "sealed")) stopUploader(state);
}

/**
 * Connects to servers while the sources are still being scanned and signed. Stops after the first connection failure.
 */
function connectEarly(state: UploaderState): void {
  const isWalking = [...state.sources.values()].some(({ phase }) => phase === "walking");
  if (isWalking || state.links.failures.size > 0) return;
  for (const transfer of activeTransfers(state)) connectTransfer(state, transfer);
}

function handleDiskResult(state: UploaderState, op: OpId, result: DiskResult): void {
  const pending = takeOperation(state, op);
  if (pending === null) return;
  if (pending.kind === "index") return handleIndexDelta(state, pending, result);
  if (pending.kind === "blocks") return handleBlocksRead(state, pending, result);
  if (pending.kind === "delta") return handleDeltaRead(state, pending, result);
  if (pending.kind === "sums") return handleChecksumsRead(state, pending, result);
  if (pending.kind === "block") return handleBlockRead(state, pending, result);
  if (pending.kind !== "scan" && pending.kind !== "seal") return;
  const failure =
    pending.kind === "scan"
      ? handleScanStep(state, pending, result)
      : handleIndexSealed(state, pending, result);
  if (failure === null) return;
  // One unreadable source fails all uploads. No upload request has been sent at this point.
  emitReport(state, {
    type: "error",
    code: failure.code,
    detail: failure.detail,
    source: pending.source.root,
  });
  state.failed = true;
  stopUploader(state);
}

/** Handles a malformed frame. A request gets an error response; a malformed response closes the connection. */
function handleMalformedFrame(
  state: UploaderState,
  conn: ConnId,
  code: string,
  about: FrameRequestRef | null,
): void {
  countMalformedFrame(state.links, conn, state.effects);
  if (about?.kind === "request")
    return sendPlainResponse(state, { conn, id: about.id }, { type: "Error", text: code });
  // Close the connection with the request still outstanding, so that the close counts as a failure and we back off
  // before dialling this address again.
  if (about?.kind === "response" && state.links.conns.get(conn)?.calls.has(about.id) === true)
    state.effects.push({ kind: "close", conn });
}

function handleFrame(state: UploaderState, conn: ConnId, bytes: Uint8Array): void {
  const decoded = decodeFrame(bytes);
  if (!decoded.ok) return handleMalformedFrame(state, conn, decoded.code, decoded.about);
  const { message } = decoded;
  const { links, now, effects } = state;
  switch (message.kind) {
    case "request":
      recordRequestArrival(links, conn, message.id, now.mono);
      return serveUploaderRequest(state, { conn, id: message.id }, message.request);
    case "response":
      return routeResponse(state, receiveResponse(links, conn, message, {}, now.mono, effects));
    case "notification":
      if (message.notification.type === "Compression")
        return setSendLevel(links, conn, message.notification.level);
      return handleUploadNotification(state, conn, message.notification);
    default:
      return unreachable(message);
  }
}

function routeResponse(state: UploaderState, outcome: ResponseOutcome): void {
  if (outcome.kind === "none") return;
  const { conn, id } = outcome;
  if (outcome.kind === "failed")
    return handleMalformedFrame(state, conn, outcome.code, { kind: "response", id });
  const tag = completeRpcRequest(state.links, conn, id);
  const transfer = state.transfers[tag?.at ?? -1];
  const address = state.links.conns.get(conn)?.address;
  if (tag === null || transfer === undefined || address === undefined) return;
  const { response } = outcome;
  if (tag.requester !== undefined)
    return sendUploaderResponse(state, tag.requester, response, transfer.source);
  if (tag.type === "GetIndexAt") return handleConfirmResponse(state, transfer, conn, address, response);
  if (tag.type === "PutRecords") return handleSuccessRecorded(transfer, response);
  if (tag.type !== "Outcome") return handleUploadResponse(state, transfer, conn, address, response);
  const change = changeOf(state, transfer);
  if (change !== null) handleOutcomeResponse(change, address, response);
}

function stopUploader(state: UploaderState): void {
  state.ended = true;
  for (const conn of state.links.conns.keys()) state.effects.push({ kind: "close", conn });
  state.effects.push({ kind: "stopped" });
}
