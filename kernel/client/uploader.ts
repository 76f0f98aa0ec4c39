/**
 * Uploader: the client state machine that scans directories, signs the resulting images, offers them to a few servers
 * of each cluster, serves their indexes and blocks, and counts receipts. Like a node, it consumes events and returns
 * effects.
 *
 *   scanning (and querying the latest timestamps) -> sealing -> signed -> announcing <-> serving -> finished
 *
 * `uploader/verdict.ts` decides when an upload has finished, and why. Nothing is announced until every source has been
 * scanned and signed, so that an unreadable source leaves the cluster unchanged.
 *
 * Unlike in 0.6.12, a receipt counts only for the image that we uploaded, one accepting server is enough to finish, and
 * an upload that every server rejects fails immediately.
 */
import { unreachable } from "../assert.ts";
import type { Effect } from "../effect.ts";
import type { Event } from "../event.ts";
import { DEFAULT_LIMITS } from "../config.ts";
import { FEATURES } from "../features/feature.ts";
import type { ConnId, MonoMs, Now, OpId } from "../ids.ts";
import { keyed } from "../prng.ts";
import { answered, countRefusal, createLinks, expire, opened, send } from "../rpc/links.ts";
import type { RootName } from "../storage/call.ts";
import type { DiskResult } from "../storage/request.ts";
import { createScan } from "../storage/source-scan.ts";
import { createAddressBook } from "./uploader/addresses.ts";
import {
  announce,
  connClosed,
  connect,
  notification,
  reportFailures,
  response,
} from "./uploader/announce.ts";
import { createSurveys, surveyWhenDue, surveyAnswered } from "./uploader/surveys.ts";
import { confirm, confirmed } from "./uploader/confirm.ts";
import { pollThroughRelays, relayedPollAnswered } from "./uploader/relayed-confirm.ts";
import { indexOfKnown } from "./uploader/known-image.ts";
import { createMembership } from "./uploader/membership.ts";
import { createMeter, measure } from "./uploader/meter.ts";
import { lookedUp, resolve, resolved } from "./uploader/names.ts";
import { isLooking, look, looked, verified } from "./uploader/newest.ts";
import {
  advanceScan,
  isRefusedAsEmpty,
  planSign,
  reportScan,
  scanStepDone,
  sealed,
  signed,
  SOURCE_EMPTY,
} from "./uploader/scan.ts";
import { blockRead, blocksRead, indexCut, serve } from "./uploader/serve.ts";
import { askShares, shareCame } from "./uploader/shares.ts";
import { divide } from "./uploader/sharing.ts";
import {
  type Cluster,
  report,
  type Source,
  subjectOf,
  type Transfer,
  type UploaderConfig,
  type UploaderState,
  type UploadJob,
} from "./uploader/state.ts";
import { sumsRead } from "./uploader/sums.ts";
import { beginTurn, endTurn, firstTurn, underWay } from "./uploader/turns.ts";
import { judge, progressOf, tellEnd } from "./uploader/verdict.ts";
import { createWaitLog, reportWait } from "./uploader/waiting.ts";
import { type About, decodeFrame } from "../wire/frame.ts";
import { INDEX_FRAME_BYTES_MAX } from "../wire/limits.ts";
import { takeWaiting } from "../operations.ts";

export type {
  ClusterJob,
  Confirm,
  Prepared,
  Run,
  UploaderConfig,
  UploaderState,
  UploadJob,
  UploadMode,
} from "./uploader/state.ts";

export { SOURCE_EMPTY };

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
/** Maximum interval between progress polls, so that an interrupted client can report which servers have all blocks. */
const SHARES_MS = 1_000;

