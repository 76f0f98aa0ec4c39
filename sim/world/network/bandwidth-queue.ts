/**
 * Models the bandwidth of one direction of a host's network link, as a first-in, first-out queue that all its traffic
 * shares.
 *
 * Transfers are pipelined as if they were split into packets: the receiver takes the first bytes while the sender is
 * still sending the last.
 */
import { SECOND } from "../hosts/timeline.ts";

export type BandwidthQueue = {
  /** The link's bandwidth. `Infinity` means that transfers take no time. */
  bitsPerSecond: number;
  /** Virtual time, in microseconds, at which the queue becomes empty. */
  freeAt: number;
  /** Total number of bytes that were ever queued. */
  bytes: number;
};

export function createBandwidthQueue(): BandwidthQueue {
  return { bitsPerSecond: Infinity, freeAt: 0, bytes: 0 };
}

/** Queues bytes for sending, and returns the time in whole microseconds at which the last byte leaves. */
export function queueTransmit(queue: BandwidthQueue, now: number, bytes: number): number {
  queue.bytes += bytes;
  if (queue.bitsPerSecond === Infinity) return now;
  queue.freeAt = Math.max(now, queue.freeAt) + transferMicros(queue, bytes);
  return Math.ceil(queue.freeAt);
}

/**
 * Queues bytes for receiving, and returns the time in whole microseconds at which the last byte arrives.
 *
 * `now` is the earliest time at which the last byte could arrive from the sender, whose queue is `from`.
 */
export function queueReceive(
  queue: BandwidthQueue,
  from: BandwidthQueue,
  now: number,
  bytes: number,
): number {
  queue.bytes += bytes;
  if (queue.bitsPerSecond === Infinity) return now;
  const first = now - transferMicros(from, bytes);
  queue.freeAt = Math.max(first, queue.freeAt) + transferMicros(queue, bytes);
  return Math.max(now, Math.ceil(queue.freeAt));
}

/** Returns the bytes that have passed the link by `now`, without those that still wait in its queue. */
export function carriedBytes({ bytes, freeAt, bitsPerSecond }: BandwidthQueue, now: number): number {
  if (bitsPerSecond === Infinity || freeAt <= now) return bytes;
  return bytes - ((freeAt - now) * bitsPerSecond) / (8 * SECOND);
}

function transferMicros({ bitsPerSecond }: BandwidthQueue, bytes: number): number {
  return (bytes * 8 * SECOND) / bitsPerSecond;
}
