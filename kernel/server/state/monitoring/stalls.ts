/**
 * State of stall detection: disk activity, probes of peers that are unreachable over TCP, and the progress of
 * downloads.
 */
import type { Problem } from "../../../boundary/status/problem-codes/catalog.ts";
import type { ProblemSubject } from "../../../boundary/status/problem-catalog.ts";
import type { Address, ImageId, MonoMs, Now, VPath } from "../../../core/model/ids.ts";
import { createDiskActivity, type DiskActivity } from "./stalls-disk.ts";

export type StallsState = {
  readonly disks: DiskActivity;
  /** Connectivity probes of peers that gossip over UDP but did not respond over TCP. */
  readonly probes: Map<Address, ConnectivityProbe>;
  /** Download progress of each path that is waiting for data. */
  readonly paths: Map<VPath, DownloadStallTimers>;
  /** Paths for which a disk request has made progress since the last stall check. */
  readonly diskProgress: Set<VPath>;
  /** The problems that this module has reported. */
  readonly reported: Map<ProblemSubject, Problem>;
  checkedAt: MonoMs;
};

export type ConnectivityFault =
  /** TCP connections to the peer fail entirely. */
  | "closed"
  /** Only the peer's small packets arrive, which suggests an MTU problem. */
  | "narrow"
  /** HTTP requests to the peer succeed, but WebSocket connections do not open. */
  | "barred";

export type ConnectivityProbe = {
  /** The latest fault that several consecutive probes agreed on, or null if there is none yet. */
  fault: ConnectivityFault | null;
  /** The fault that the last probe found, and the number of consecutive probes that found it. */
  suspected: ConnectivityFault | null;
  failures: number;
  /** When probing started. No probe has succeeded since then. */
  readonly since: MonoMs;
  /** The number of failed WebSocket connections to the peer when the last probe started. */
  dialFailures: number;
  /** When the last probe started, or null before the first. The next starts at `nextAt`. */
  probedAt: MonoMs | null;
  nextAt: MonoMs;
  /**
   * Number of this connectivity probe's HTTP requests that are in flight. `received` records which probe pages (short,
   * long) have arrived.
   */
  inFlight: number;
  readonly received: Set<ProbeSize>;
};

/** The two sizes of HTTP probe: a short page fits into one packet, and a long page does not. */
export type ProbeSize = "short" | "long";
export type ProbeOperation = { readonly kind: "trial"; readonly address: Address; readonly page: ProbeSize };

export type DownloadStallTimers = {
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
  /** The image of the last download that was aborted during a stall. */
  abandoned: ImageId | null;
  /** Whether the download was stalled in the previous round, so that each stall is logged only once. */
  isStalled: boolean;
  /** When a download was last running at this path. */
  ranAt: MonoMs;
};

export function createStallsState({ mono }: Now): StallsState {
  return {
    disks: createDiskActivity(),
    probes: new Map(),
    paths: new Map(),
    diskProgress: new Set(),
    reported: new Map(),
    checkedAt: mono,
  };
}