export function createUploader(config: UploaderConfig, seed: string, now: Now): UploaderState {
  const sources = new Map<RootName, Source>();
  for (const job of config.uploads) sources.set(job.source, newSource(job));
  const clusters = config.clusters.map(
    (job): Cluster => ({
      job,
      resolving: 0,
      initial: new Set(),
      candidates: new Map(),
      named: new Set(),
      resolvingNames: new Set(),
      timestampQueries: new Map(),
      firstResponseAt: null,
      surveys: createSurveys(now),
      book: createAddressBook(),
      membership: createMembership(),
      pollCursor: 0,
    }),
  );
  const transfers = clusters.flatMap((cluster) =>
    config.uploads.map((job) => newTransfer(job, cluster, sources.get(job.source) ?? newSource(job), now)),
  );
  return {
    config,
    prng: keyed(seed, "uploader"),
    sources,
    clusters,
    transfers,
    batches: clusters.map((cluster) =>
      firstTurn(
        cluster,
        transfers.filter((each) => each.cluster === cluster),
        config,
      ),
    ),
    links: createLinks(config.limits, config.features),
    waiting: new Map(),
    nextOp: 1,
    started: false,
    ended: false,
    failed: false,
    progressAt: now.mono,
    progressPollAt: now.mono,
    tickAt: now.mono,
    timestampQueryDeadline: null,
  };
}

function newSource({ source: root, base, baseText, prepared, known: image }: UploadJob): Source {
  return {
    root,
    base: base ?? null,
    baseText: baseText ?? null,
    prepared: prepared ?? null,
    phase: image === undefined ? "walking" : "sealed",
    scan: createScan(root),
    tree: null,
    digestCache: null,
    skipped: [],
    closed: [],
    closedCount: 0,
    privileged: [],
    index: image === undefined ? null : indexOfKnown(image),
    text: null,
    sentBlocks: new Uint8Array(0),
    sums: new Map(),
    blocks: null,
  };
}

function newTransfer(job: UploadJob, cluster: Cluster, source: Source, now: Now): Transfer {
  return {
    job,
    cluster,
    source,
    verifiedTimestamp: 0,
    signed: null,
    conns: new Map(),
    accepted: new Set(),
    rejected: new Map(),
    discovered: new Map(),
    nameUses: new Map(),
    busyUntil: new Map(),
    hasTooManyServers: false,
    receipts: new Map(),
    doneAt: new Set(),
    aborted: new Map(),
    supersededAt: null,
    hookFailed: new Set(),
    machineAt: new Map(),
    confirmPolls: new Map(),
    confirmed: new Set(),
    confirmedMachines: new Set(),
    confirmedAt: new Map(),
    relayedPolls: new Map(),
    unreadable: new Set(),
    clocks: "alike",
    foundExistingImage: false,
    serverProgress: new Map(),
    polls: new Map(),
    waitLog: createWaitLog(),
    percent: null,
    servedBytes: 0,
    meter: createMeter(),
    safe: false,
    hasLostBlock: false,
    sharing: { conns: [], parts: 0 },
    announced: false,
    disconnectedSince: now.mono,
    receivedAt: null,
    startedAt: now.mono,
    begunAt: null,
    batchStartedAt: now.mono,
    finished: null,
    unreportedSince: null,
    decidedAt: null,
  };
}

export function step(state: UploaderState, event: Event, now: Now): readonly Effect[] {
  const out: Effect[] = [];
  if (state.ended) return out;
  handle(state, event, now, out);
  if (!state.ended) plan(state, now, out);
  return out;
}

export function wakeAt(state: UploaderState): MonoMs {
  return state.started ? state.tickAt : (0 as MonoMs);
}

/** Returns true if every upload succeeded. This determines the client's exit status. */
export function succeeded(state: UploaderState): boolean {
  return !state.failed && state.transfers.every((transfer) => transfer.finished?.ok === true);
}

