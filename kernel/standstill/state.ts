/**
 * State of stall detection: disk activity, probes of peers that are unreachable over TCP, and the progress of
 * downloads.
 */
import type { About } from "../about.ts";
import type { Address, ImageId, MonoMs, Now, VPath } from "../ids.ts";
import { createDisks, type Disks } from "./disks.ts";

export type StandstillState = {
  readonly disks: Disks;
  /** Connectivity probes of peers that gossip over UDP but did not respond over TCP. */
  readonly probes: Map<Address, Line>;
  /** Download progress of each path that is waiting for data. */
  readonly paths: Map<VPath, Lack>;
  /** Paths for which a disk request has made progress since the last stall check. */
  readonly diskProgress: Set<VPath>;
  /** The problems that this module has reported, with their messages. */
  readonly reported: Map<About, string>;
  checkedAt: MonoMs;
};

export type Fault =
  /** TCP connections to the peer fail entirely. */
  | "closed"
  /** Only the peer's small packets arrive, which suggests an MTU problem. */
  | "narrow"
  /** HTTP requests to the peer succeed, but WebSocket connections do not open. */
  | "barred";

export type Line = {
  /** The fault that the last probe found. Null until the first probe has finished. */
  fault: Fault | null;
  /** When probing started. No probe has succeeded since then, and `failures` probes have failed. */
  readonly since: MonoMs;
  failures: number;
  /** When the last probe started, or null before the first. The next starts at `nextAt`. */
  probedAt: MonoMs | null;
  nextAt: MonoMs;
  /** Number of the current probe's HTTP requests that are in flight. `received` holds the pages that have arrived. */
  inFlight: number;
  readonly received: Set<Page>;
};

/** The two sizes of HTTP probe: a short page fits into one packet, and a long page does not. */
export type Page = "short" | "long";
export type StandstillWaiting = { readonly kind: "trial"; readonly address: Address; readonly page: Page };

export type Lack = {
  /** The download's count of received indexes and blocks at the last stall check. */
  arrivals: number;
  /** How long the download has been waiting for remote data without receiving any. */
  networkStallMs: number;
  /** How long the download has been waiting for the disk without any progress. */
  diskStallMs: number;
  /**
   * The image that peers were seen to have during this stall. It is remembered because they gossip it only
   * occasionally.
   */
  seenAtPeers: ImageId | null;
  /** Whether the download was stalled in the previous round, so that each stall is logged only once. */
  isStalled: boolean;
  /** When a download was last running at this path. */
  ranAt: MonoMs;
};

export function createStandstill({ mono }: Now): StandstillState {
  return {
    disks: createDisks(),
    probes: new Map(),
    paths: new Map(),
    diskProgress: new Set(),
    reported: new Map(),
    checkedAt: mono,
  };
}
