/** The state and result types of a survey: the servers that it has queried, and their reports about each other. */
import type { Address, ImageId, MachineId, MonoMs, OpId, UnixMs, VPath } from "../../core/model/ids.ts";
import type { JsonPage } from "../../boundary/status/status-page-parser.ts";
import type { PageResponse, RelayTarget } from "../../boundary/status/relay.ts";
import type { PathRules } from "../../boundary/status/record-pages.ts";
import type { DigestedPeer } from "../../boundary/status/peer-digest.ts";
import type { CommitHold } from "./download-status.ts";
import type { ListedVersion, RefusedVersion } from "./history-page.ts";
import type {
  PendingHook,
  ReportedProblem,
  ServerStatus,
  SilenceReport,
} from "../../boundary/status/server-status.ts";

export type SurveyConfig = {
  /** The image or base directory to report on, or null for all of them. */
  readonly path: VPath | null;
  readonly entryPoints: readonly string[];
  readonly deadlineMs: number;
  /** Set to false to only discover the servers, without fetching the list of images that each one has. */
  readonly holdings?: boolean;
  /** Set to true to also fetch each server's version history for `path`. */
  readonly history?: boolean;
  /**
   * Use a relay only after the direct retry has failed. This is slower, and suits callers that cannot use relayed
   * responses.
   */
  readonly prefersDirect?: boolean;
  /** The servers that an earlier survey of the same command has found to be down. They get only a short time to respond. */
  readonly down?: readonly Address[];
  /** Set by callers that proceed without the servers that are down. See `unheard-servers.ts`. */
  readonly skipsUnheard?: boolean;
};

/**
 * An image that a server has or is downloading. During an update a path has two holdings, with the committed one first.
 */
export type ServerHolding = {
  readonly path: VPath;
  readonly image: ImageId;
  /** Time of the image's newest signature in RFC 3339, or an empty string if it has none. */
  readonly since: string;
  readonly state: "complete" | "downloading";
  /** Set for a committed version whose files the server has yet to verify, as after a restore. They may be another version's. */
  readonly isVerifying?: true;
  /** The release of a download, if the server reports one. */
  readonly release?: { readonly id: ImageId };
  /** Why a fully downloaded image has not been committed yet. */
  readonly hold?: CommitHold;
  /** False if the server reports that no client or peer can supply the missing blocks. */
  readonly hasSource?: false;
};

/** The survey result for one machine, which may have several addresses. */
export type SurveyedServer = {
  readonly address: Address;
  /** All known addresses of the machine, starting with `address`. */
  readonly addresses: readonly Address[];
  readonly machine: string | null;
  readonly hostname: string | null;
  readonly answered: boolean;
  /**
   * Whether the server is configured for the surveyed path, or null if that is unknown. Callers ignore a server for
   * which this is false.
   */
  readonly isConfigured: boolean | null;
  readonly holdings: readonly ServerHolding[];
  /** The server's version history for the path. Null if it was not requested, or the server does not report one. */
  readonly versions: readonly ListedVersion[] | null;
  /** The version of the path that the server's `check` hook has refused, if any. */
  readonly refused: RefusedVersion | null;
  /** The path's deletion time, signature threshold and older peers. Absent if all have their defaults. */
  readonly rules?: PathRules;
  /** See `parseMissingVersion`. */
  readonly missing?: ListedVersion;
  /** See `parseLastAccepted`. */
  readonly lastAccepted?: RefusedVersion;
  /** See `parseUnchangedSince`. */
  readonly unchangedSince?: number;
  /** The problems on the server's status page that could explain why it is missing the image. */
  readonly problems: readonly ReportedProblem[];
  /** How many milliseconds the server's clock is ahead of ours, or null if it did not report its time. */
  readonly aheadMs: number | null;
  /**
   * True if the server's status page lists the peers from which it receives no gossip, so that the survey can discover
   * those too.
   */
  readonly reportsSilentPeers: boolean;
  /** The unlisted addresses from which the server has received gossip, if any. The survey never contacts them. */
  readonly unlistedSenders?: readonly string[];
  /** The protocol extensions beyond 0.6.12 that the server supports. */
  readonly features: readonly string[];
  /**
   * What peers report about this server when it did not respond to us, or when some of them receive no gossip from it.
   * Otherwise null.
   */
  readonly silence: SilenceReport | null;
  /** True if at least half of the peers that report on this server have seen it recently. */
  readonly isHeard: boolean;
  /** True if another server has the same machine ID, so that only the address identifies this one. */
  readonly isCopy: boolean;
  /** Versions whose `after` hook has not finished. Absent if the server reports none. */
  readonly afterPending?: readonly PendingHook[];
  /** The relay through which the server's pages arrived. Absent if they arrived directly or not at all. */
  readonly relayedBy?: Address;
  /** The HTTP error status of each page that failed through a relay. Absent if none failed. */
  readonly relayedErrors?: ReadonlyMap<string, number>;
  /** How to reach the server through a relay. Absent if no reachable server can relay. */
  readonly relayRoute?: RelayRoute;
  /** Set if a direct connection to `address` reaches a different machine. */
  readonly isMisrouted?: true;
  /** Set if the survey ended before any request to this server had failed, so that `answered` proves nothing. */
  readonly isUntried?: true;
  /** Set if the server is running, but accepts none of the user's keys. */
  readonly refusesKeys?: true;
  /** Set if the server accepts one of the user's keys, but lets none of them read the path. */
  readonly hidesPath?: true;
};

