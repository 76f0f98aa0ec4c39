/**
 * Long requests for quick lines. Each message costs both sides as much processor time as several blocks, so a request asks for what the
 * line carries in `longRequestMs`. A small image waits behind a few such answers, which is about as long on every line.
 *
 * Two things show a speed: all answers of some time together, and one answer with the time that its holder has worked on it. Busy holders
 * and processors make both slower than the line, so requests grow quickly and shrink slowly. An answer seems quicker than the line after
 * a pause of this server that was as long as the answer: a shorter one would not have helped a small image then.
 */
import type { MonoMs } from "../ids.ts";
import { CREDIT_UNIT_BYTES, LONG_ANSWER_BYTES_MAX } from "../wire/limits.ts";
import type { Slots } from "./slots.ts";
import type { Source } from "./sources.ts";
import type { Download, FetchView, Speed } from "./state.ts";

const BLOCKS_MAX = LONG_ANSWER_BYTES_MAX / CREDIT_UNIT_BYTES;
/** The most for one answer. */
const GROWTH = 2;
/** Without an answer that is as quick, requests shrink by a twentieth each second. */
const SHRINKING_MS = 20_000;
/** For so long the answers of all holders are added up. */
const TOGETHER_MS = 32;
/** Long requests of a download that are on their way or being written. With fewer, the line is idle while holders answer others. */
const ON_WAY_REQUESTS = 10;
/** In larger swarms a block reaches the further servers side by side. */
const SERVERS_COUNTED_MAX = 8;
/** A holder whose answers take longer gets no long requests: its own line is slow. */
const SLOW_HOLDER_MS = 500;

export function createSpeed(now: MonoMs): Speed {
  return { blocks: 1, bytes: 0, since: now };
}

export function answerTimed(speed: Speed, source: Source, bytes: number, { now, limits }: FetchView): void {
  let bytesPerMs = bytes / (now - source.busySince + 1); // the clock has whole milliseconds
  source.busySince = now;
  speed.bytes += bytes;
  const ms = now - speed.since;
  if (ms >= TOGETHER_MS) {
    bytesPerMs = Math.max(bytesPerMs, speed.bytes / ms);
    speed.blocks = Math.max(1, speed.blocks * (1 - ms / SHRINKING_MS));
    speed.bytes = 0;
    speed.since = now;
  }
  const shown = (bytesPerMs * limits.longRequestMs) / CREDIT_UNIT_BYTES;
  if (shown > speed.blocks) speed.blocks = Math.min(BLOCKS_MAX, speed.blocks * GROWTH, shown);
}

/**
 * Large blocks of a long request; 0 where there is no room for one. A server passes on only whole answers, so the last server is late by
 * some requests for each server of the swarm, and never catches up. So a download has `longRequestsMin` requests for each of them.
 */
export function longBlocks(
  { speed, asked, neighbours }: Download,
  slots: Slots,
  { limits }: FetchView,
): number {
  const room = Math.min(limits.longInflightMax, slots.onWayBytesMax / CREDIT_UNIT_BYTES);
  const ofRoom = room / ON_WAY_REQUESTS / Math.max(1, asked.clients.length);
  const servers = Math.min(SERVERS_COUNTED_MAX, neighbours.all.size + 1);
  return Math.floor(
    Math.min(Math.round(speed.blocks), ofRoom, slots.count / (limits.longRequestsMin * servers)),
  );
}

/** Whether this holder may be asked for `longBlocks`. */
export function takesLong({ holder, answerMs }: Source, view: FetchView): boolean {
  return answerMs < SLOW_HOLDER_MS && view.answersLong(holder);
}

/** Bytes that a download may have requested and not yet written. */
export function onWayBytesMax(download: Download, slots: Slots, view: FetchView): number {
  const blocks = Math.max(view.limits.blocksInflightMax, ON_WAY_REQUESTS * longBlocks(download, slots, view));
  return Math.min(slots.onWayBytesMax, blocks * CREDIT_UNIT_BYTES);
}
