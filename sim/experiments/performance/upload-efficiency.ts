/**
 * Measures the efficiency of an upload: the minimum time in which the links can deliver its data to every server, divided
 * by the time from its signature to the last commit.
 *
 * The data is the size of its files, or less if the client sent less or a server received less, as reuse, deltas and
 * compression allow. The minimum is the longest of three times: the client sends the data once, the slowest server receives
 * it, and all uplinks together send one copy for each server. Unlike `lower-bound.ts`, it assumes neither full blocks nor
 * empty servers.
 */
import type { Host } from "../../world/hosts/host-types.ts";
import { SECOND } from "../../world/hosts/timeline.ts";
import { type BandwidthQueue, carriedBytes } from "../../world/network/bandwidth-queue.ts";

/** The state of every link at one moment, in simulated microseconds. */
type LinkSample = {
  readonly time: number;
  readonly links: ReadonlyMap<BandwidthQueue, { readonly carried: number; readonly bitsPerSecond: number }>;
};

type UploadProgress = {
  readonly bytes: number;
  /** Null until the signature. It stays null if no link has had a bandwidth limit by then. */
  start: LinkSample | null;
  isSigned: boolean;
  /** The first report of each server that it has the upload, in chronological order. */
  readonly commits: Map<string, LinkSample>;
};

/** Tracks when each upload was signed, and which servers have reported it as complete. */
export type DeliveryTracker = {
  expect(upload: number, bytes: number): void;
  signed(upload: number, time: number): void;
  reported(upload: number, host: string, time: number): void;
  /** Must be called whenever the bandwidth of a link changes. */
  rateChanged(time: number): void;
  /** Returns null unless all these servers got the upload, over limited links whose bandwidth stayed the same meanwhile. */
  efficiency(upload: number, client: Host, servers: readonly Host[]): number | null;
};

export function createDeliveryTracker(hosts: () => readonly Host[]): DeliveryTracker {
  const uploads = new Map<number, UploadProgress>();
  const rateChanges: number[] = [];

  function sampleLinks(time: number): LinkSample {
    const queues = hosts().flatMap(({ station }) => [station.up, station.down]);
    return {
      time,
      links: new Map(
        queues.map((each) => [
          each,
          { carried: carriedBytes(each, time), bitsPerSecond: each.bitsPerSecond },
        ]),
      ),
    };
  }

  return {
    expect(upload, bytes) {
      uploads.set(upload, { bytes, start: null, isSigned: false, commits: new Map() });
    },
    signed(upload, time) {
      const progress = uploads.get(upload);
      if (progress === undefined || progress.isSigned) return;
      progress.isSigned = true;
      if (rateChanges.length > 0) progress.start = sampleLinks(time);
    },
    reported(upload, host, time) {
      const progress = uploads.get(upload);
      if (progress?.start != null && !progress.commits.has(host))
        progress.commits.set(host, sampleLinks(time));
    },
    rateChanged: (time) => void rateChanges.push(time),
    efficiency(upload, client, servers) {
      const progress = uploads.get(upload);
      if (progress?.start == null || servers.length === 0) return null;
      const { start, commits } = progress;
      const end = [...commits.values()].at(-1);
      if (end === undefined || !servers.every(({ name }) => commits.has(name))) return null;
      if (rateChanges.some((time) => time >= start.time && time <= end.time)) return null;
      const carried = (link: BandwidthQueue, until = end): number =>
        (until.links.get(link)?.carried ?? 0) - (start.links.get(link)?.carried ?? 0);
      const rateOf = (link: BandwidthQueue): number => end.links.get(link)?.bitsPerSecond ?? Infinity;
      const received = servers.map(({ name, station }) => carried(station.down, commits.get(name)));
      const bits = 8 * Math.min(progress.bytes, carried(client.station.up), ...received);
      // Another client can supply the same data.
      const senders = hosts().filter((host) => servers.includes(host) || carried(host.station.up) > 0);
      const minSeconds = Math.max(
        bits / rateOf(client.station.up),
        ...servers.map(({ station }) => bits / rateOf(station.down)),
        (servers.length * bits) / senders.reduce((sum, { station }) => sum + rateOf(station.up), 0),
      );
      return minSeconds > 0 && end.time > start.time ? minSeconds / ((end.time - start.time) / SECOND) : null;
    },
  };
}