function handle(state: UploaderState, event: Event, now: Now, out: Effect[]): void {
  switch (event.kind) {
    case "wake":
      return wake(state, now, out);
    case "conn_open":
      return opened(state.links, event, now.mono, out);
    case "conn_closed":
      return connClosed(state, event.conn, now, out);
    case "frame":
      return frame(state, event.conn, event.bytes, now, out);
    case "disk_done":
      return diskDone(state, event.op, event.result, now, out);
    case "resolved": {
      const waiting = takeWaiting(state, event.op);
      if (waiting?.kind === "resolve") resolved(waiting, event.addresses, out);
      if (waiting?.kind === "look_up") lookedUp(waiting, event.addresses);
      if (waiting?.kind === "survey") surveyAnswered(state, waiting, event, now, out);
      return;
    }
    case "http_got": {
      const waiting = takeWaiting(state, event.op);
      if (waiting?.kind === "page") looked(state, waiting, event.body, now, out);
      if (waiting?.kind === "survey") surveyAnswered(state, waiting, event, now, out);
      if (waiting?.kind === "relayed_confirm") relayedPollAnswered(waiting, event.body, now, out);
      if (waiting?.kind === "share") shareCame(state, waiting, event.body, out);
      return;
    }
    case "verified": {
      const waiting = takeWaiting(state, event.op);
      if (waiting?.kind === "verify") verified(waiting, event.holds, now);
      return;
    }
    case "signed": {
      const waiting = takeWaiting(state, event.op);
      if (waiting?.kind !== "sign") return;
      signed(waiting.transfers, event.timestamp, event.signatures);
      for (const transfer of waiting.transfers) {
        transfer.startedAt = now.mono;
        transfer.disconnectedSince = now.mono;
        if (!state.batches.some(({ transfers }) => transfers.includes(transfer))) continue;
        transfer.begunAt = now.mono;
        transfer.batchStartedAt = now.mono;
        reportFailures(state, transfer, out);
      }
      return;
    }
    case "stop":
      state.failed = true;
      return end(state, out);
    default:
      return;
  }
}

function wake(state: UploaderState, now: Now, out: Effect[]): void {
  if (!state.started) {
    state.started = true;
    for (const source of state.sources.values()) advanceScan(state, source, now, out);
    for (const cluster of state.clusters)
      for (const name of cluster.job.entryPoints) resolve(state, cluster, name, out);
  }
  state.tickAt = (now.mono + TICK_MS) as MonoMs;
  // Close connections with overdue requests. They are then redialled like any other lost connection.
  for (const { conn } of expire(state.links, now.mono)) out.push({ kind: "close", conn });
  for (const transfer of state.transfers)
    if (transfer.signed !== null && transfer.finished === null)
      measure(transfer.meter, transfer.servedBytes, now.mono);
  if (now.mono >= state.progressPollAt) {
    state.progressPollAt = (now.mono + Math.min(SHARES_MS, state.config.progressMs)) as MonoMs;
    askShares(state, out);
  }
  for (const transfer of underWay(state)) reportWait(state, transfer, now, out);
  if (now.mono < state.progressAt) return;
  state.progressAt = (now.mono + state.config.progressMs) as MonoMs;
  for (const source of state.sources.values()) reportScan(source, out);
  for (const transfer of underWay(state)) {
    const subject = subjectOf(transfer);
    if (subject !== null && transfer.signed !== null && transfer.finished === null) {
      report(out, { type: "progress", ...subject, ...progressOf(state, transfer) });
    }
  }
}

function plan(state: UploaderState, now: Now, out: Effect[]): void {
  look(state, now, out);
  const looking = new Set(
    state.transfers.filter((each) => isLooking(state, each, now)).map(({ source }) => source),
  );
  for (const source of state.sources.values()) {
    advanceScan(state, source, now, out);
    if (!looking.has(source)) planSign(state, source, now, out);
  }
  // Announce nothing until every source is signed, because one unreadable source fails the whole command.
  if (state.transfers.some((transfer) => transfer.signed === null)) return dialAhead(state, now, out);
  for (const cluster of state.clusters) surveyWhenDue(state, cluster, now, out);
  for (const turn of state.batches) beginTurn(state, turn, now);
  for (const transfer of underWay(state)) {
    tellEnd(state, transfer, now, out);
    if (transfer.finished !== null) continue;
    connect(state, transfer, now, out);
    announce(state, transfer, now, out);
    divide(state, transfer, out);
    confirm(state, transfer, now, out);
    pollThroughRelays(state, transfer, now, out);
    judge(state, transfer, now, out);
  }
  for (const turn of state.batches) endTurn(state, turn, now, out);
  if (state.transfers.every(({ finished, unreportedSince: untoldSince }) => finished !== null && untoldSince === null))
    end(state, out);
}

