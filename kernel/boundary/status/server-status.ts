/**
 * Parses a server's `/status/` page, which describes the server and its peer list. Older servers omit some fields.
 *
 * `docs/reference/endpoints.md` documents the fields of the page.
 */
import { parseProblem, type ReportedProblem } from "./reported-problem.ts";
import type { ConnectivityError } from "./connectivity-errors.ts";
import {
  arrayOf,
  asArray,
  at,
  boolean,
  type Decoded,
  isJsonObject,
  listOf,
  number,
  object,
  orNull,
  text,
  textOrNull,
  transform,
  mapOf,
} from "./json-values.ts";
import { parsePeerDigest } from "./peer-digest.ts";
import { machineId, withDefaultName } from "./status-page-parser.ts";

/**
 * Maximum number of rows that we read from each list on the status page. Our own servers never write more than this.
 */
const ROWS_MAX = 1_000;
const FEATURES_MAX = 64; // the most that a handshake can offer

export type { ReportedProblem };

/** An address in the server's peer list from which it receives no gossip. */
const silentPeer = withDefaultName(
  object({
    /** The peer's address as `IP:PORT`, in the reporting server's notation. */
    addr: text,
    /** This peer's entry in `peers.txt`, as the operator wrote it. */
    name: textOrNull,
    /** When the peer was last seen, in RFC 3339. Null if it has not been seen since the reporting server started. */
    since: textOrNull,
  }),
);
export type SilentPeer = Decoded<typeof silentPeer>;

/** A listed peer that shares its machine ID with another server. */
const duplicateIdPeer = withDefaultName(
  object({ addr: text, name: textOrNull, machine: at("machine_id", machineId), lastHeard: textOrNull }),
);

/** Describes a server that does not respond to the client, or whose gossip does not reach other servers. */
export type SilenceReport = {
  /** The server's entry in `peers.txt`, as the operator wrote it. */
  readonly name: string;
  /** When any peer last saw the server, in RFC 3339. Null if no peer has seen it since that peer started. */
  readonly since: string | null;
  readonly contact: ConnectivityError;
  /** The name of a peer that receives no gossip from the server, although the server responds to this client. */
  readonly by: string | null;
  /**
   * Why that peer receives nothing, and how to fix it. Absent if the likely cause is a closed port on the silent
   * server.
   */
  readonly cause?: string;
  /** True if no peer has seen the server for a day. */
  readonly isGone: boolean;
  /** Why the server's status pages could not be relayed, even though its peers see it. */
  readonly relayObstacle?: RelayObstacle;
};

/**
 * Why relaying failed. `target_closed` means that the target requires authentication, but the relay was contacted
 * without TLS.
 */
export type RelayObstacle = "relay_too_old" | "target_too_old" | "target_closed";

/** A version that is already being served, but whose `after` hook has not finished. */
const pendingHook = object({ path: text, image: text });
export type PendingHook = Decoded<typeof pendingHook>;

const uptime = transform(
  object({ startTime: number, timestamp: number }),
  ({ startTime, timestamp }) => timestamp - startTime,
);

export const parseServerStatus = object({
  /** True if the server runs this implementation, false if it runs 0.6.12. */
  isOurs: at("run", (run) => typeof run === "string"),
  machine: at("machine_id", machineId),
  hostname: textOrNull,
  /** A random ID that changes at each restart of the server. Null for 0.6.12. */
  run: textOrNull,
  /**
   * When the server started, by its own clock; `upMs` is its uptime. Both are null if the server does not report them.
   */
  startedAt: at(["process", "start_time"], orNull(number)),
  upMs: at("process", orNull(uptime)),
  /** True in a server's first two seconds, in which it reports no uptime because it has no statistics yet. */
  isStarting: at("process", (statistics) => statistics === null),
  problems: listOf(parseProblem, ROWS_MAX),
  /**
   * The listed peers from which the server receives no gossip. Null for releases before 1.0, which do not report them.
   */
  silent: at(["peers", "silent"], orNull(arrayOf(silentPeer, ROWS_MAX))),
  /** True if the server has not seen any peer since it started. */
  hasSeenNoPeers: at(["peers", "known"], (known) => known === 0),
  /** The number of peers that the server has seen, or null if its release does not report that. */
  knownPeers: at(["peers", "known"], orNull(number)),
  /** The digest of the server's `/peers/` page, or null if its release does not report one. */
  peerDigest: at(["peers", "digest"], parsePeerDigest),
  copies: at(["peers", "copies"], listOf(duplicateIdPeer, ROWS_MAX)),
  /** Whether every name in the server's `peers.txt` has resolved, or null if its release does not report that. */
  isListResolved: at(["peers", "resolved"], orNull(boolean)),
  /** The names that have not resolved, or null if its release does not report them. */
  unresolved: at(["peers", "unresolved"], orNull(arrayOf(text, ROWS_MAX))),
  /** The unlisted addresses from which servers have sent gossip in the last minute. */
  unlistedSenders: at(["datagrams_refused", "from"], listOf(text, ROWS_MAX)),
  afterPending: listOf(pendingHook, ROWS_MAX),
  /** The free space of each configured directory, by its key. */
  freeBytes: mapOf(number),
  /** The protocol extensions that the server supports, including any that this client does not recognise. */
  features: listOf(text, FEATURES_MAX),
});
export type ServerStatus = Decoded<typeof parseServerStatus>;

/** Parses the fields of the page that describe how the server is installed, which only operators' commands show. */
export const parseServerSetup = object({
  version: textOrNull,
  /** A server without this object predates TLS. */
  hasSecurity: at("security", isJsonObject),
  mode: at(["security", "mode"], textOrNull),
  /** The fingerprint of the cluster key in use. */
  fingerprint: at(["security", "keys"], (keys) => textOrNull(asArray(keys)[0])),
});

/** Returns `text` if it is a host name, or null if it is an IP address. Peer lists may contain either. */
export function asHostname(text: string | null): string | null {
  return text === null || /^[0-9.]+$|:/.test(text) ? null : text;
}

const STARTUP_GRACE_MS = 10_000;

/** Returns true while a server and its peers are not yet expected to have exchanged gossip. */
export function hasJustStarted({ isStarting, upMs }: ServerStatus): boolean {
  return isStarting || (upMs !== null && upMs < STARTUP_GRACE_MS);
}
