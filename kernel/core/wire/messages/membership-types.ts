/** The messages of the `membership` feature. `docs/dev/votes.md` describes how they are used. */
import type { Address, MachineId, VPath } from "../../model/ids.ts";
import type { Epoch, VoterListMode } from "../../model/votes.ts";

/** Precedes the versions that a server offers on a connection. `isListed` is true if the sender lists the receiver. */
export type EpochAnnouncement = { readonly path: VPath; readonly epoch: Epoch; readonly isListed: boolean };

/**
 * Makes a server poll the voters of the directory of `path`, which takes at most its request timeout after any poll that
 * is already running. A command that is not refused has only been started: the client repeats the request without it
 * until the list has changed, and signs it again if it has not.
 */
export type VotersRequest = {
  readonly path: VPath;
  /** If true, the server also polls all of its peers, so that the client can choose new voters among them. */
  readonly withPeers: boolean;
  readonly command: VotersCommand | null;
};

export const VOTERS_ACTIONS = ["init", "change", "reset"] as const;
export const COMMAND_SIGNATURES_MAX = 16;

export type VotersCommand = {
  readonly action: (typeof VOTERS_ACTIONS)[number];
  /** `epochId` and `challenge` come from this server's latest response, so a command cannot be replayed. */
  readonly epochId: string | null;
  readonly challenge: string;
  /** The whole new list. */
  readonly machines: readonly MachineId[];
  /** Signatures of `votersPayload`. One must be from a master key. */
  readonly signatures: readonly Uint8Array[];
};

/** The state of a voter or a peer. The names are frozen: `--json` prints them. */
export const SERVER_STATES = [
  "ready", // a voter votes and has the images of its records, or a peer can become a voter
  "fetching", // the server is still missing images; a voter votes nevertheless
  "joining", // a voter is still copying the records
  "new_database", // a voter has lost its seat, and the others have not given it a new one yet
  "unreachable",
  "not_listed", // a voter is missing from the responder's `peers.txt`, or a peer does not list the responder
  "not_served", // the server does not have the directory
  "other_cluster",
  "older_server",
] as const;
export type ServerState = (typeof SERVER_STATES)[number];

export type PolledServer = {
  /** Null if the server has never been identified. */
  readonly machine: MachineId | null;
  /** The entry of `peers.txt`, or the host name if that entry stands for several servers. */
  readonly name: string;
  readonly hostname: string | null;
  /** For display and for matching names. A client must not connect to it. */
  readonly address: Address | null;
  readonly state: ServerState;
};

export const VOTERS_REFUSALS = [
  "not_master_key",
  "outdated", // the epoch or the challenge has changed, or another command is running; sign it again
  "invalid_list", // the list is empty, or names a machine twice
  "already_initialised",
  "not_initialised",
  "pinned", // `voters` in `server.yaml` would undo the change
  "below_voter_count", // `voter-count` in `server.yaml` would undo the change
  "no_majority", // no majority of the current voters is available
  "no_new_majority",
  "server_not_ready", // the state of `machine` in the response gives the cause
  "duplicate_machine_id",
] as const;
export type VotersRefusal = {
  readonly code: (typeof VOTERS_REFUSALS)[number];
  readonly machine: MachineId | null;
};

export type VotersResponse = {
  /** The responder, which is among `voters` or `peers`. */
  readonly machine: MachineId;
  readonly challenge: string;
  readonly cluster: string | null;
  /** The number of the epoch, or 0 if there is none. */
  readonly epoch: number;
  readonly epochId: string | null;
  readonly mode: VoterListMode;
  /** False if there is no epoch, or only an older release's list of two. `init` is allowed exactly then. */
  readonly isGuarded: boolean;
  readonly voters: readonly PolledServer[];
  /** The other servers that were polled. */
  readonly peers: readonly PolledServer[];
  readonly refusal: VotersRefusal | null;
};
