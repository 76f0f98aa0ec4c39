/** The state and result types of a survey: the servers that it has queried, and their reports about each other. */
import type { Address, ImageId, MachineId, MonoMs, OpId, UnixMs, VPath } from "../../core/model/ids.ts";
import type { JsonPage } from "../../boundary/status/status-page-parser.ts";
import type { PageResponse, RelayTarget } from "../../boundary/status/relay.ts";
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
  /** Set to false to discover the servers without fetching their images. */
  readonly holdings?: boolean;
  /** Set to true to also fetch each server's version history for `path`. */
  readonly history?: boolean;
  /**
   * Use a relay only after the direct retry has failed. This is slower, and suits callers that cannot use relayed
   * responses.
   */
  readonly prefersDirect?: boolean;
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
  /** Why a fully downloaded image has not been committed yet. */
  readonly hold?: CommitHold;
};

/** The survey result for one machine, which may have several addresses. */
export type SurveyedServer = {
  readonly address: Address;
  /** All known addresses of the machine, starting with `address`. */
  readonly addresses: readonly Address[];
  readonly machine: string | null;
  readonly hostname: string | null;
  readonly answered: boolean;
  /** Whether the server is configured for the path, or null if that is unknown. Callers ignore servers that are not. */
  readonly isConfigured: boolean | null;
  readonly holdings: readonly ServerHolding[];
  /** The server's version history for the path. Null if it was not requested, or the server does not report one. */
  readonly versions: readonly ListedVersion[] | null;
  /** The version of the path that the server's `check` hook has refused, if any. */
  readonly refused: RefusedVersion | null;
  /** The problems on the server's status page that could explain why it is missing the image. */
  readonly problems: readonly ReportedProblem[];
  /** How far the server's clock is ahead of ours, or null if it did not report its time. */
  readonly aheadMs: number | null;
  /** True if the server reports its silent peers, so that the survey can discover them too. */
  readonly reportsSilentPeers: boolean;
  /** The protocol extensions beyond 0.6.12 that the server supports. */
  readonly features: readonly string[];
  /** Peers' reports about this server if it did not respond or some of them cannot see it. Otherwise null. */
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
};

export type RelayRoute = { readonly relay: Address; readonly target: RelayTarget };

/** The state of the requests to a server over one route, either direct or relayed. */
export type SurveyRoute = {
  /** The pages for which a request is in flight. */
  readonly inFlight: Set<string>;
  /** The number of attempts started. An attempt ends once it has failed and none of its requests is in flight. */
  attempts: number;
  /** `retryable` and `failed` describe the latest attempt. After `failed`, the route is not tried again. */
  state: "unused" | "working" | "retryable" | "failed";
  /** True if a request of the latest attempt timed out, as opposed to failing immediately. */
  hasTimedOut: boolean;
};

export type SurveyTarget = {
  readonly address: Address;
  /** The names and addresses by which the user and other servers refer to this server. */
  readonly names: Set<string>;
  phase: "waiting" | "asked" | "done" | "silent";
  /** When the first request to this server was sent. */
  firstRequestAt: MonoMs;
  /** The pages that are still needed. A listing page maps to its base directory, any other page to null. */
  readonly needed: Map<string, VPath | null>;
  /** Optional pages for which the current route has returned an error status. */
  readonly unavailable: Set<string>;
  /** True if the latest request for the server's version history timed out. */
  isHistoryLate: boolean;
  readonly direct: SurveyRoute;
  readonly relayed: SurveyRoute;
  /** The machine that responded directly, once its identity has been accepted. */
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
  /** True if the status page was fetched a second time because another server has the same machine ID. */
  isRechecked: boolean;
  page: ServerStatus | null;
  aheadMs: number | null;
  /** The top-level virtual paths (`/key`) that the server is configured for, or null until it reports them. */
  keys: ReadonlySet<string> | null;
  /** The machines on the server's `/peers/` page. */
  readonly peers: Set<MachineId>;
  /** The contents of the server's `/downloading/` page. */
  downloading: JsonPage;
  versions: readonly ListedVersion[] | null;
  refused: RefusedVersion | null;
  readonly listings: Map<VPath, JsonPage>;
};

/** The merged reports of the servers that have received gossip from a peer. */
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
  /** True if that server received more gossip from the peer during the survey. */
  readonly isSpeaking: boolean;
};

/** The merged reports of the servers that list an address but receive no gossip from it. */
export type SilentPeerReport = {
  /** This peer's entry in `peers.txt`, as the operator wrote it. */
  readonly name: string;
  /** When any reporting server last saw the peer, in RFC 3339. Null if none has seen it since starting. */
  readonly since: string | null;
  /** The earliest time since which a reporting server has not seen the peer, in Unix milliseconds. */
  readonly from: number;
  /** The servers that report the peer as silent, except for those that have only just started. */
  readonly by: readonly SurveyTarget[];
};

export type SurveyOperation =
  | { readonly kind: "resolve"; readonly name: string; readonly isDiscovered: boolean }
  | SurveyPageRequest;

export type SurveyPageRequest = {
  readonly kind: "pages";
  readonly server: SurveyTarget;
  /** The requested pages. A direct request always has exactly one. */
  readonly pages: readonly string[];
  /** The relay's address, or null for a direct request. */
  readonly relay: Address | null;
  /** True if the request fetches a page again from a server that is already done. */
  readonly isRecheck: boolean;
};

export type SurveyState = {
  readonly config: SurveyConfig;
  readonly servers: Map<Address, SurveyTarget>;
  /** The addresses of the entry points that the user gave. */
  readonly initial: Set<Address>;
  /** The peer addresses that servers have reported, in their own notation. */
  readonly reportedAddresses: Set<string>;
  readonly sightings: Map<string, PeerSighting>;
  /** The addresses that at least one server reports as silent. */
  readonly silent: Map<string, SilentPeerReport>;
  /** The addresses of servers that share their machine ID with another server. */
  readonly duplicateIdAddresses: Set<string>;
  /** For each machine ID, the server that most recently responded with it. */
  readonly byMachine: Map<MachineId, SurveyTarget>;
  /** True once the final recheck of the peer lists has started. */
  hasRecheckedPeers: boolean;
  /** The top-level virtual paths (`/key`) that each machine is configured for, according to its peers. */
  readonly configured: Map<string, ReadonlySet<unknown>>;
  /** The number of servers from which `/cluster/configs/` has been requested. */
  configRequests: number;
  readonly waiting: Map<OpId, SurveyOperation>;
  /** Some of the servers that can relay, in the order in which they responded. */
  readonly relays: SurveyTarget[];
  /** Whether any discovered server has responded directly, and whether any server has needed a relay. */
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
