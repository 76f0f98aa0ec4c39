/** The state of `serving/push-versions.ts`: the paths that each client watches, and its pending request. */
import type { ConnId, VPath } from "../../../core/model/ids.ts";

export type WatchSession = {
  /** Each watched path, with a fingerprint of the last report that was sent for it. */
  readonly reported: Map<VPath, string>;
  /** The paths whose report may have changed, oldest first. */
  readonly suspects: Set<VPath>;
  /** The ID of the request that is held until there is something to report. */
  held: number | null;
  heartbeatAt: number;
  /** The estimated memory of the watched paths. */
  bytes: number;
};

export type WatchersState = {
  readonly sessions: Map<ConnId, WatchSession>;
  bytes: number;
  /** As of the last gossip round. It is maintained only while there are sessions. */
  isIsolated: boolean;
};

export function createWatchersState(): WatchersState {
  return { sessions: new Map(), bytes: 0, isIsolated: false };
}
