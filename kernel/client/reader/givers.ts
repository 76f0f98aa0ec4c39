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
import type { BlockCode, Effect } from "../../effect.ts";
import type { Address, ConnId, MonoMs, Now } from "../../ids.ts";
import type { PackedIndex } from "../../index/packed.ts";
import { placeOfBlock } from "../../index/view.ts";
import { shuffle } from "../../prng.ts";
import { type Result, refused } from "../../result.ts";
import { closed, connectionTo, expire, isOpen, mayDial, speaks } from "../../rpc/links.ts";
import { BLOCKS_ASKED_MAX } from "../../wire/limits.ts";
import { lookUp, lookUpGiven } from "./others.ts";
import {
  askAgain,
  type Fetching,
  nextToAsk,
  type Refusal,
  release,
  type Slot,
  wakeResting,
  type Way,
} from "./slots.ts";
import type { Givers, Line, ReaderState } from "./state.ts";

/**
 * A connection to use, `busy` if we should wait for a full request window, or `none` if no server can supply the block
 * now.
 */
export type Giving = ConnId | "busy" | "none";

const WINDOW = 16; // requests in flight per server: up to 2 MiB
const PART_BYTES = 128 * 1024; // maximum size of one batched request
const SILENT_MS = 2_000; // idle time before we also try another server
const AGAIN_MS = 750; // retry delay after all servers refuse a block
const GONE_MS = 3_000; // outlasts the refusals during a version switch
const LOST_MS = 10_000; // longer wait if a server may be restarting
const AWAY_COUNT = 4; // failed dials before a server counts as down
const LIAR_MS = 300_000;
const RESOLVE_MS = 10_000; // interval between DNS lookups while stuck
const UNKNOWN_MS = 1_000; // interval between DNS lookups with no address

/**
 * Sets up the block sources of a long-lived reader. If no address is known yet, DNS is queried when a block is first
 * needed.
 */
export function openGivers(state: ReaderState, { mono }: Now): void {
  const { conn, initial, discovered: others, prng } = state;
  const address = conn === null ? undefined : state.links.conns.get(conn)?.address;
  const rest = shuffle(prng, [...initial, ...others.addresses]).filter((each) => each !== address);
  const lines = new Map<ConnId, Line>();
  if (conn !== null && address !== undefined) lines.set(conn, { address, method: "number", lastActiveAt: mono });
  const known = address === undefined ? rest : [address, ...rest];
  const resolveAt = (known.length === 0 ? mono : mono + RESOLVE_MS) as MonoMs;
  state.blockSources = { known, connections: lines, penalisedUntil: new Map(), resolveAt };
  state.conn = null;
  state.untried.length = 0;
}

// Server ranks for block requests. The server with the lowest rank is preferred.
const TALKING = 0;
const NEW = 1;
const DIALLED = 2;
const SILENT = 3;
const LIAR = 4;

function rankOf({ links }: ReaderState, givers: Givers, address: Address, now: MonoMs): number | null {
  const conn = links.dialled.get(address);
  if (conn === undefined && !mayDial(links, address, now)) return null;
  if ((givers.penalisedUntil.get(address) ?? 0) > now) return LIAR;
  if (conn === undefined) return NEW;
  if (isSilent(links, givers.connections.get(conn), conn, now)) return SILENT;
  return isOpen(links, conn) ? TALKING : DIALLED;
}

function callsOn({ conns }: ReaderState["links"], conn: ConnId): number {
  return conns.get(conn)?.calls.size ?? 0;
}

function isSilent(links: ReaderState["links"], line: Line | undefined, conn: ConnId, now: MonoMs): boolean {
  return line !== undefined && callsOn(links, conn) > 0 && now - line.lastActiveAt >= SILENT_MS;
}

/**
 * Chooses the server to request a block from. If a request is already in flight, unresponsive servers are not
 * considered.
 */
