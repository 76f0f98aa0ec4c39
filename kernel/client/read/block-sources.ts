/**
 * Chooses the server from which a long-lived reader requests each block.
 *
 * Any server may be sent a request for any block, because a server still has the blocks of unchanged files after a
 * newer upload. A refusal therefore applies only to one server and one block. A block is reported as gone once all
 * servers have kept refusing it for some time.
 *
 * If a server sends nothing for a few seconds, the request is repeated at another server, so one slow server cannot
 * stall a read.
 */
import type { BlockErrorCode, Effect } from "../../boundary/effect.ts";
import type { Address, ConnId, MonoMs, Now } from "../../core/model/ids.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import { locateBlock } from "../../core/index/accessors.ts";
import { shuffle } from "../../core/base/prng.ts";
import { type Result, errorResult } from "../../core/base/result.ts";
import {
  handleConnClosed,
  connectionTo,
  expireRpcRequests,
  isConnOpen,
  mayDial,
  connSupports,
} from "../../rpc/connections.ts";
import { BLOCKS_PER_REQUEST_MAX } from "../../core/wire/limits.ts";
import { resolveDiscoveredNames, resolveEntryPoints } from "./discovery.ts";
import {
  retrySlot,
  type ReaderFetchState,
  nextSlotToRequest,
  type BlockRefusal,
  requeueConnectionBlocks,
  type ReadSlot,
  requeueAfterBackoff,
  type BlockLookupMethod,
} from "./block-queue.ts";
import type { ReaderBlockSources, BlockSourceConnection, ReaderState } from "./state.ts";

/**
 * A connection to use, `busy` if we should wait for a full request window, or `none` if no server can supply the block
 * now.
 */
export type SourceChoice = ConnId | "busy" | "none";

const REQUESTS_PER_SERVER_MAX = 16; // requests in flight per server: up to 2 MiB
const BATCH_BYTES_MAX = 128 * 1024; // maximum size of one batched request
const UNRESPONSIVE_MS = 2_000; // idle time before we also try another server
const REFUSAL_BACKOFF_MS = 750; // retry delay after all servers refuse a block
const GONE_AFTER_MS = 3_000; // outlasts the refusals during a version switch
const GONE_IF_UNREACHABLE_MS = 10_000; // longer wait if a server may be restarting
const DOWN_AFTER_FAILURES = 4; // failed dials before a server counts as down
const CORRUPT_PENALTY_MS = 300_000;
const RESOLVE_INTERVAL_MS = 10_000; // interval between DNS lookups while stuck
const RESOLVE_RETRY_MS = 1_000; // interval between DNS lookups with no address

/**
 * Sets up the block sources of a long-lived reader. If no address is known yet, DNS is queried when a block is first
 * needed.
 */
export function openBlockSources(state: ReaderState, { mono }: Now): void {
  const { conn, initial, discovered, prng } = state;
  const address = conn === null ? undefined : state.links.conns.get(conn)?.address;
  const remaining = shuffle(prng, [...initial, ...discovered.addresses]).filter((each) => each !== address);
  const connections = new Map<ConnId, BlockSourceConnection>();
  if (conn !== null && address !== undefined)
    connections.set(conn, { address, method: "number", lastActiveAt: mono });
  const known = address === undefined ? remaining : [address, ...remaining];
  const resolveAt = (known.length === 0 ? mono : mono + RESOLVE_INTERVAL_MS) as MonoMs;
  state.blockSources = { known, connections, penalisedUntil: new Map(), resolveAt };
  state.conn = null;
  state.untried.length = 0;
}

// Server ranks for block requests. The server with the lowest rank is preferred.
const RANK_RESPONSIVE = 0;
const RANK_UNCONNECTED = 1;
const RANK_CONNECTING = 2;
const RANK_UNRESPONSIVE = 3;
const RANK_CORRUPT = 4;

function rankOf(
  { links }: ReaderState,
  blockSources: ReaderBlockSources,
  address: Address,
  now: MonoMs,
): number | null {
  const conn = links.dialled.get(address);
  if (conn === undefined && !mayDial(links, address, now)) return null;
  if ((blockSources.penalisedUntil.get(address) ?? 0) > now) return RANK_CORRUPT;
  if (conn === undefined) return RANK_UNCONNECTED;
  if (isUnresponsive(links, blockSources.connections.get(conn), conn, now)) return RANK_UNRESPONSIVE;
  return isConnOpen(links, conn) ? RANK_RESPONSIVE : RANK_CONNECTING;
}

function requestsInFlight({ conns }: ReaderState["links"], conn: ConnId): number {
  return conns.get(conn)?.calls.size ?? 0;
}

function isUnresponsive(
  links: ReaderState["links"],
  connection: BlockSourceConnection | undefined,
  conn: ConnId,
  now: MonoMs,
): boolean {
  return (
    connection !== undefined &&
    requestsInFlight(links, conn) > 0 &&
    now - connection.lastActiveAt >= UNRESPONSIVE_MS
  );
}

