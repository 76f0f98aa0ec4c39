/** A run as the playground displays it: plain data that the worker posts to the page. Times are in microseconds. */
import type { ExemptionName } from "../invariants/exemptions.ts";
import type { RunFailure } from "../runner/run.ts";

export type ServerView = {
  readonly name: string;
  /** `off` follows a power cut. A `stopped` server has power, but no process. */
  readonly power: "up" | "paused" | "stopped" | "off";
  /** The content number of the tree on the server's disk, or null if it has none of the uploaded trees. */
  readonly version: number | null;
  /** Present if the disk has a tree that equals no upload. `version` is then that of the last intact tree. */
  readonly isDamaged?: true;
  readonly download: { readonly version: number | null; readonly percent: number } | null;
};

export type ClientView = {
  readonly name: string;
  readonly version: number | null;
  readonly status: "uploading" | "done" | "failed" | "dead";
  /** Why the upload has failed, as the end of a sentence. */
  readonly reason?: string;
};

export type HostPair = readonly [string, string];

/** The state of the cluster from `time` until the next frame. */
export type Frame = {
  readonly time: number;
  readonly servers: readonly ServerView[];
  readonly clients: readonly ClientView[];
  /** The links of `linksOf` on which some traffic is blocked, in either direction. */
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

/** An exemption without which an invariant would have failed. `sentence` is the manual's. */
export type Excuse = { readonly time: number; readonly name: ExemptionName; readonly sentence: string };

export type Scene = {
  readonly digest: string;
  readonly steps: number;
  /** The end of the script. The scene omits what follows, because the runner then ends all faults. */
  readonly end: number;
  readonly frames: readonly Frame[];
  readonly flights: readonly Flight[];
  readonly failure: RunFailure | null;
  readonly verdict: string;
  /** The lines that the command `why` prints for the failure. */
  readonly why: readonly string[];
  readonly excuses: readonly Excuse[];
  /** The lines of the script that had no effect, such as a crash of a server that does not exist. */
  readonly idle: readonly string[];
};

const CLIENTS_SHOWN_MAX = 3;

export const EMPTY_FRAME: Frame = { time: 0, servers: [], clients: [], cuts: [] };

export function frameAt(frames: readonly Frame[], time: number): Frame {
  return frames.findLast((frame) => frame.time <= time) ?? EMPTY_FRAME;
}

/** Returns the clients that fit on the stage: the latest one, and the latest of those that are still uploading. */
export function visibleClients({ clients }: Pick<Frame, "clients">): readonly ClientView[] {
  return clients
    .filter(({ status }, at) => status === "uploading" || at === clients.length - 1)
    .slice(-CLIENTS_SHOWN_MAX);
}

/** Returns the links between the servers, and then those from each visible client to each server. */
export function linksOf(frame: Pick<Frame, "servers" | "clients">): readonly HostPair[] {
  const servers = frame.servers.map(({ name }) => name);
  return [
    ...servers.flatMap((a, at) => servers.slice(at + 1).map((b) => [a, b] as const)),
    ...visibleClients(frame).flatMap(({ name }) => servers.map((server) => [name, server] as const)),
  ];
}

export function isIsolated(frame: Frame, server: string): boolean {
  const links = linksOf(frame).filter((pair) => pair.includes(server));
  return links.length > 0 && links.every((pair) => isCut(frame, pair));
}

export function isCut({ cuts }: Frame, [a, b]: HostPair): boolean {
  return cuts.some((pair) => pair.includes(a) && pair.includes(b));
}
