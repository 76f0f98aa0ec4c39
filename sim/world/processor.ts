/** One core of a server: it takes messages in the order in which they come, and each one takes its time. */
import type { Timeline } from "./timeline.ts";

/** Microseconds of all threads of a server, as on a machine with one core. */
export type Prices = {
  /** Of each frame or datagram that arrives, and of each answer of the disk; it includes what the server sends in reply. */
  readonly message: number;
  /** Of each megabyte that arrives. */
  readonly megabyte: number;
};

export type Processor = {
  /** Calls `run` when this message and all before it are worked off. */
  take(bytes: number, run: () => void): void;
  /** The same for an event that has no price, and keeps its place among the messages. */
  follow(run: () => void): void;
  /** Microseconds of work so far. */
  spent(): number;
};

/**
 * From the processor time of real servers that get 200 MB in a swarm of three, with short and with long requests
 * (`npm run bench -- --only swarm`). A megabyte costs what receiving, hashing, writing and passing it on take.
 */
export const MESSAGE_MICROS = 350;
export const MEGABYTE_MICROS = 6_000;

export function createProcessor(timeline: Timeline, { message, megabyte }: Prices): Processor {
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
