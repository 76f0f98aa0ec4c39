/**
 * Runs the connection pool (`adapters/runtime/pool-driver.ts`) on real WebSockets. Neither open sockets nor the pool's timer
 * keep the process alive. The alarm of a running state machine does.
 */
import { createConnectionPool } from "../../../kernel/client/pool/connection-pool.ts";
import type { ServerMemory } from "../../../kernel/client/pool/server-memory.ts";
import type { NameQuery } from "../../../kernel/client/pool/state.ts";
import type { Features } from "../../../kernel/core/features/feature.ts";
import type { Address, ConnId } from "../../../kernel/core/model/ids.ts";
import type { Dialler } from "../../net/tls/dialler.ts";
import { type WebSocketLinks, createWebSocketLinks } from "../../net/websocket/transport.ts";
import { createClock } from "../../runtime/clock.ts";
import {
  createPoolDriver,
  type PoolDriver,
  type PoolLease,
  type PoolUser,
} from "../../runtime/pool-driver.ts";

export type SocketCaller = {
  /** Opens the caller's new connections, and reports their errors to its user. */
  readonly dialler: Dialler | undefined;
  /** Aborted when the caller ends. */
  readonly signal: AbortSignal;
  lookUp(query: NameQuery, done: (addresses: readonly Address[]) => void): void;
};

export class PooledSockets {
  readonly #features: Features;
  readonly #driver: PoolDriver<SocketCaller>;
  /** Only the dialler that has authenticated a server may learn further keys from it. */
  readonly #dialled = new Map<ConnId, { readonly address: Address; readonly dialler: Dialler | undefined }>();
  readonly #callers = new WeakSet<SocketCaller>();
  #links: WebSocketLinks | null = null;

  constructor(features: Features, memory: ServerMemory) {
    this.#features = features;
    this.#driver = createPoolDriver(createConnectionPool(features, memory), {
      clock: createClock(Date.now, "unreferenced"),
      dial: (conn, address, { dialler }) => {
        this.#dialled.set(conn, { address, dialler });
        (this.#links ??= this.#createLinks()).dial(conn, address, false, dialler);
      },
      send: (conn, bytes) => this.#links?.send(conn, bytes),
      close: (conn) => {
        this.#links?.close(conn);
        this.#forget(conn);
      },
      markIdle: (conn) => this.#links?.markIdle(conn),
      trustKeys: (conn, keys) => {
        const origin = this.#dialled.get(conn);
        origin?.dialler?.acceptsKeys?.(origin.address, keys.join(" "));
      },
      lookUp: (query, caller, done) => caller.lookUp(query, done),
      defer: (run) => void setImmediate(run),
    });
  }

  lease(caller: SocketCaller, user: PoolUser): PoolLease {
    if (!this.#callers.has(caller))
      caller.signal.addEventListener("abort", () => this.#driver.endCaller(caller), { once: true });
    this.#callers.add(caller);
    return this.#driver.lease(caller, user);
  }

  closeIdle(): void {
    this.#driver.closeIdle();
  }

  #forget(conn: ConnId): void {
    if (!this.#dialled.delete(conn) || this.#dialled.size > 0) return;
    this.#links?.closeAll();
    this.#links = null;
  }

  #createLinks(): WebSocketLinks {
    const { receive, earlyFrameOf } = this.#driver;
    return createWebSocketLinks({
      localHost: "0.0.0.0",
      features: this.#features,
      isPooled: true,
      earlyFrameOf,
      events: {
        upgrading: (conn, isUpgrading) => receive({ kind: "upgrading", conn, isUpgrading }),
        open: (conn, address, side, offer, proof) =>
          receive({ kind: "conn_open", conn, address, side, offer, ...(proof && { proof }) }),
        arriving: (conn) => receive({ kind: "arriving", conn }),
        frame: (conn, bytes) => receive({ kind: "frame", conn, bytes }),
        closed: (conn, why, declinedWith) => {
          this.#forget(conn);
          receive({ kind: "conn_closed", conn, why, declinedWith });
        },
      },
    });
  }
}
