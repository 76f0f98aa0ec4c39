/** A server's gossip state: the peer table, the state of its rounds, and the recent deletions that it advertises. */
import type { Config, Limits } from "../boundary/config.ts";
import type { ImageId, MonoMs, Now, VPath } from "../core/model/ids.ts";
import type { GossipMessage } from "../core/wire/packets/packet-codec.ts";
import { createRounds, type RoundState } from "./rounds.ts";
import { createPeerTable, UNLISTED_BUDGET_PER_ROUND, type PeerTable } from "./peer-table.ts";

export type GossipState = {
  readonly view: PeerTable;
  readonly rounds: RoundState;
  /**
   * The last gossip message in which an idle peer's digests all matched ours. It is cached so that identical messages
   * need not be processed again.
   */
  lastMatchingMessage: GossipMessage | null;
  /**
   * Images whose download this server recently abandoned, or that it removed. We gossip each as deleted until the time
   * `until`.
   */
  readonly deleted: { readonly path: VPath; readonly image: ImageId; readonly until: MonoMs }[];
};

/** How long an abandoned or removed image is advertised as deleted. */
const DELETION_ADVERTISED_MS = 300_000;

export function createGossip({ machine, limits }: Config, now: Now): GossipState {
  return {
    view: createPeerTable(machine, limits),
    rounds: createRounds(now.mono),
    lastMatchingMessage: null,
    deleted: [],
  };
}

export function advertiseDeletion({ deleted }: GossipState, path: VPath, image: ImageId, now: Now): void {
  deleted.push({ path, image, until: (now.mono + DELETION_ADVERTISED_MS) as MonoMs });
}

/** Drops deletions that have been advertised for long enough. Called once per round. */
export function expireDeleted({ deleted }: GossipState, now: Now): void {
  const firstUnexpired = deleted.findIndex(({ until }) => until > now.mono);
  deleted.splice(0, firstUnexpired < 0 ? deleted.length : firstUnexpired);
}

/** Stops advertising the deletions whose paths match. Used when a directory is no longer served. */
export function forgetDeleted({ deleted }: GossipState, matches: (path: VPath) => boolean): void {
  deleted.splice(0, deleted.length, ...deleted.filter(({ path }) => !matches(path)));
}

/** Schedules the next gossip round immediately, because there is an update to spread. */
export function scheduleRoundNow({ rounds }: GossipState, now: Now): void {
  rounds.nextAt = now.mono;
}

/** Reserves `sealBytes` per packet for encryption overhead, and discards packets cached for the old size. */
export function setSealOverhead({ view, rounds }: GossipState, sealBytes: number): void {
  if (view.sealBytes === sealBytes) return;
  view.sealBytes = sealBytes;
  rounds.lastRound = { messages: [], zone: null, packets: new Map() };
  rounds.config = { paths: new Set(), digest: null, zone: null, packets: new Map() };
}

/**
 * Caches a peer's message whose digests all match ours. Pass null to invalidate the cache when a base directory
 * changes.
 */
export function setInSyncMessage(gossip: GossipState, message: GossipMessage | null): void {
  gossip.lastMatchingMessage = message;
}

export function beginRound({ view, rounds }: GossipState, now: Now, { gossipIntervalMs }: Limits): void {
  view.unlistedBudget = UNLISTED_BUDGET_PER_ROUND;
  rounds.nextAt = (now.mono + gossipIntervalMs) as MonoMs;
}