/**
 * Chooses the server to request a block from. If a request is already in flight, unresponsive servers are not
 * considered.
 */
export function chooseBlockSource(
  state: ReaderState,
  blockSources: ReaderBlockSources,
  slot: ReadSlot,
  now: Now,
  out: Effect[],
): SourceChoice {
  const { links, untried } = state;
  const { mono } = now;
  for (const address of untried.splice(0))
    if (!blockSources.known.includes(address)) blockSources.known.push(address);
  let best: Address | null = null;
  let bestRank = RANK_CORRUPT + 1;
  let isBusy = false;
  let isAnyUnreachable = false;
  for (const address of blockSources.known) {
    if (isRefused(slot, address)) continue;
    const rank = rankOf(state, blockSources, address, mono);
    // An unreachable server might have the block, so it delays reporting the block as gone. Ignore servers that have
    // been down for a long time.
    isAnyUnreachable ||= rank === null && (links.failures.get(address)?.count ?? 0) < DOWN_AFTER_FAILURES;
    if (rank === null || rank >= bestRank) continue;
    const conn = links.dialled.get(address);
    if (conn !== undefined && slot.requestedOn.includes(conn)) continue;
    if (conn !== undefined && requestsInFlight(links, conn) >= REQUESTS_PER_SERVER_MAX) {
      isBusy ||= rank === RANK_RESPONSIVE;
      continue;
    }
    best = address;
    bestRank = rank;
  }
  if (isBusy && bestRank > RANK_RESPONSIVE) return "busy";
  if (slot.requestedOn.length > 0 && bestRank >= RANK_UNRESPONSIVE) return "none";
  const conn = best === null ? null : connectionTo(links, best, mono, out);
  if (best !== null && conn !== null) {
    const connection = blockSources.connections.get(conn);
    if (connection === undefined)
      blockSources.connections.set(conn, { address: best, method: "number", lastActiveAt: mono });
    else if (requestsInFlight(links, conn) === 0) connection.lastActiveAt = mono;
    return conn;
  }
  if (slot.requestedOn.length > 0 || state.resolving > 0 || resolveDiscoveredNames(state, out)) return "none";
  if (blockSources.known.length === 0) refreshEntryPoints(state, blockSources, now, out);
  if (slot.refusals.length === 0) return "none";
  const isFinal = slot.refusals.every((each) => each.isFinal);
  const goneAt =
    mono + (isAnyUnreachable || best !== null ? GONE_IF_UNREACHABLE_MS : isFinal ? 0 : GONE_AFTER_MS);
  slot.backoffUntil = (mono + REFUSAL_BACKOFF_MS) as MonoMs;
  slot.goneAt = Math.min(slot.goneAt ?? Infinity, goneAt) as MonoMs;
  return "none";
}

/** Returns true if a server has refused the block both by number and by hash, or has sent a corrupt copy. */
function isRefused({ refusals }: ReadSlot, address: Address): boolean {
  const own = refusals.filter((each) => each.address === address);
  return own.length > 1 || own[0]?.of === "forged";
}

/**
 * Chooses between requesting by number and by hash: the method that last worked, unless it was refused for this block.
 */
export function chooseLookupMethod(
  { links }: ReaderState,
  { connections }: ReaderBlockSources,
  { refusals }: ReadSlot,
  conn: ConnId,
): BlockLookupMethod {
  const connection = connections.get(conn);
  if (connection === undefined || !connSupports(links, conn, "many-blocks")) return "hash";
  const refusal = refusals.find(({ address }) => address === connection.address);
  return refusal === undefined ? connection.method : refusal.of === "number" ? "hash" : "number";
}

/**
 * Builds one batched request from `first` and the slots that follow it in the queue, and marks them as requested.
 * Without batching, the cost per request would dominate for an image of 100,000 small files.
 */
export function takeSourceBatch(
  state: ReaderState,
  blockSources: ReaderBlockSources,
  fetching: ReaderFetchState,
  index: PackedIndex,
  first: ReadSlot,
  conn: ConnId,
): readonly ReadSlot[] {
  const address = blockSources.connections.get(conn)?.address;
  const batch: ReadSlot[] = [];
  let bytes = 0;
  for (let slot: ReadSlot | null = first; slot !== null; slot = nextSlotToRequest(fetching)) {
    const method = chooseLookupMethod(state, blockSources, slot, conn);
    bytes += locateBlock(index, slot.block).length;
    const isFull = batch.length === BLOCKS_PER_REQUEST_MAX || bytes > BATCH_BYTES_MAX;
    const isOther = method === "hash" || address === undefined || isRefused(slot, address);
    if (batch.length > 0 && (isFull || isOther)) break;
    slot.requestedOn = [...slot.requestedOn, conn];
    batch.push(slot);
    if (method === "hash") break;
  }
  return batch;
}