export type RelayRoute = { readonly relay: Address; readonly target: RelayTarget };

/** The state of the requests to a server over one route. A route is either a direct connection or a relay. */
export type SurveyRoute = {
  /** The pages for which a request is in flight. */
  readonly inFlight: Set<string>;
  /** The number of attempts made over this route. A failed attempt ends only once none of its requests is in flight. */
  attempts: number;
  /**
   * The state of this route. `retryable` means that the latest attempt failed and may be repeated, and `failed` that
   * the route is not tried again.
   */
  state: "unused" | "working" | "retryable" | "failed";
  /** True if a request of the latest attempt timed out, as opposed to failing immediately. */
  hasTimedOut: boolean;
};

/** How a survey obtains a server's `/peers/` page. See `peer-lists.ts`. */
export type PeerListState =
  | { readonly kind: "deferred" | "requested" | "copied" }
  | { readonly kind: "read"; readonly peers: readonly DigestedPeer[]; readonly digest: string };

export type SurveyTarget = {
  readonly address: Address;
  /** The names and addresses by which the user and other servers refer to this server. */
  readonly names: Set<string>;
  phase: "waiting" | "asked" | "done" | "silent";
  /** When the first request to this server was sent. */
  firstRequestAt: MonoMs;
  /**
   * The status pages that we still need from this server. The value is the base directory for a listing page, and null
   * for any other page.
   */
  readonly needed: Map<string, VPath | null>;
  /**
   * Optional status pages that we no longer wait for, because requesting them over the current route returned an error.
   */
  readonly unavailable: Set<string>;
  readonly direct: SurveyRoute;
  readonly relayed: SurveyRoute;
  /**
   * The ID of the machine that responded on a direct connection, or null until we have accepted it as the expected one.
   */
  responder: MachineId | null;
  /** A machine that responded directly although the cluster reports a different one at this address. */
  unexpectedResponder: MachineId | null;
  /** Direct responses without a machine ID, which are buffered until `/status/` identifies their sender. */
  readonly held: Map<string, PageResponse>;
  /** True if different machines respond at this address. It is then a load balancer, which we use only as a relay. */
  isBalancer: boolean;
  /** True if the server has responded directly and its release supports relaying. */
  canRelay: boolean;
  relayedBy: Address | null;
  /** The HTTP error status of each page that failed through a relay. */
  readonly relayedErrors: Map<string, number>;
  /**
   * Backoff after a relay was busy: the earliest time for the next relayed request, and the number of busy responses.
   */
  readonly relayBackoff: { until: MonoMs; count: number };
  /** True once the server has sent at least one page. */
  hasResponded: boolean;
  /** True if the server has refused the user's keys, directly or through a relay. */
  hasRefusedKeys: boolean;
  /** The second request for the status page, which is sent if another process responds with the same machine ID. */
  recheck: "none" | "unanswered" | "answered";
  page: ServerStatus | null;
  aheadMs: number | null;
  /**
   * The configured directories that the server serves, as virtual paths of the form `/key`, or null until it reports
   * them.
   */
  keys: ReadonlySet<string> | null;
  /** The machines on the server's `/peers/` page. */
  readonly peers: Set<MachineId>;
  peerList: PeerListState;
  /** The contents of the server's `/downloading/` page. */
  downloading: JsonPage;
  /** Where the holdings will come from. `none` if they are not wanted, or the history page has supplied them. */
  holdingsSource: "history" | "listings" | "none";
  /** True once the pages that later ones may have outdated have been requested again. */
  hasRepeatedPages: boolean;
  versions: readonly ListedVersion[] | null;
  refused: RefusedVersion | null;
  lastAccepted: RefusedVersion | null;
  rules: PathRules | null;
  missing: ListedVersion | null;
  unchangedSince: number | null;
  readonly listings: Map<VPath, JsonPage>;
};

