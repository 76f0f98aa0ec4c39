/**
 * Runs the kernel's connection pool (`kernel/client/pool/connection-pool.ts`) on real WebSockets. Neither they nor the timer
 * keep the process alive. The alarm of a running state machine does.
 */
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { ServerMemory } from "../../../kernel/client/pool/server-memory.ts";
import type { Features } from "../../../kernel/core/features/feature.ts";
import type { ConnId } from "../../../kernel/core/model/ids.ts";
import type { Dialler } from "../../net/tls/dialler.ts";
import { type WebSocketLinks, createWebSocketLinks } from "../../net/websocket/transport.ts";
import { now } from "../../runtime/clock.ts";
import {
  closeIdleConnections,
  type ConnectionPool,
  type Lease,
  createConnectionPool,
  stepWithPool,
  endLease,
  leaseOf,
  handleIdleEvent,
  nextSweepAt,
  sweepPool,
} from "../../../kernel/client/pool/connection-pool.ts";
import type { Event } from "../../../kernel/boundary/event.ts";
import type { Machine, ConnectionPort } from "../../runtime/ports.ts";

/** One machine's view of the pool. The driver must run `step` in place of the machine's own, and call `end` afterwards. */
export type SocketLease = { readonly step: Machine["step"]; readonly links: ConnectionPort; end(): void };

export class PooledSockets {
  readonly #pool: ConnectionPool;
  readonly #drivers = new Map<Lease, (event: Event) => void>();
  #links: WebSocketLinks | null = null;
  #sweep: { readonly at: number; readonly timer: NodeJS.Timeout } | null = null;

  constructor(features: Features, memory: ServerMemory) {
    this.#pool = createConnectionPool(features, memory);
  }

  /** @param dialler  opens this machine's new connections, and reports their errors to its user */
  lease(machine: Machine, dialler: Dialler | undefined, feed: (event: Event) => void): SocketLease {
    const lease: Lease = new Map();
    this.#drivers.set(lease, feed);
    return {
      step: (event, at) => stepWithPool(this.#pool, lease, (next) => machine.step(next, at), event, at),
      links: {
        dial: (conn, address, tls) => (this.#links ??= this.#createLinks()).dial(conn, address, tls, dialler),
        send: (...frame) => this.#links?.send(...frame),
        close: (conn) => this.#links?.close(conn),
      },
      end: () => {
        this.#drivers.delete(lease);
        this.#perform(endLease(this.#pool, lease, now().mono, false));
      },
    };
  }

  closeIdle(): void {
    this.#perform(closeIdleConnections(this.#pool, now().mono));
  }

  #createLinks(): WebSocketLinks {
    const route = (event: Extract<Event, { conn: ConnId }>): void => {
      const lease = leaseOf(this.#pool, event.conn);
      if (lease === null) this.#perform(handleIdleEvent(this.#pool, event, now().mono));
      else this.#drivers.get(lease)?.(event);
    };
    return createWebSocketLinks({
      localHost: "0.0.0.0",
      features: this.#pool.features,
      isPooled: true,
      events: {
        open: (conn, address, side, offer) => route({ kind: "conn_open", conn, address, side, offer }),
        arriving: (conn) => route({ kind: "arriving", conn }),
        frame: (conn, bytes) => route({ kind: "frame", conn, bytes }),
        closed: (conn, why) => route({ kind: "conn_closed", conn, why }),
      },
    });
  }

  /** Performs the effects on idle connections, and schedules the next sweep. */
  #perform(effects: readonly Effect[]): void {
    for (const effect of effects) {
      if (effect.kind === "send_frame") this.#links?.send(effect.conn, effect.bytes);
      if (effect.kind === "close") this.#links?.close(effect.conn);
    }
    if (this.#pool.connections.size === 0) {
      clearTimeout(this.#sweep?.timer);
      this.#links?.closeAll();
      [this.#links, this.#sweep] = [null, null];
    }
    const at = nextSweepAt(this.#pool);
    if (at >= (this.#sweep?.at ?? Infinity)) return;
    const sweep = (): void => {
      const due = sweepPool(this.#pool, now().mono);
      this.#sweep = null;
      this.#perform(due.effects);
      for (const conn of due.parked) this.#links?.markIdle(conn);
    };
    clearTimeout(this.#sweep?.timer);
    this.#sweep = { at, timer: setTimeout(sweep, Math.max(1, at - now().mono)).unref() };
  }
}
