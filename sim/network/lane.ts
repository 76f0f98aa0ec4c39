/**
 * Models the bandwidth of one direction of a host's network link, as a first-in, first-out queue that all its traffic
 * shares.
 *
 * Transfers are pipelined as if they were split into packets: the receiver takes the first bytes while the sender is
 * still sending the last.
 */
import { SECOND } from "../world/timeline.ts";

export type Lane = {
  /** The link's bandwidth. `Infinity` means that transfers take no time. */
  bitsPerSecond: number;
  /** Virtual time, in microseconds, at which the queue becomes empty. */
  freeAt: number;
  /** Total number of bytes that were ever queued. */
  bytes: number;
};

export function createLane(): Lane {
  return { bitsPerSecond: Infinity, freeAt: 0, bytes: 0 };
}

/** Queues bytes for sending, and returns the time in whole microseconds at which the last byte leaves. */
export function transmit(lane: Lane, now: number, bytes: number): number {
  lane.bytes += bytes;
  if (lane.bitsPerSecond === Infinity) return now;
  lane.freeAt = Math.max(now, lane.freeAt) + microsOf(lane, bytes);
  return Math.ceil(lane.freeAt);
}

/**
 * Queues bytes for receiving, and returns the time in whole microseconds at which the last byte arrives.
 *
 * `now` is the earliest time at which the last byte could arrive from the sender, whose queue is `from`.
 */
export function receive(lane: Lane, from: Lane, now: number, bytes: number): number {
  lane.bytes += bytes;
  if (lane.bitsPerSecond === Infinity) return now;
  const first = now - microsOf(from, bytes);
  lane.freeAt = Math.max(first, lane.freeAt) + microsOf(lane, bytes);
  return Math.max(now, Math.ceil(lane.freeAt));
}

function microsOf({ bitsPerSecond }: Lane, bytes: number): number {
  return (bytes * 8 * SECOND) / bitsPerSecond;
}
