/** Names of fields by which the states of two equal servers are compared: the simulator does so after each event. */
import type { BaseDir, Catalog } from "../catalog/catalog.ts";
import type { GossipState } from "../gossip/state.ts";
import type { RoundState } from "../gossip/rounds.ts";
import type { Peer, ListedAddress, View } from "../gossip/view.ts";
import type { DownloadsState } from "../downloads/state.ts";
import type { NodeState } from "./state.ts";

type Field =
  | keyof NodeState
  | keyof Catalog
  | keyof BaseDir
  | keyof GossipState
  | keyof RoundState
  | keyof View
  | keyof Peer
  | keyof ListedAddress
  | keyof DownloadsState;

const fields = (...names: readonly Field[]): ReadonlySet<string> => new Set(names);

/** Maps and sets without an order: a machine that chooses among their members has to sort them first. */
export const UNORDERED = fields(
  "listed",
  "hosts",
  "selfAt",
  "selfTold",
  "twins",
  "peers",
  "configs",
  "inProgress",
  "watching",
  "complete",
  "bases",
  "entries",
  "dirty",
);

/** Given once and never changed, or made of the rest and of what came. */
export const DERIVED = fields(
  "agreed",
  "arrived",
  "config",
  "limits",
  "now",
  "occupant",
  "out",
  "recent",
  "said",
  "sorted",
  "strangers",
  "talking",
);
