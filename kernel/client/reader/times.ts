/**
 * Fetches the modification times of a version's files from the server that sent the index, because tools such as `make`
 * compare them.
 *
 * This is best effort: if the times do not arrive within a few seconds, the reader becomes ready without them.
 */
import type { Effect } from "../../effect.ts";
import type { ConnId, MonoMs, Now } from "../../ids.ts";
import { type PackedIndex, TIME_BYTES } from "../../index/packed.ts";
import { answered, ask, speaks } from "../../rpc/links.ts";
import { TIMES_ENTRIES } from "../../wire/limits.ts";
import type { Response } from "../../wire/message.ts";
import type { Rank } from "../../catalog/version.ts";
import type { Found, ReaderState, Timing } from "./state.ts";

/** Total timeout for all requests for modification times. */
const TIMES_MS = 5_000;
/**
 * Upper limit for a modification time (the year 2255). A server can send any number, but file systems reject later
 * times.
 */
const TIME_MS_MAX = 9e12;

export function areWanted(times: boolean | Rank, { index, origin }: Found): boolean {
  if (typeof times === "boolean") return times;
  return times.image !== index.image || times.timestamp !== origin.timestamp;
}

/**
 * Starts fetching modification times. Returns null if the server does not support that, or the request cannot be sent.
 */
export function beginTimes(
  state: ReaderState,
  { image, entryCount }: PackedIndex,
  { mono }: Now,
  out: Effect[],
): Timing | null {
  const { conn, links, deadline } = state;
  if (conn === null || !speaks(links, conn, "times")) return null;
  const until = Math.min(mono + TIMES_MS, deadline) as MonoMs;
  const timing = { conn, image, times: new Float64Array(entryCount), from: 0, until };
  return askTimes(state, timing, out) ? timing : null;
}

function askTimes(
  { links, config: { path } }: ReaderState,
  { conn, image, from, until }: Timing,
  out: Effect[],
): boolean {
  return ask(links, conn, { type: "GetTimes", image, path, from }, until, { conn, what: "times" }, out);
}

/** Stores one batch of modification times. Returns true if the next batch was requested, false if the fetch is over. */
export function takeTimes(state: ReaderState, timing: Timing, response: Response, out: Effect[]): boolean {
  const { times, from } = timing;
  const data = response.type === "GetTimes" ? response.data : null;
  const count = Math.min(TIMES_ENTRIES, times.length - from);
  if (data?.length !== count * TIME_BYTES) return false;
  const view = new DataView(data.buffer, data.byteOffset, data.length);
  for (let at = 0; at < count; at++) {
    const [low, high] = [view.getUint32(at * TIME_BYTES, true), view.getUint32(at * TIME_BYTES + 4, true)];
    times[from + at] = Math.min(high * 2 ** 32 + low, TIME_MS_MAX);
  }
  timing.from += count;
  return timing.from < times.length && askTimes(state, timing, out);
}

/** Cancels the outstanding request for modification times, without counting it as a failure of the server. */
export function forgetTimes({ links }: ReaderState, conn: ConnId): void {
  for (const [request, { tag }] of links.conns.get(conn)?.calls ?? [])
    if (tag.what === "times") answered(links, conn, request);
}