export function giverOf(state: ReaderState, givers: Givers, slot: Slot, now: Now, out: Effect[]): Giving {
  const { links, untried } = state;
  const { mono } = now;
  for (const address of untried.splice(0)) if (!givers.known.includes(address)) givers.known.push(address);
  let best: Address | null = null;
  let bestRank = LIAR + 1;
  let isBusy = false;
  let isUnreached = false;
  for (const address of givers.known) {
    if (isRefused(slot, address)) continue;
    const rank = rankOf(state, givers, address, mono);
    // A server that has been down for a long time must not delay reporting the block as gone.
    isUnreached ||= rank === null && (links.failures.get(address)?.count ?? 0) < AWAY_COUNT;
    if (rank === null || rank >= bestRank) continue;
    const conn = links.dialled.get(address);
    if (conn !== undefined && slot.requestedOn.includes(conn)) continue;
    if (conn !== undefined && callsOn(links, conn) >= WINDOW) {
      isBusy ||= rank === TALKING;
      continue;
    }
    best = address;
    bestRank = rank;
  }
  if (isBusy && bestRank > TALKING) return "busy";
  if (slot.requestedOn.length > 0 && bestRank >= SILENT) return "none";
  const conn = best === null ? null : connectionTo(links, best, mono, out);
  if (best !== null && conn !== null) {
    const line = givers.connections.get(conn);
    if (line === undefined) givers.connections.set(conn, { address: best, method: "number", lastActiveAt: mono });
    else if (callsOn(links, conn) === 0) line.lastActiveAt = mono;
    return conn;
  }
  if (slot.requestedOn.length > 0 || state.resolving > 0 || lookUp(state, out)) return "none";
  if (givers.known.length === 0) lookAgain(state, givers, now, out);
  if (slot.refusals.length === 0) return "none";
  const isFinal = slot.refusals.every((each) => each.isFinal);
  const goneAt = mono + (isUnreached || best !== null ? LOST_MS : isFinal ? 0 : GONE_MS);
  slot.backoffUntil = (mono + AGAIN_MS) as MonoMs;
  slot.goneAt = Math.min(slot.goneAt ?? Infinity, goneAt) as MonoMs;
  return "none";
}

/** Returns true if a server has refused the block both by number and by hash, or has sent a corrupt copy. */
function isRefused({ refusals }: Slot, address: Address): boolean {
  const own = refusals.filter((each) => each.address === address);
  return own.length > 1 || own[0]?.of === "forged";
}

/**
 * Chooses between requesting by number and by hash: the method that last worked, unless it was refused for this block.
 */
export function wayTo({ links }: ReaderState, { connections: lines }: Givers, { refusals }: Slot, conn: ConnId): Way {
  const line = lines.get(conn);
  if (line === undefined || !speaks(links, conn, "many-blocks")) return "hash";
  const refusal = refusals.find(({ address }) => address === line.address);
  return refusal === undefined ? line.method : refusal.of === "number" ? "hash" : "number";
}

/**
 * Builds one batched request from `first` and the slots that follow it in the queue, and marks them as requested.
 * Without batching, the cost per request would dominate for an image of 100,000 small files.
 */
export function partFor(
  state: ReaderState,
  givers: Givers,
  fetching: Fetching,
  index: PackedIndex,
  first: Slot,
  conn: ConnId,
): readonly Slot[] {
  const address = givers.connections.get(conn)?.address;
  const part: Slot[] = [];
  let bytes = 0;
  for (let slot: Slot | null = first; slot !== null; slot = nextToAsk(fetching)) {
    const way = wayTo(state, givers, slot, conn);
    bytes += placeOfBlock(index, slot.block).length;
    const isFull = part.length === BLOCKS_ASKED_MAX || bytes > PART_BYTES;
    const isOther = way === "hash" || address === undefined || isRefused(slot, address);
    if (part.length > 0 && (isFull || isOther)) break;
    slot.requestedOn = [...slot.requestedOn, conn];
    part.push(slot);
    if (way === "hash") break;
  }
  return part;
}

