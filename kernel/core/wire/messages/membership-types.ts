/** The messages of the `membership` feature, and their encoding. `docs/dev/votes.md` describes how they are used. */
import { VOTER_LIST_MODES, VOTERS_MAX } from "../../model/votes.ts";
import { type Decoded, listOf, nullable, oneOf, type Struct, struct, withDefault } from "../cbor/schema.ts";
import { flag, machine, path, shortText, signature, unsigned } from "../cbor/value-codecs.ts";
import { ENTRIES_MAX } from "../limits.ts";
import { address, epoch, id } from "../vote-codec.ts";

/** Precedes the versions that a server offers on a connection. `isListed` is true if the sender lists the receiver. */
export const EPOCH_ANNOUNCEMENT = { path, epoch, isListed: flag };
export type EpochAnnouncement = Struct<typeof EPOCH_ANNOUNCEMENT>;

const VOTERS_ACTIONS = ["init", "change", "reset"] as const;
export const COMMAND_SIGNATURES_MAX = 16;

const command = struct({
  action: oneOf(VOTERS_ACTIONS),
  /** `epochId` and `challenge` come from this server's latest response, so a command cannot be replayed. */
  epochId: nullable(id),
  challenge: id,
  /** The whole new list. */
  machines: listOf(machine, VOTERS_MAX),
  /** Signatures of `votersPayload`. One must be from a master key. */
  signatures: listOf(signature, COMMAND_SIGNATURES_MAX),
});
export type VotersCommand = Decoded<typeof command>;

/**
 * Makes a server poll the voters of the directory of `path`, which takes at most its request timeout after any poll that
 * is already running. A command that is not refused has only been started: the client repeats the request without it
 * until the list has changed, and signs it again if it has not.
 */
export const VOTERS_REQUEST = {
  path,
  /** If true, the server also polls all of its peers, so that the client can choose new voters among them. */
  withPeers: flag,
  command: nullable(command),
  /** If true, a reset leaves an automatic list automatic. An older client would repeat its reset whenever that list grows. */
  keepsMode: withDefault(flag, false),
};
export type VotersRequest = Struct<typeof VOTERS_REQUEST>;

/** The state of a voter or a peer. The names are frozen: `--json` prints them. */
const SERVER_STATES = [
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

const polledServer = struct({
  /** Null if the server has never been identified. */
  machine: nullable(machine),
  /** The entry of `peers.txt`, or the host name if that entry stands for several servers. */
  name: shortText,
  hostname: nullable(shortText),
  /** For display and for matching names. A client must not connect to it. */
  address: nullable(address),
  state: oneOf(SERVER_STATES),
});
export type PolledServer = Decoded<typeof polledServer>;

const VOTERS_REFUSALS = [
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
const refusal = struct({ code: oneOf(VOTERS_REFUSALS), machine: nullable(machine) });
export type VotersRefusal = Decoded<typeof refusal>;

export const VOTERS_RESPONSE = {
  /** The responder, which is among `voters` or `peers`. */
  machine,
  challenge: id,
  cluster: nullable(id),
  /** The number of the epoch, or 0 if there is none or it is dissolved. */
  epoch: unsigned,
  epochId: nullable(id),
  mode: oneOf(VOTER_LIST_MODES),
  /** False if there is no epoch, a dissolved one, or only an older release's list of two. */
  isGuarded: flag,
  /** True if no change has used the list, so that `init` may still replace it. */
  isProvisional: withDefault(flag, false),
  voters: listOf(polledServer, VOTERS_MAX),
  /** The other servers that were polled. */
  peers: listOf(polledServer, ENTRIES_MAX),
  refusal: nullable(refusal),
};
export type VotersResponse = Struct<typeof VOTERS_RESPONSE>;