/** Records that a server refused a block or sent a corrupt copy, and requeues the block. */
export function recordBlockRefusal(
  state: ReaderState,
  blockSources: ReaderBlockSources,
  conn: ConnId,
  slot: ReadSlot,
  refusal: Omit<BlockRefusal, "address">,
  now: Now,
  out: Effect[],
): void {
  const address = blockSources.connections.get(conn)?.address;
  if (address === undefined || state.fetching === null) return;
  slot.requestedOn = slot.requestedOn.filter((each) => each !== conn);
  const { of } = refusal;
  const both: readonly BlockRefusal["of"][] =
    of === "hash" && !connSupports(state.links, conn, "many-blocks") ? (["hash", "number"] as const) : [of];
  slot.refusals = [...slot.refusals, ...both.map((each) => ({ ...refusal, address, of: each }))];
  retrySlot(state.fetching, slot);
  if (of !== "forged") return;
  blockSources.penalisedUntil.set(address, (now.mono + CORRUPT_PENALTY_MS) as MonoMs);
  closeSource(state, blockSources, conn, now, out);
}

/** Closes a connection and requeues its outstanding blocks. Any later response on it is ignored. */
function closeSource(
  state: ReaderState,
  blockSources: ReaderBlockSources,
  conn: ConnId,
  now: Now,
  out: Effect[],
): void {
  if (!state.links.conns.has(conn)) return;
  out.push({ kind: "close", conn });
  handleSourceClosed(state, blockSources, conn, now);
}

export function handleSourceClosed(
  state: ReaderState,
  { connections }: ReaderBlockSources,
  conn: ConnId,
  { mono }: Now,
): void {
  handleConnClosed(state.links, conn, mono);
  connections.delete(conn);
  if (state.fetching !== null) requeueConnectionBlocks(state.fetching, conn);
}

export function recordSourceActivity({ connections }: ReaderBlockSources, conn: ConnId, { mono }: Now): void {
  const connection = connections.get(conn);
  if (connection !== undefined) connection.lastActiveAt = mono;
}

/**
 * Fails blocks that are overdue or gone, and ends expired backoffs. Returns the blocks that await only unresponsive
 * servers.
 */
export function checkBlockTimeouts(
  state: ReaderState,
  blockSources: ReaderBlockSources,
  fetching: ReaderFetchState,
  now: Now,
  out: Effect[],
): readonly ReadSlot[] {
  const { links } = state;
  for (const { conn } of expireRpcRequests(links, now.mono)) closeSource(state, blockSources, conn, now, out);
  const stalled: ReadSlot[] = [];
  for (const slot of fetching.slots.values()) {
    if (slot.until !== null && now.mono >= slot.until) {
      deliverBlockResult(fetching, slot, errorResult("deadline"), out);
    } else if (
      !failIfGone(fetching, slot, now, out) &&
      slot.receivedOn === null &&
      slot.requestedOn.length > 0
    ) {
      if (
        slot.requestedOn.every((conn) =>
          isUnresponsive(links, blockSources.connections.get(conn), conn, now.mono),
        )
      )
        stalled.push(slot);
    }
  }
  if (fetching.inBackoff.length > 0) refreshEntryPoints(state, blockSources, now, out);
  requeueAfterBackoff(fetching, now.mono);
  return stalled;
}

/**
 * Reports a block as `gone` if all servers are still refusing it at its `goneAt` deadline. Returns true if the block
 * was reported.
 */
export function failIfGone(
  fetching: ReaderFetchState,
  slot: ReadSlot,
  { mono }: Now,
  out: Effect[],
): boolean {
  const { receivedOn, requestedOn, goneAt, refusals } = slot;
  if (receivedOn !== null || requestedOn.length > 0 || goneAt === null || mono < goneAt) return false;
  const isForged = refusals.some(({ of }) => of === "forged");
  const code = refusals.some(({ isForbidden }) => isForbidden === true) ? "may_not_read" : "gone";
  deliverBlockResult(fetching, slot, errorResult(isForged ? "forged" : code), out);
  return true;
}

/** Resolves the entry points again, because their names may now lead to different servers. */
function refreshEntryPoints(
  state: ReaderState,
  blockSources: ReaderBlockSources,
  { mono }: Now,
  out: Effect[],
): void {
  if (mono < blockSources.resolveAt || state.resolving > 0) return;
  blockSources.resolveAt = (mono +
    (blockSources.known.length === 0 ? RESOLVE_RETRY_MS : RESOLVE_INTERVAL_MS)) as MonoMs;
  resolveEntryPoints(state, out);
}

/** Delivers a block, or the reason why it is unavailable, to the driver, and frees its slot. */
export function deliverBlockResult(
  fetching: ReaderFetchState,
  { block }: ReadSlot,
  result: Result<Uint8Array, BlockErrorCode>,
  out: Effect[],
): void {
  if (fetching.slots.delete(block)) out.push({ kind: "block", block, given: result });
}

export function failOutstandingBlocks({ fetching }: ReaderState, out: Effect[]): void {
  if (fetching === null) return;
  for (const slot of fetching.slots.values()) deliverBlockResult(fetching, slot, errorResult("stopped"), out);
}
