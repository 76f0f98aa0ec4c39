/**
 * Connects a simulated process to the network through the code that production uses: a server through its stream acceptor,
 * and a client through its connection pool. Invariants and traces therefore see streams as connections, and pages as
 * HTTP requests. A process without a feature header, such as 0.6.12 or a custom protocol, uses the network directly.
 */
import { createPoolDriver, type PoolLease } from "../../../adapters/runtime/pool-driver.ts";
import type { Clock, Ports } from "../../../adapters/runtime/ports.ts";
import { createStreamServer } from "../../../adapters/runtime/stream-server.ts";
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { Event } from "../../../kernel/boundary/event.ts";
import type { AuthProof, KeyId } from "../../../kernel/boundary/security-mode.ts";
import { createConnectionPool } from "../../../kernel/client/pool/connection-pool.ts";
import { createServerMemory } from "../../../kernel/client/pool/server-memory.ts";
import { parseFeaturesHeader } from "../../../kernel/core/features/handshake-header.ts";
import type { ConnId } from "../../../kernel/core/model/ids.ts";
import type { PageCallback } from "../network/network.ts";
import type { Process } from "./host-types.ts";

/** A process that runs several state machines gives each a range of this many connection IDs, and so a lease of its own. */
export const CONNS_PER_MACHINE = 2 ** 20;

export type NetworkPorts = Pick<Ports, "links" | "pages" | "names">;

export type Multiplexer = {
  readonly links: Ports["links"];
  /** Returns the effects of a step that remain for the driver. */
  submit(effects: readonly Effect[]): readonly Effect[];
  /** Passes on any event of the process. */
  receive(event: Event): void;
  readonly earlyFrameOf?: (conn: ConnId) => Uint8Array | null;
};

export type MultiplexerHost = NetworkPorts & {
  readonly clock: Clock;
  readonly feed: (event: Event) => void;
  readonly defer: (run: () => void) => void;
  readonly trustKeys: (keys: readonly KeyId[], isAuthenticated: boolean) => void;
  readonly servePage: (target: string, proof: AuthProof | undefined, done: PageCallback) => void;
};

export function createMultiplexer(process: Process, isServer: boolean, host: MultiplexerHost): Multiplexer {
  if ((process.offer ?? "") === "") return { links: host.links, submit: (all) => all, receive: host.feed };
  return isServer ? multiplexServer(process, host) : multiplexClient(process, host);
}

function multiplexServer(process: Process, { links, feed, servePage }: MultiplexerHost): Multiplexer {
  const server = createStreamServer(parseFeaturesHeader(process.offer), {
    sockets: links,
    feed,
    peers: () => process.peers?.() ?? [],
    reserveStreams: () => true,
    getPage: (_, proof, target, respond) =>
      servePage(target, proof ?? undefined, (body, date, { status, machine } = {}) =>
        respond({
          status: status ?? 404,
          body,
          ...(date !== undefined && { date }),
          ...(machine && { machine }),
        }),
      ),
  });
  return {
    links: server.links,
    submit: (all) => all,
    receive(event) {
      const { kind } = event;
      if (kind === "conn_open" || kind === "frame" || kind === "conn_closed" || kind === "arriving")
        return server.receive(event);
      if (kind === "security_changed") server.announceKeys(event.security.keys);
      feed(event);
    },
  };
}

function multiplexClient(process: Process, host: MultiplexerHost): Multiplexer {
  const { links, pages, names, feed } = host;
  const pool = createConnectionPool(
    parseFeaturesHeader(process.offer),
    process.memory ?? createServerMemory(),
  );
  const authenticated = new Set<ConnId>();
  const driver = createPoolDriver(pool, {
    clock: host.clock,
    defer: host.defer,
    dial(conn, address) {
      links.dial(conn, address);
      driver.receive({ kind: "upgrading", conn, isUpgrading: true });
    },
    send: (conn, bytes) => links.send(conn, bytes),
    close: (conn) => links.close(conn),
    markIdle: () => {},
    trustKeys: (conn, keys) => host.trustKeys(keys, authenticated.has(conn)),
    lookUp: ({ name, port }, _, done) => names.resolve(name, done, port),
  });
  const leases = new Map<number, PoolLease>();

  function leaseOf(conn: ConnId | 0): PoolLease {
    const machine = Math.floor(conn / CONNS_PER_MACHINE);
    const lease =
      leases.get(machine) ??
      driver.lease(process, {
        feed,
        getOverHttp: (address, target, _, done) => pages.get(address, target, done),
      });
    leases.set(machine, lease);
    return lease;
  }

  return {
    links,
    earlyFrameOf: driver.earlyFrameOf,
    submit: (all) => all.flatMap((effect) => leaseOf("conn" in effect ? effect.conn : 0).submit([effect])),
    receive(event) {
      const { kind } = event;
      if (kind === "conn_open" && event.proof !== undefined) authenticated.add(event.conn);
      if (kind === "conn_closed") authenticated.delete(event.conn);
      if (kind === "conn_open" || kind === "frame" || kind === "conn_closed" || kind === "arriving")
        driver.receive(event);
      else feed(event);
    },
  };
}
