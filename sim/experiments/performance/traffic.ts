/** Measures the network traffic of a run, and how close its uploads came to the minimum time that the links allow. */
import { FILE_CHUNK_BYTES } from "../../world/disk/state/file-bytes.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { minReplicationSeconds } from "./lower-bound.ts";
import { SECOND } from "../../world/hosts/timeline.ts";

/** Byte counts of a run, including all headers. */
export type TrafficTotals = {
  readonly total: number;
  /** Bytes sent by clients. */
  readonly clients: number;
  /** Most bytes that any one server sent. `downMost` is the most that any one received. */
  readonly upMost: number;
  readonly downMost: number;
};

export function measureTraffic(servers: readonly Host[], clients: readonly Host[]): TrafficTotals {
  const up = servers.map(({ station }) => station.up.bytes);
  const fromClients = clients.reduce((sum, { station }) => sum + station.up.bytes, 0);
  return {
    total: up.reduce((sum, bytes) => sum + bytes, fromClients),
    clients: fromClients,
    upMost: Math.max(0, ...up),
    downMost: Math.max(0, ...servers.map(({ station }) => station.down.bytes)),
  };
}

/**
 * Progress of one upload: the simulated microseconds of its signature and of the latest commit, and the servers that
 * have it.
 */
type UploadProgress = {
  readonly blocks: number;
  signed: number | null;
  last: number;
  readonly hosts: Set<string>;
};

/** Tracks when each upload was signed, and which servers have reported it as complete. */
export type DeliveryTracker = {
  expect(upload: number, blocks: number): void;
  signed(upload: number, time: number): void;
  reported(upload: number, host: string, time: number): void;
  /**
   * Returns the theoretical minimum time divided by the actual time from the signature to the last of these servers.
   * Returns null if any of them does not have the upload, or if no link has a bandwidth limit.
   */
  efficiency(upload: number, client: Host, servers: readonly Host[]): number | null;
};

export function createDeliveryTracker(): DeliveryTracker {
  const uploads = new Map<number, UploadProgress>();

  return {
    expect(upload, blocks) {
      uploads.set(upload, { blocks, signed: null, last: 0, hosts: new Set() });
    },
    signed(upload, time) {
      const progress = uploads.get(upload);
      if (progress !== undefined) progress.signed ??= time;
    },
    reported(upload, host, time) {
      const progress = uploads.get(upload);
      if (progress === undefined || progress.hosts.has(host)) return;
      progress.hosts.add(host);
      progress.last = time;
    },
    efficiency(upload, client, servers) {
      const progress = uploads.get(upload);
      if (progress === undefined || progress.signed === null || progress.blocks === 0) return null;
      if (!servers.every(({ name }) => progress.hosts.has(name))) return null;
      const minSeconds = minReplicationSeconds({
        blocks: progress.blocks,
        client: blocksPerSecond(client.station.up.bitsPerSecond),
        servers: servers.map(({ station }) => ({
          up: blocksPerSecond(station.up.bitsPerSecond),
          down: blocksPerSecond(station.down.bitsPerSecond),
        })),
      });
      const actualSeconds = (progress.last - progress.signed) / SECOND;
      return minSeconds > 0 && actualSeconds > 0 ? minSeconds / actualSeconds : null;
    },
  };
}

export function blocksPerSecond(bitsPerSecond: number): number {
  return bitsPerSecond / 8 / FILE_CHUNK_BYTES;
}