/**
 * Connects to servers while the sources are still being scanned and signed. Stops after the first connection failure.
 */
function dialAhead(state: UploaderState, now: Now, out: Effect[]): void {
  const isWalking = [...state.sources.values()].some(({ phase }) => phase === "walking");
  if (isWalking || state.links.failures.size > 0) return;
  for (const transfer of underWay(state)) connect(state, transfer, now, out);
}

function diskDone(state: UploaderState, op: OpId, result: DiskResult, now: Now, out: Effect[]): void {
  const waiting = takeWaiting(state, op);
  if (waiting === null) return;
  if (waiting.kind === "index") return indexCut(state, waiting, result, out);
  if (waiting.kind === "blocks") return blocksRead(state, waiting, result, out);
  if (waiting.kind === "sums") return sumsRead(state, waiting, result, out);
  if (waiting.kind === "block") return blockRead(state, waiting, result, out);
  if (waiting.kind === "scan") {
    const failure = scanStepDone(state, waiting, result, now, out);
    if (failure !== null) sourceFailed(state, waiting.source, failure.code, failure.detail, out);
  }
  if (waiting.kind !== "seal") return;
  if (!result.ok) return sourceFailed(state, waiting.source, result.code, result.detail, out);
  const { value } = result;
  if (value.kind !== "sealed") return;
  if (value.text.length > INDEX_FRAME_BYTES_MAX) {
    const detail = `the index is ${value.text.length} bytes, and the limit is ${INDEX_FRAME_BYTES_MAX}`;
    return sourceFailed(state, waiting.source, "index_too_large", detail, out);
  }
  sealed(state, waiting.source, value.index, value.text, out);
  if (isRefusedAsEmpty(state, waiting.source))
    sourceFailed(state, waiting.source, SOURCE_EMPTY, "not a regular file or symbolic link", out);
}

/** Fails all uploads because a source cannot be read. Nothing has been announced at this point. */
function sourceFailed(
  state: UploaderState,
  source: Source,
  code: string,
  detail: string,
  out: Effect[],
): void {
  report(out, { type: "error", code, detail, source: source.root });
  state.failed = true;
  end(state, out);
}

/** Handles a malformed frame. A request gets an error response; a malformed response closes the connection. */
function frameRefused(
  state: UploaderState,
  conn: ConnId,
  code: string,
  about: About | null,
  out: Effect[],
): void {
  countRefusal(state.links, conn, out);
  if (about?.kind === "request") {
    send(state.links, conn, { kind: "response", id: about.id, response: { type: "Error", text: code } }, out);
    return;
  }
  // Leave the request outstanding, so that closing the connection counts as a failure and the address backs off.
  if (about?.kind === "response" && state.links.conns.get(conn)?.calls.has(about.id) === true)
    out.push({ kind: "close", conn });
}

function frame(state: UploaderState, conn: ConnId, bytes: Uint8Array, now: Now, out: Effect[]): void {
  const decoded = decodeFrame(bytes);
  if (!decoded.ok) return frameRefused(state, conn, decoded.code, decoded.about, out);
  const { message } = decoded;
  switch (message.kind) {
    case "request":
      return serve(state, conn, message.id, message.request, out);
    case "response": {
      const tag = answered(state.links, conn, message.id);
      const transfer = tag === null ? undefined : state.transfers[tag.at];
      if (transfer === undefined) return;
      if (tag?.kind === "confirm") return confirmed(state, transfer, conn, message.response, now, out);
      return response(state, transfer, conn, message.response, now, out);
    }
    case "notification":
      return notification(state, conn, message.notification, now, out);
    default:
      return unreachable(message);
  }
}

function end(state: UploaderState, out: Effect[]): void {
  state.ended = true;
  for (const conn of state.links.conns.keys()) out.push({ kind: "close", conn });
  out.push({ kind: "stopped" });
}
