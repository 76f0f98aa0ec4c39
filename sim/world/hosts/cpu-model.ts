/** Models a server with one CPU core, which processes messages in arrival order and spends simulated time on each. */
import type { Timeline } from "./timeline.ts";

/** CPU costs in microseconds, summed over all threads of a server. */
export type CpuCosts = {
  /** Cost of each incoming frame, datagram or disk result, including the messages that the server sends in response. */
  readonly message: number;
  /** Additional cost of each megabyte received. */
  readonly megabyte: number;
};

export type CpuModel = {
  /** Queues a message, and calls `run` when it and all earlier messages have been processed. */
  take(bytes: number, run: () => void): void;
  /** Queues an event that costs no CPU time, but must stay in order with the messages. */
  follow(run: () => void): void;
  /** Returns the total CPU time used so far, in microseconds. */
  spent(): number;
};

/**
 * Default costs, measured on real servers that receive 200 MB in a swarm of three, with small and large requests
 * (`npm run bench -- --only swarm`). The cost per megabyte covers receiving, hashing, writing and forwarding.
 */
export const MESSAGE_MICROS = 350;
export const MEGABYTE_MICROS = 6_000;

export function createCpuModel(timeline: Timeline, { message, megabyte }: CpuCosts): CpuModel {
  let freeAt = 0;
  let spent = 0;

  function work(micros: number, run: () => void): void {
    spent += micros;
    freeAt = Math.max(freeAt, timeline.now()) + micros;
    timeline.at(freeAt, run);
  }

  return {
    take: (bytes, run) => work(message + Math.round((bytes * megabyte) / 1e6), run),
    follow: (run) => work(0, run),
    spent: () => spent,
  };
}
