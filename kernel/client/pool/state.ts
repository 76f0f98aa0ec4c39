/** The state of the connection pool (`connection-pool.ts`), and the actions that it requests. */
import type { Event } from "../../boundary/event.ts";
import type { KeyId } from "../../boundary/security-mode.ts";
import type { Features } from "../../core/features/feature.ts";
import type { Address, ConnId, OpId } from "../../core/model/ids.ts";
import type { StreamSelection } from "../../core/wire/messages/control-frames.ts";
import type { ServerMemory } from "./server-memory.ts";

/** A command, or one call of the library. It dials with its own keys and diagnostics, and only its identity matters here. */
export type Caller = object;

/** One state machine's use of the pool. */
export type Lease = {
  readonly caller: Caller;
  /** The timeout of a page without `extendedTimeout`. */
  readonly pageMs: number;
  /** True if servers hold this machine's requests on purpose, so that a wait is no sign of a fault. */
  readonly awaitsPushes: boolean;
  /** By the machine's own connection IDs. */
  readonly streams: Map<ConnId, Stream>;
  /** The addresses at which the machine has given up a connection. If it dials again, it gets a new one. */
  readonly abandoned: Set<Address>;
  hasEnded: boolean;
};

/** A stream, which a state machine uses as if it were a connection of its own. */
export type Stream = {
  readonly lease: Lease;
  readonly conn: ConnId;
  readonly address: Address;
  connection: Connection;
  /** The stream's number on a multiplexed connection, or 0 until it has sent a frame there. */
  number: number;
  /** The features that the machine has been told of, or null before its `conn_open`. */
  announced: { readonly offer: string | undefined } | null;
  /** The frames that wait for the connection to open, or to prove that it is alive. */
  readonly unsent: Uint8Array[];
  /** The sent requests that await their response. Null once the server has state for the stream, which then cannot move. */
  replay: Uint8Array[] | null;
  /** True if the requests are repeated when the connection turns out to be dead. Otherwise the machine handles that. */
  mayRepeat: boolean;
  /** True if the machine has sent an offer or a notification. */
  hasUploaded: boolean;
  /** When to open the stream again, after the server has refused it. */
  retryAt: number;
  requests: number;
  /** The size of its frames in both directions, and whether the latest that it sent followed a transfer's. See `congestion.ts`. */
  bytes: number;
  isBehindTransfer: boolean;
  /** When the stream last received a frame, or began to wait for one. */
  activeAt: number;
};

export type PageRequest = {
  readonly lease: Lease;
  readonly op: OpId;
  readonly address: Address;
  readonly target: string;
  readonly timeoutMs: number;
  /** The time for which the server has been silent, and the time since the request, without our own pauses. */
  silentMs: number;
  waitedMs: number;
  /** True if the request is repeated when its connection is lost, because that was open before. */
  mayRepeat: boolean;
};

export type Connection = StreamSelection & {
  readonly conn: ConnId;
  readonly address: Address;
  /** The caller that has dialled. */
  readonly caller: Caller;
  /** Null while the connection is being dialled. */
  opened: Extract<Event, { kind: "conn_open" }> | null;
  /** True while a dial waits for the server alone, and not for a proxy or the user, which have their own time limits. */
  isUpgrading: boolean;
  features: Features;
  readonly streams: Set<Stream>;
  lastStream: number;
  /** The pages that have not been requested yet, by target. Callers that want the same page share one request. */
  readonly queuedPages: Map<string, PageRequest[]>;
  /** By ID. A request that has timed out leaves its entry, which still counts towards the server's limit. */
  readonly sentPages: Map<number, PageRequest[]>;
  nextPage: number;
  /** The request for pages that was sent with the upgrade request. */
  earlyFrame: Uint8Array | null;
  /** The number of `Reset` requests that await their response. */
  resets: number;
  /** True if the server may have closed the connection without our noticing, or a transfer may have congested it. */
  isUnconfirmed: boolean;
  /** True from the timeout of a page until the next frame. The connection then gets no new users. */
  isStalled: boolean;
  isParked: boolean;
  /** The server's peers, until they have been dialled. */
  peers: readonly Address[];
  /** A caller that is going to use the server's peers, if there are at most `max`. */
  peersWanted: { readonly caller: Caller; readonly max: number } | null;
  /** When the connection last received a frame, and when it last carried a large one in either direction. */
  activeAt: number;
  bulkAt: number;
  /** The caller of the latest transfer, and whether a transfer has delayed others. See `congestion.ts`. */
  bulkCaller: Caller | null;
  isCongested: boolean;
  /** How long the current probe has been waiting, without our own pauses. */
  probe: { waitedMs: number; checkedAt: number } | null;
};

export type CachedName = {
  /** The result of the latest lookup that had one. */
  addresses: readonly Address[];
  /** When the latest lookup ended. */
  resolvedAt: number;
  isResolving: boolean;
  /** True if the latest lookup failed or was slow. */
  isFailing: boolean;
  waiting: { readonly lease: Lease; readonly op: OpId; readonly until: number }[];
};

export type NameQuery = { readonly name: string; readonly port: number | undefined };

export type PoolAction =
  | { readonly kind: "dial"; readonly conn: ConnId; readonly address: Address; readonly caller: Caller }
  | { readonly kind: "send"; readonly conn: ConnId; readonly bytes: Uint8Array }
  | { readonly kind: "close"; readonly conn: ConnId }
  /** Allows the server to close the connection if it needs the slot. */
  | { readonly kind: "mark_idle"; readonly conn: ConnId }
  /** The server has announced these cluster keys in a session in which it has authenticated. */
  | { readonly kind: "trust_keys"; readonly conn: ConnId; readonly keys: readonly KeyId[] }
  /** Fetches a page over HTTP. The response goes directly to the lease. */
  | { readonly kind: "http_get"; readonly page: PageRequest; readonly timeoutMs: number }
  /** Completes with `handleLookup`. */
  | { readonly kind: "look_up"; readonly query: NameQuery; readonly caller: Caller }
  | { readonly kind: "deliver"; readonly lease: Lease; readonly event: Event };

export type ConnectionPool = {
  readonly features: Features;
  readonly memory: ServerMemory;
  /** Oldest first. */
  readonly connections: Map<ConnId, Connection>;
  /** When each server was last found to be without the `multiplex` feature. */
  readonly olderAt: Map<Address, number>;
  /** True once any server has had the feature. */
  hasMultiplexed: boolean;
  readonly names: Map<string, CachedName>;
  nextConn: number;
  /** The time of the current input. Every function appends to `actions`, which the caller drains. */
  now: number;
  readonly actions: PoolAction[];
  /** When the timeouts of pages were last advanced. */
  tickedAt: number;
  wakeAt: number;
};

export function deliver({ actions }: ConnectionPool, lease: Lease, event: Event): void {
  if (!lease.hasEnded) actions.push({ kind: "deliver", lease, event });
}

export function scheduleWake(pool: ConnectionPool, at: number): void {
  pool.wakeAt = Math.min(pool.wakeAt, at);
}
