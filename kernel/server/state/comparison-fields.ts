/**
 * Lists the state fields that need special treatment when the simulator compares two server states, as it does after
 * every event. Fields are matched by name at any depth.
 */
import type { BaseDir, Catalog } from "../../reconciliation/catalog.ts";
import type { GossipState } from "../../gossip/state.ts";
import type { RoundState } from "../../gossip/rounds.ts";
import type { Peer, PeerListEntry, PeerTable } from "../../gossip/peer-table.ts";
import type { DownloadsState } from "./replication/downloads.ts";
import type { NodeState } from "./node-state.ts";

type StateFieldName =
  | keyof NodeState
  | keyof Catalog
  | keyof BaseDir
  | keyof GossipState
  | keyof RoundState
  | keyof PeerTable
  | keyof Peer
  | keyof PeerListEntry
  | keyof DownloadsState;

const fields = (...names: readonly StateFieldName[]): ReadonlySet<string> => new Set(names);

/** Maps and sets whose iteration order must not matter. Code that chooses among their elements must sort them first. */
export const UNORDERED_FIELDS = fields(
  "loggedOwnAddresses",
  "peers",
  "configs",
  "inProgress",
  "watching",
  "complete",
  "bases",
  "entries",
  "dirty",
);

/**
 * Fields that are left out of state comparisons, because they are constant or derived from other state and from inputs.
 */
export const DERIVED_FIELDS = fields(
  "lastMatchingMessage",
  "arrived",
  "config",
  "limits",
  "now",
  "currentPeer",
  "effects",
  "recent",
  "lastRound",
  "sorted",
  "hosts",
  "unidentified",
  "activePeers",
);
