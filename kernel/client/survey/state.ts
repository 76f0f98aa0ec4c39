/** What a survey knows: each address that was asked, and what servers say of the others. */
import type { Address, ImageId, MachineId, MonoMs, OpId, UnixMs, VPath } from "../../ids.ts";
import type { Page } from "../../page.ts";
import type { PageResponse, RelayTarget } from "../../relay.ts";
import type { Hold } from "../arriving.ts";
import type { ListedVersion, RefusedVersion } from "./versions.ts";
import type { PendingHook, Problem, ServerPage, Silence } from "../server-page.ts";

export type SurveyConfig = {
  /** An image, or a base directory; null for everything. */
  readonly path: VPath | null;
  readonly entryPoints: readonly string[];
  readonly deadlineMs: number;
  /** False: it is asked which servers there are, and not what they hold. */
  readonly holdings?: boolean;
  /** The servers also say which versions of `path` they keep. */
  readonly history?: boolean;
  /** Use a relay only after the direct retry has failed too. Slower; for callers that cannot use a relayed response. */
  readonly prefersDirect?: boolean;
};

/** While a newer version arrives at a path, there are two of it: first the one that is there. */
export type Holding = {
  readonly path: VPath;
  readonly image: ImageId;
  /** Time of its newest signature, as RFC 3339; empty without one. */
  readonly since: string;
  readonly state: "complete" | "downloading";
  /** Of one that is complete, and does not show yet. */
  readonly hold?: Hold;
};

/** One machine, however many of its addresses are known. */
export type Surveyed = {
  readonly address: Address;
  /** All that lead to it, that one first. */
  readonly addresses: readonly Address[];
  readonly machine: string | null;
  readonly hostname: string | null;
  readonly answered: boolean;
  /** Whether it is configured for the path; null when no server has reported it. One that is not does not count. */
  readonly isConfigured: boolean | null;
  readonly holdings: readonly Holding[];
  /** Versions that it has of the path; null where it was not asked, or does not say. */
  readonly versions: readonly ListedVersion[] | null;
  /** Of the path, what its check keeps out. */
  readonly refused: RefusedVersion | null;
  /** Problems of its own page that may be why it lacks what is asked for. */
  readonly problems: readonly Problem[];
  /** How far its clock is ahead of ours; null when it did not say. */
  readonly aheadMs: number | null;
  /** It says which servers of its peer list are silent, so that those are known too. */
  readonly namesSilent: boolean;
  /** Names of what it speaks beyond 0.6.12. */
  readonly features: readonly string[];
  /** What others say of one that has not answered, or that some of them do not hear; null when there is nothing to say. */
  readonly silence: Silence | null;
  /** Whether most of the servers that list it hear it. */
  readonly isHeard: boolean;
  /** Another server has its machine id: only its address tells it apart. */
  readonly isCopy: boolean;
  /** Versions whose `after` hook has not finished; absent if it reports none. */
  readonly afterPending?: readonly PendingHook[];
  /** The server through which its pages came; absent if they came directly, or not at all. */
  readonly relayedBy?: Address;
  /** By page, the error status that it has returned through a relay; absent if there was none. */
  readonly relayedErrors?: ReadonlyMap<string, number>;
  /** How to reach it through a relay; absent if no reachable server relays. */
  readonly relayRoute?: RelayRoute;
  /** A direct connection to `address` reaches another machine. */
  readonly isMisrouted?: true;
};

export type RelayRoute = { readonly relay: Address; readonly target: RelayTarget };

/** The requests to a server along one route: direct, or relayed. */
export type Route = {
  /** Pages. */
  readonly inFlight: Set<string>;
  /** Attempts that were started. An attempt lasts until it has failed and none of its requests is in flight. */
  attempts: number;
  /** `retryable` and `failed` describe the latest attempt; after `failed` the route is not tried again. */
  state: "unused" | "working" | "retryable" | "failed";
  /** A request of the latest attempt has timed out, as opposed to failing at once. */
  hasTimedOut: boolean;
};