/** Records that a server refused a block or sent a corrupt copy, and requeues the block. */
export function refusedBy(
  state: ReaderState,
  givers: Givers,
  conn: ConnId,
  slot: Slot,
  refusal: Omit<Refusal, "address">,
  now: Now,
  out: Effect[],
): void {
  const address = givers.connections.get(conn)?.address;
  if (address === undefined || state.fetching === null) return;
  slot.requestedOn = slot.requestedOn.filter((each) => each !== conn);
  const { of } = refusal;
  const both: readonly Refusal["of"][] =
    of === "hash" && !speaks(state.links, conn, "many-blocks") ? (["hash", "number"] as const) : [of];
  slot.refusals = [...slot.refusals, ...both.map((each) => ({ ...refusal, address, of: each }))];
  askAgain(state.fetching, slot);
  if (of !== "forged") return;
  givers.penalisedUntil.set(address, (now.mono + LIAR_MS) as MonoMs);
  leave(state, givers, conn, now, out);
}

/** Closes a connection and requeues its outstanding blocks. Any later response on it is ignored. */
function leave(state: ReaderState, givers: Givers, conn: ConnId, now: Now, out: Effect[]): void {
  if (!state.links.conns.has(conn)) return;
  out.push({ kind: "close", conn });
  lineClosed(state, givers, conn, now);
}

export function lineClosed(state: ReaderState, { connections: lines }: Givers, conn: ConnId, { mono }: Now): void {
  closed(state.links, conn, mono);
  lines.delete(conn);
  if (state.fetching !== null) release(state.fetching, conn);
}

export function heardFrom({ connections: lines }: Givers, conn: ConnId, { mono }: Now): void {
  const line = lines.get(conn);
  if (line !== undefined) line.lastActiveAt = mono;
}

/**
 * Fails blocks that are overdue or gone, and ends expired backoffs. Returns the blocks that await only unresponsive
 * servers.
 */
export function wakeGivers(
  state: ReaderState,
  givers: Givers,
  fetching: Fetching,
  now: Now,
  out: Effect[],
): readonly Slot[] {
  const { links } = state;
  for (const { conn } of expire(links, now.mono)) leave(state, givers, conn, now, out);
  const stalled: Slot[] = [];
  for (const slot of fetching.slots.values()) {
    if (slot.until !== null && now.mono >= slot.until) {
      answerWanted(fetching, slot, refused("deadline"), out);
    } else if (!endGone(fetching, slot, now, out) && slot.receivedOn === null && slot.requestedOn.length > 0) {
      if (slot.requestedOn.every((conn) => isSilent(links, givers.connections.get(conn), conn, now.mono)))
        stalled.push(slot);
    }
  }
  if (fetching.inBackoff.length > 0) lookAgain(state, givers, now, out);
  wakeResting(fetching, now.mono);
  return stalled;
}

/** Fails a block that all servers have kept refusing until its `goneAt` time. Returns true if it did. */
export function endGone(fetching: Fetching, slot: Slot, { mono }: Now, out: Effect[]): boolean {
  const { receivedOn: checked, requestedOn: asked, goneAt, refusals } = slot;
  if (checked !== null || asked.length > 0 || goneAt === null || mono < goneAt) return false;
  const isForged = refusals.some(({ of }) => of === "forged");
  const code = refusals.some(({ isForbidden }) => isForbidden === true) ? "may_not_read" : "gone";
  answerWanted(fetching, slot, refused(isForged ? "forged" : code), out);
  return true;
}

/** Resolves the entry points again, because their names may now lead to different servers. */
function lookAgain(state: ReaderState, givers: Givers, { mono }: Now, out: Effect[]): void {
  if (mono < givers.resolveAt || state.resolving > 0) return;
  givers.resolveAt = (mono + (givers.known.length === 0 ? UNKNOWN_MS : RESOLVE_MS)) as MonoMs;
  lookUpGiven(state, out);
}

/** Delivers a block, or the reason why it is unavailable, to the driver, and frees its slot. */
export function answerWanted(
  fetching: Fetching,
  { block }: Slot,
  given: Result<Uint8Array, BlockCode>,
  out: Effect[],
): void {
  if (fetching.slots.delete(block)) out.push({ kind: "block", block, given });
}

export function refuseAll({ fetching }: ReaderState, out: Effect[]): void {
  if (fetching === null) return;
  for (const slot of fetching.slots.values()) answerWanted(fetching, slot, refused("stopped"), out);
}
