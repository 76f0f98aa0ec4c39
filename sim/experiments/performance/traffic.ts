/** Measures the network traffic of a run. */
import { FILE_CHUNK_BYTES } from "../../world/disk/state/file-bytes.ts";
import type { Host } from "../../world/hosts/host-types.ts";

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

export function blocksPerSecond(bitsPerSecond: number): number {
  return bitsPerSecond / 8 / FILE_CHUNK_BYTES;
}