export type Server = {
  readonly address: Address;
  /** The address as others have written it. */
  readonly names: Set<string>;
  phase: "waiting" | "asked" | "done" | "silent";
  /** When its first request was sent. */
  askedAt: MonoMs;
  /** Pages that are still needed; for a listing, with its base directory. */
  readonly needed: Map<string, VPath | null>;
  /** Optional pages for which the current route has returned an error status. */
  readonly unavailable: Set<string>;
  /** Whether the latest request for its history timed out. */
  isHistoryLate: boolean;
  readonly direct: Route;
  readonly relayed: Route;
  /** The machine that has responded directly, once its identity is accepted. */
  responder: MachineId | null;
  /** A machine that has responded directly, where the cluster knows another one. */
  unexpectedResponder: MachineId | null;
  /** Direct responses without a machine id, held until `/status/` shows who sent them. */
  readonly held: Map<string, PageResponse>;
  /** Different machines respond at this address: it is a load balancer, and counts only as a relay. */
  isBalancer: boolean;
  /** It has responded directly, and is recent enough to relay. */
  canRelay: boolean;
  relayedBy: Address | null;
  /** By page, the error status that it has returned through a relay. */
  readonly relayedErrors: Map<string, number>;
  /** The earliest time for the next relayed request, after a relay was busy; and how often that happened. */
  readonly relayBackoff: { until: MonoMs; count: number };
  /** It has sent some page. */
  hasAnswered: boolean;
  /** Its status page was read twice, because another server has its machine id. */
  isAskedAgain: boolean;
  page: ServerPage | null;
  aheadMs: number | null;
  /** Virtual paths `/key` that it is configured for; null before it has said so. */
  keys: ReadonlySet<string> | null;
  /** The machines on its own `/peers/` page. */
  readonly peers: Set<MachineId>;
  /** Its page of that name. */
  downloading: Page;
  versions: readonly ListedVersion[] | null;
  refused: RefusedVersion | null;
  readonly listings: Map<VPath, Page>;
};

/** What a server says of another one that it has heard. */
export type Heard = {
  readonly machine: MachineId | null;
  readonly hostname: string | null;
  /** The text of `peers.txt`. */
  readonly name: string;
  readonly lastHeard: string | null;
  /** Servers that have heard it a moment ago. */
  readonly hearers: number;
  /** The one that has heard it last. */
  readonly by: Server;
  /** That one has heard it again since it was asked first. */
  readonly isSpeaking: boolean;
};

/** What servers say of an address at which they hear no server. */
export type Unheard = {
  /** The text of `peers.txt`. */
  readonly name: string;
  /** When one of them has heard it last, as RFC 3339; null: none has since it started. */
  readonly since: string | null;
  /** Since when one of them has not heard it, in milliseconds since 1970. */
  readonly from: number;
  /** These servers, but for those that have just started. */
  readonly by: readonly Server[];
};

export type Asked =
  | { readonly kind: "resolve"; readonly name: string; readonly isTold: boolean }
  | PageRequest;

export type PageRequest = {
  readonly kind: "pages";
  readonly server: Server;
  /** Exactly one in a direct request. */
  readonly pages: readonly string[];
  /** Null for a direct request. */
  readonly relay: Address | null;
  /** It reads a page again from a server that is already done. */
  readonly isRecheck: boolean;
};

export type SurveyState = {
  readonly config: SurveyConfig;
  readonly servers: Map<Address, Server>;
  /** What the names lead to that the user has given. */
  readonly initial: Set<Address>;
  /** Addresses as servers have written them. */
  readonly told: Set<string>;
  readonly heard: Map<string, Heard>;
  /** Addresses at which a server hears no other one. */
  readonly silent: Map<string, Unheard>;
  /** Addresses of servers that share their machine id with others. */
  readonly copies: Set<string>;
  /** By machine id the server that has answered with it last. */
  readonly runners: Map<MachineId, Server>;
  /** Servers were asked again which others they hear. */
  hasListened: boolean;
  /** Virtual paths `/key` that a machine is configured for, as others know it. */
  readonly configured: Map<string, ReadonlySet<unknown>>;
  /** Servers that were asked for that. */
  configsAsked: number;
  readonly waiting: Map<OpId, Asked>;
  /** Some of the servers that can relay, in the order in which they responded. */
  readonly relays: Server[];
  /** Whether any server that the user has not named has responded directly, and whether one has needed a relay. */
  hasDirectPeer: boolean;
  hasRelayedPeer: boolean;
  deadline: MonoMs;
  /** The deadline was extended because the client was paused; that happens only once. */
  wasPaused: boolean;
  /** What our clock showed last. */
  wall: UnixMs;
  tickAt: MonoMs;
  nextOp: number;
  started: boolean;
  ended: boolean;
};
