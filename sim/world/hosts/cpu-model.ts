/** Models a thread of a server, which processes its work in arrival order and spends simulated time on each item. */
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
  /** Queues work that takes this long on an idle core. */
  work(micros: number, run: () => void): void;
  /** Multiplies the duration of work that is queued from now on. With 0, such work only waits for the backlog. */
  setFactor(factor: number): void;
  /** Forgets the backlog of a process that has exited. The caller must ignore its callbacks. */
  clear(): void;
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
  let factor = 1;

  function work(micros: number, run: () => void): void {
    spent += micros;
    freeAt = Math.max(freeAt, timeline.now()) + micros * factor;
    timeline.at(freeAt, run);
  }

  return {
    take: (bytes, run) => work(message + Math.round((bytes * megabyte) / 1e6), run),
    follow: (run) => work(0, run),
    work,
    setFactor: (next) => void (factor = next),
    clear: () => void (freeAt = 0),
    spent: () => spent,
  };
}
