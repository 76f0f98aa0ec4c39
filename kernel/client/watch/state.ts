/** The state of the watcher (`watcher.ts`). */
import type { Features } from "../../core/features/feature.ts";
import type { Address, ConnId, OpId, VPath } from "../../core/model/ids.ts";
import type { PathReport } from "../../core/wire/messages/watch-types.ts";
import type { ServedVersion } from "./served-version.ts";
import type { Poll, PollMemory } from "./version-poller.ts";

export type WatcherConfig = {
  readonly entryPoints: readonly string[];
  readonly features: Features;
  /** Returns true for an address of the client's own machine. */
  readonly isLocal: (address: Address) => boolean;
};

export type WatcherState = {
  readonly config: WatcherConfig;
  readonly hosts: readonly NamedHost[];
  readonly paths: Map<VPath, WatchedPath>;
  readonly servers: Map<Address, ServerLink>;
  /** By directory. They outlive its paths, so that a new subscription can start while the named hosts are down. */
  readonly fallbacks: Map<string, Fallbacks>;
  /** The subscriptions that may have something new to report. The caller empties it. */
  readonly changed: Set<Subscription>;
  /** Numbers the subscriptions, so that a request shows which of them it is recent enough for. */
  generation: number;
  /** The next ID of an operation or a connection. It stays odd, as outgoing connections require. */
  nextId: number;
  wakeAt: number;
};

export type NamedHost = {
  readonly name: string;
  /** Null until the first lookup has ended. */
  addresses: readonly Address[] | null;
  lookup: OpId | null;
  resolvedAt: number;
};

/** Anything but `live` is an outage. While `isolated`, the servers that respond still deliver their own versions. */
export type WatchStatus = "live" | "isolated" | "silent" | "refused" | "not_configured";

/** `behind` means that every reachable server is older than the version that the subscription has delivered. */
export type SubscriptionStatus = WatchStatus | "behind";

export type ServedReport = Extract<PathReport, { kind: "served" }>;

/** The peers to which the paths of a directory may fail over, by the named server that listed them. */
export type Fallbacks = Map<Address, { readonly listed: string; readonly addresses: readonly Address[] }>;

export type WatchedPath = {
  readonly path: VPath;
  readonly subscriptions: Set<Subscription>;
  /** The subscriptions that are waiting for their first result. */
  readonly starting: Set<Subscription>;
  /** The generation of the latest subscription. */
  generation: number;
  /** The report with the newest version among the servers in use, or null if none of them serves the path. */
  source: { readonly address: Address; readonly isFallback: boolean; readonly report: ServedReport } | null;
  status: WatchStatus;
  isolatedSince: number | null;
  /** True if every server has been tried, and none can be relied on for new versions. */
  isBlocked: boolean;
};

export type SubscriptionOptions = {
  /** If true, the version that is served at the start is skipped. */
  readonly onlyNew?: boolean;
  /** If true, a later signature of the same image is a change. The caller may have read another version in between. */
  readonly reportsResigning?: boolean;
};

export type Subscription = Required<SubscriptionOptions> & {
  readonly watched: WatchedPath;
  readonly generation: number;
  readonly createdAt: number;
  /** The first result. A failure is more likely a mistake of the user than an outage, but does not end the subscription. */
  start: "pending" | "ok" | "unreachable" | "may_not_read" | "nothing_there";
  /** The newest version that the caller has taken or skipped. */
  latest: ServedVersion | null;
  /** The newest version that is known to have been deleted or to have expired. */
  removed: ServedVersion | null;
  status: SubscriptionStatus;
  behindSince: number | null;
};

/** One path at one server. */
export type Feed = {
  readonly watched: WatchedPath;
  /** Null until the server has responded, and after it has failed. */
  report: PathReport | null;
  /** True until the report's peers have become the fallbacks. That happens once, because another path may bring a later list. */
  hasNewPeers: boolean;
  /** The generation at the latest request for the path, and at the latest one that has had its response. */
  requested: number;
  confirmed: number;
};

export type Transport =
  | { readonly kind: "idle" }
  | { readonly kind: "dialling"; readonly conn: ConnId }
  | {
      readonly kind: "pushing";
      readonly conn: ConnId;
      /** The paths in the server's set. */
      readonly added: Set<VPath>;
      readonly requests: {
        readonly id: number;
        readonly feeds: readonly Feed[];
        readonly generation: number;
      }[];
      deadline: number;
    }
  | {
      readonly kind: "polling";
      readonly memory: PollMemory;
      readonly redialAt: number;
      pollAt: number;
      running: RunningPoll | null;
    };

export type RunningPoll = {
  readonly routine: Poll;
  readonly feeds: readonly Feed[];
  readonly generation: number;
  readonly startedAt: number;
  pages: number;
  op: OpId | null;
};

export type ServerLink = {
  readonly address: Address;
  readonly feeds: Map<VPath, Feed>;
  transport: Transport;
  isIsolated: boolean;
  dialledAt: number;
  /** Set until the server responds again. `lost` is the end of a working connection, which a redial may yet replace. */
  failure: { readonly cause: "lost" | "timeout" | "unreachable"; readonly at: number } | null;
  /** The search for another server behind this address (`balancer-probe.ts`). `since` is the start of the backoff. */
  search: { probe: ServerLink | null; readonly since: number; readonly backoffMs: number } | null;
};

export function isNamed({ hosts }: WatcherState, address: Address): boolean {
  return hosts.some(({ addresses }) => addresses?.includes(address));
}

export function takeId(state: WatcherState): number {
  return (state.nextId += 2);
}

/** Returns true if the time has come. Otherwise it schedules a wake-up for it. */
export function isDue(state: WatcherState, at: number, now: number): boolean {
  if (now < at) state.wakeAt = Math.min(state.wakeAt, at);
  return now >= at;
}
