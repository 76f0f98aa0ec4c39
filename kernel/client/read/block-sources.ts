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
import type { BlockErrorCode } from "../../boundary/effect.ts";
import type { Address, ConnId, MonoMs } from "../../core/model/ids.ts";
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
import { resolveDiscoveredNames, resolveEntryPoints } from "./discovery.ts";
import {
  retrySlot,
  type ReaderFetchState,
  type BlockRefusal,
  requeueConnectionBlocks,
  type ReadSlot,
  requeueAfterBackoff,
} from "./block-queue.ts";
import type { ReaderBlockSources, BlockSourceConnection, ReaderState } from "./state.ts";

/**
 * A connection to use, `busy` if we should wait for a full request window, or `none` if no server can supply the block
 * now.
 */
export type SourceChoice = ConnId | "busy" | "none";

const REQUESTS_PER_SERVER_MAX = 16; // requests in flight per server: up to 2 MiB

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
export function openBlockSources(state: ReaderState): void {
  const { conn, initial, discovered, prng } = state;
  const address = conn === null ? undefined : state.links.conns.get(conn)?.address;
  const remaining = shuffle(prng, [...initial, ...discovered.addresses]).filter((each) => each !== address);
  const connections = new Map<ConnId, BlockSourceConnection>();
  if (conn !== null && address !== undefined)
    connections.set(conn, { address, method: "number", lastActiveAt: state.now.mono });
  const known = address === undefined ? remaining : [address, ...remaining];
  const resolveAt = (known.length === 0 ? state.now.mono : state.now.mono + RESOLVE_INTERVAL_MS) as MonoMs;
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

function rankOf(state: ReaderState, blockSources: ReaderBlockSources, address: Address): number | null {
  const { links, now } = state;
  const conn = links.dialled.get(address);
  if (conn === undefined && !mayDial(links, address, now.mono)) return null;
  if ((blockSources.penalisedUntil.get(address) ?? 0) > now.mono) return RANK_CORRUPT;
  if (conn === undefined) return RANK_UNCONNECTED;
  if (isUnresponsive(state, conn)) return RANK_UNRESPONSIVE;
  return isConnOpen(links, conn) ? RANK_RESPONSIVE : RANK_CONNECTING;
}

export function requestsInFlight({ conns }: ReaderState["links"], conn: ConnId): number {
  return conns.get(conn)?.calls.size ?? 0;
}

function isUnresponsive({ links, blockSources, now }: ReaderState, conn: ConnId): boolean {
  const idleMs = now.mono - (blockSources?.connections.get(conn)?.lastActiveAt ?? now.mono);
  return requestsInFlight(links, conn) > 0 && idleMs >= UNRESPONSIVE_MS;
}

/**
 * Chooses the server to request a block from. If a request is already in flight, unresponsive servers are not
 * considered.
 */
export function chooseBlockSource(
  state: ReaderState,
  blockSources: ReaderBlockSources,
  slot: ReadSlot,
): SourceChoice {
  const { links, untried } = state;
  const { mono } = state.now;
  for (const address of untried.splice(0))
    if (!blockSources.known.includes(address)) blockSources.known.push(address);
  let best: Address | null = null;
  let bestRank = RANK_CORRUPT + 1;
  let isBusy = false;
  let isAnyUnreachable = false;
  for (const address of blockSources.known) {
    if (isRefused(slot, address)) continue;
    const rank = rankOf(state, blockSources, address);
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
  const conn = best === null ? null : connectionTo(links, best, mono, state.effects);
  if (best !== null && conn !== null) {
    const connection = blockSources.connections.get(conn);
    if (connection === undefined)
      blockSources.connections.set(conn, { address: best, method: "number", lastActiveAt: mono });
    else if (requestsInFlight(links, conn) === 0) connection.lastActiveAt = mono;
    return conn;
  }
  if (slot.requestedOn.length > 0 || state.resolving > 0 || resolveDiscoveredNames(state)) return "none";
  if (blockSources.known.length === 0) refreshEntryPoints(state, blockSources);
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
 * Returns false to request a block by hash. The method that last worked is used, unless it was refused for this block.
 */
export function isRequestedByNumber(
  { links }: ReaderState,
  { connections }: ReaderBlockSources,
  slot: ReadSlot,
  conn: ConnId,
): boolean {
  const connection = connections.get(conn);
  if (connection === undefined || !connSupports(links, conn, "many-blocks")) return false;
  const refusal = slot.refusals.find(({ address }) => address === connection.address);
  if (refusal === undefined) return connection.method === "number";
  return refusal.of !== "number" && !isRefused(slot, connection.address);
}

/** Records that a server refused a block or sent a corrupt copy, and requeues the block. */
export function recordBlockRefusal(
  state: ReaderState,
  conn: ConnId,
  slot: ReadSlot,
  refusal: Omit<BlockRefusal, "address">,
): void {
  const { blockSources, fetching } = state;
  const address = blockSources?.connections.get(conn)?.address;
  if (blockSources === null || fetching === null || address === undefined) return;
  slot.requestedOn = slot.requestedOn.filter((each) => each !== conn);
  const { of } = refusal;
  const both: readonly BlockRefusal["of"][] =
    of === "hash" && !connSupports(state.links, conn, "many-blocks") ? (["hash", "number"] as const) : [of];
  slot.refusals = [...slot.refusals, ...both.map((each) => ({ ...refusal, address, of: each }))];
  retrySlot(fetching, slot);
  if (of !== "forged") return;
  blockSources.penalisedUntil.set(address, (state.now.mono + CORRUPT_PENALTY_MS) as MonoMs);
  closeSource(state, conn);
}

/** Closes a connection and requeues its outstanding blocks. Any later response on it is ignored. */
function closeSource(state: ReaderState, conn: ConnId): void {
  if (!state.links.conns.has(conn)) return;
  state.effects.push({ kind: "close", conn });
  handleSourceClosed(state, conn);
}

export function handleSourceClosed(state: ReaderState, conn: ConnId): void {
  handleConnClosed(state.links, conn, state.now.mono);
  state.blockSources?.connections.delete(conn);
  if (state.fetching !== null) requeueConnectionBlocks(state.fetching, conn);
}

export function recordSourceActivity({ blockSources, now }: ReaderState, conn: ConnId): void {
  const connection = blockSources?.connections.get(conn);
  if (connection !== undefined) connection.lastActiveAt = now.mono;
}

/**
 * Fails blocks that are overdue or gone, and ends expired backoffs. Returns the blocks that await only unresponsive
 * servers.
 */
export function checkBlockTimeouts(
  state: ReaderState,
  blockSources: ReaderBlockSources,
  fetching: ReaderFetchState,
): readonly ReadSlot[] {
  const { links, now } = state;
  for (const { conn } of expireRpcRequests(links, now.mono)) closeSource(state, conn);
  const stalled: ReadSlot[] = [];
  for (const slot of fetching.slots.values()) {
    const { until, receivedOn, requestedOn } = slot;
    if (until !== null && now.mono >= until) failBlock(state, slot, "deadline");
    else if (requestedOn.length === 0) failIfGone(state, slot);
    else if (receivedOn === null && requestedOn.every((conn) => isUnresponsive(state, conn)))
      stalled.push(slot);
  }
  if (fetching.inBackoff.length > 0) refreshEntryPoints(state, blockSources);
  requeueAfterBackoff(fetching, state.now.mono);
  return stalled;
}

/**
 * Reports a block as `gone` if all servers are still refusing it at its `goneAt` deadline. Returns true if the block
 * was reported.
 */
export function failIfGone(state: ReaderState, slot: ReadSlot): boolean {
  const { receivedOn, requestedOn, goneAt, refusals } = slot;
  if (receivedOn !== null || requestedOn.length > 0 || goneAt === null || state.now.mono < goneAt)
    return false;
  const code = refusals.some(({ isForbidden }) => isForbidden === true) ? "may_not_read" : "gone";
  failBlock(state, slot, code);
  return true;
}

/** Fails a block. A corrupt copy takes precedence over `code`, which only explains why no other server helped. */
function failBlock(state: ReaderState, slot: ReadSlot, code: BlockErrorCode): void {
  const isForged = slot.refusals.some(({ of }) => of === "forged");
  deliverBlockResult(state, slot, errorResult(isForged ? "forged" : code));
}

/** Resolves the entry points again, because their names may now lead to different servers. */
function refreshEntryPoints(state: ReaderState, blockSources: ReaderBlockSources): void {
  if (state.now.mono < blockSources.resolveAt || state.resolving > 0) return;
  blockSources.resolveAt = (state.now.mono +
    (blockSources.known.length === 0 ? RESOLVE_RETRY_MS : RESOLVE_INTERVAL_MS)) as MonoMs;
  resolveEntryPoints(state);
}

/** Delivers a block, or the reason why it is unavailable, to the driver, and frees its slot. */
export function deliverBlockResult(
  { fetching, effects }: ReaderState,
  { block }: ReadSlot,
  result: Result<Uint8Array, BlockErrorCode>,
): void {
  if (fetching?.slots.delete(block) === true) effects.push({ kind: "block", block, given: result });
}

export function failOutstandingBlocks(state: ReaderState): void {
  for (const slot of state.fetching?.slots.values() ?? [])
    deliverBlockResult(state, slot, errorResult("stopped"));
}
