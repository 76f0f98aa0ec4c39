/** A run as the playground displays it: plain data that the worker posts to the page. Times are in microseconds. */
import type { RunFailure } from "../runner/run.ts";

export type ServerView = {
  readonly name: string;
  /** `off` follows a power cut. A `stopped` server has power, but no process. */
  readonly power: "up" | "paused" | "stopped" | "off";
  /** The content number of the tree on the server's disk, or null if it has none of the uploaded trees. */
  readonly version: number | null;
  readonly download: { readonly version: number | null; readonly percent: number } | null;
};

export type ClientView = {
  readonly name: string;
  readonly version: number | null;
  readonly status: "uploading" | "done" | "failed" | "dead";
  /** The reason code, if the upload has failed. */
  readonly reason?: string;
};

export type HostPair = readonly [string, string];

/** The state of the cluster from `time` until the next frame. */
export type Frame = {
  readonly time: number;
  readonly servers: readonly ServerView[];
  readonly clients: readonly ClientView[];
  /** The pairs of servers between which some traffic is blocked, in either direction. */
  readonly cuts: readonly HostPair[];
};

/** A block, or another message, in flight between two hosts. */
export type Flight = {
  readonly kind: "block" | "message";
  readonly from: string;
  readonly to: string;
  readonly departure: number;
  readonly arrival: number;
  /** The version for which a block was fetched, if it is known. */
  readonly version: number | null;
};

export type Scene = {
  readonly digest: string;
  readonly steps: number;
  /** The end of the script. The scene omits what follows, because the runner then ends all faults. */
  readonly end: number;
  readonly frames: readonly Frame[];
  readonly flights: readonly Flight[];
  readonly failure: RunFailure | null;
  readonly verdict: string;
  /** The lines of the script that had no effect, such as a crash of a server that does not exist. */
  readonly idle: readonly string[];
};

export const EMPTY_FRAME: Frame = { time: 0, servers: [], clients: [], cuts: [] };

export function frameAt(frames: readonly Frame[], time: number): Frame {
  return frames.findLast((frame) => frame.time <= time) ?? EMPTY_FRAME;
}

export function pairsOf(hosts: readonly { readonly name: string }[]): readonly HostPair[] {
  return hosts.flatMap((a, at) => hosts.slice(at + 1).map((b) => [a.name, b.name] as const));
}

export function isCut({ cuts }: Frame, [a, b]: HostPair): boolean {
  return cuts.some((pair) => pair.includes(a) && pair.includes(b));
}