/** What is known about one peer, merged from the reports of the servers that receive its gossip. */
export type PeerSighting = {
  readonly machine: MachineId | null;
  readonly hostname: string | null;
  /** This peer's entry in `peers.txt`, as the operator wrote it. */
  readonly name: string;
  readonly lastHeard: string | null;
  /** The number of servers that have seen this peer recently. */
  readonly witnessCount: number;
  /** The server that saw this peer most recently. */
  readonly by: SurveyTarget;
  /**
   * True if the server in `by` received further gossip from this peer during the survey, which shows that the peer is
   * running.
   */
  readonly isSpeaking: boolean;
};

/**
 * What is known about one silent peer, merged from the reports of the servers that list it but receive no gossip from
 * it.
 */
export type SilentPeerReport = {
  /** This peer's entry in `peers.txt`, as the operator wrote it. */
  readonly name: string;
  /**
   * When any reporting server last saw the peer, as an RFC 3339 time. Null if no reporting server has seen it since
   * that server started.
   */
  readonly since: string | null;
  /** The start of the longest period for which a reporting server has not seen the peer, in Unix milliseconds. */
  readonly from: number;
  /** The servers that report the peer as silent, except for those that have only just started. */
  readonly by: readonly SurveyTarget[];
};

export type SurveyOperation =
  { readonly kind: "resolve"; readonly name: string; readonly isDiscovered: boolean } | SurveyPageRequest;

export type SurveyPageRequest = {
  readonly kind: "pages";
  readonly server: SurveyTarget;
  /** The status pages that this request fetches. Only a relayed request can have more than one. */
  readonly pages: readonly string[];
  /** The relay's address, or null for a direct request. */
  readonly relay: Address | null;
  /** True if the request fetches a status page again from a server whose survey has already finished. */
  readonly isRecheck: boolean;
};

export type SurveyState = {
  readonly config: SurveyConfig;
  readonly servers: Map<Address, SurveyTarget>;
  /** The addresses of the entry points that the user gave. */
  readonly initial: Set<Address>;
  /** The peer addresses that servers have reported, exactly as those servers wrote them. */
  readonly reportedAddresses: Set<string>;
  readonly sightings: Map<string, PeerSighting>;
  /** For each peer address, the shortest time for which any server had received no gossip from it. */
  readonly shortestSilenceMs: Map<string, number>;
  /** The servers that the survey's owner knows to be up or down. It may add to this while the survey runs. */
  readonly priorContact: Map<Address, "up" | "down">;
  /** Set while the survey waits only for servers that no peer hears. */
  unheardWait: { readonly graceMs: number; until: MonoMs; isRelaying: boolean } | null;
  /** The addresses that at least one server reports as silent. */
  readonly silent: Map<string, SilentPeerReport>;
  /** The addresses of servers that share their machine ID with another server. */
  readonly duplicateIdAddresses: Set<string>;
  /** For each machine ID, the server that most recently responded with it. */
  readonly byMachine: Map<MachineId, SurveyTarget>;
  /** True once the survey has started its last step, which fetches the peer lists of a few servers again. */
  hasRecheckedPeers: boolean;
  /** The directories that each machine serves according to its peers, as virtual paths of the form `/key`. */
  readonly configured: Map<string, ReadonlySet<unknown>>;
  /** The number of servers from which `/cluster/configs/` has been requested. */
  configRequests: number;
  readonly waiting: Map<OpId, SurveyOperation>;
  /** A subset of the servers that can act as relays, in the order in which they responded. */
  readonly relays: SurveyTarget[];
  /** True once a server that we discovered through a peer list has responded on a direct connection. */
  hasDirectPeer: boolean;
  hasRelayedPeer: boolean;
  deadline: MonoMs;
  /** True if the deadline was extended because the client process was paused. This happens at most once. */
  wasPaused: boolean;
  /** The wall-clock time of the latest event. */
  wall: UnixMs;
  tickAt: MonoMs;
  nextOp: number;
  started: boolean;
  ended: boolean;
};
