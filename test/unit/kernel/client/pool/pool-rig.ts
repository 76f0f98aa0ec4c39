/**
 * Wires the real pool driver to real stream servers in memory. Nothing moves until a test calls `deliver`, `settle` or
 * `advance`. The node behind the server responds to a request with its label, and to a page with its target and `version`.
 */
import { createPoolDriver } from "../../../../../adapters/runtime/pool-driver.ts";
import { createStreamServer } from "../../../../../adapters/runtime/stream-server.ts";
import { createConnectionPool } from "../../../../../kernel/client/pool/connection-pool.ts";
import { createServerMemory } from "../../../../../kernel/client/pool/server-memory.ts";
import { utf8Decode, utf8Encode } from "../../../../../kernel/core/base/text.ts";
import { parseFeaturesHeader } from "../../../../../kernel/core/features/handshake-header.ts";
import {
  decodeControlFrame,
  isControlFrame,
} from "../../../../../kernel/core/wire/messages/control-frames.ts";
import { decodeFrame, encodeFrame } from "../../../../../kernel/core/wire/messages/frame-codec.ts";

export const ADDRESS = "10.0.0.1:24783";
export const OTHER_ADDRESS = "10.0.0.2:24783";
/** The feature headers of a current server, and of older ones with and without `reset`. */
export const [CURRENT, WITH_RESET, WITHOUT_RESET] = ["reset, multiplex", "reset", "votes"];

const PATH_PREFIX = "/a/";
export const request = (label, id = 1) =>
  encodeFrame({ kind: "request", id, request: { type: "GetIndexAt", path: PATH_PREFIX + label } });
export const response = (text, id = 1) =>
  encodeFrame({ kind: "response", id, response: { type: "Error", text } });
/** The notification that precedes every offer. */
export const OFFER = encodeFrame({
  kind: "notification",
  notification: { type: "PublishImage", image: "0".repeat(64) },
});

/** Returns the label of a request or response, and otherwise the type of the message. */
export function labelOf(bytes) {
  if (isControlFrame(bytes)) {
    const { kind, stream, targets } = decodeControlFrame(bytes);
    return [kind, stream ?? targets ?? []].flat().join(" ");
  }
  const { message } = decodeFrame(bytes);
  const body = message[message.kind];
  return body.path?.slice(PATH_PREFIX.length) ?? body.text ?? body.type;
}

export class PoolRig {
  now = 0;
  /** The next page shows this number. */
  version = 0;
  /** While false, requests and pages collect in `held`. */
  isResponding = true;
  readonly held = [];
  /** Responses that replace the default, by target. */
  readonly pages = new Map();
  peers = [];
  hasCapacity = true;
  /** Every socket that the pool has dialled. `sent` has the labels of the client's frames. */
  readonly sockets = [];
  /** The connections and streams that the node has accepted. */
  readonly accepted = new Set();
  readonly httpRequests = [];
  readonly lookups = [];
  readonly trusted = [];
  readonly pool = createConnectionPool(parseFeaturesHeader(CURRENT), createServerMemory());
  readonly driver;
  readonly #offer;
  readonly #servers = new Map();
  readonly #deferred = [];
  #alarm = null;

  constructor(offer = CURRENT) {
    this.#offer = offer;
    const socketOf = (conn) => this.sockets.find((each) => each.conn === conn);
    this.driver = createPoolDriver(this.pool, {
      clock: {
        now: () => ({ mono: this.now, wall: 0 }),
        setAlarm: (at, ring) => (this.#alarm = { at, ring }),
      },
      defer: (run) => this.#deferred.push(run),
      dial: (conn, address, caller) => {
        const queues = { sent: [], toServer: [], toClient: [] };
        this.sockets.push({ conn, address, caller, state: "dialling", isParked: false, ...queues });
        this.driver.receive({ kind: "upgrading", conn, isUpgrading: true });
      },
      send(conn, bytes) {
        const socket = socketOf(conn);
        if (socket.state !== "open") throw new Error(`sent ${labelOf(bytes)} on a ${socket.state} socket`);
        socket.isParked = false;
        socket.sent.push(labelOf(bytes));
        socket.toServer.push(bytes);
      },
      close: (conn) => this.lose(socketOf(conn), "asked"),
      markIdle: (conn) => (socketOf(conn).isParked = true),
      trustKeys: (_, keys) => this.trusted.push(keys),
      lookUp: ({ name, port }, _, done) => this.lookups.push({ name, port, done }),
    });
  }

  get states() {
    return this.sockets.map(({ state }) => state);
  }

  /** Starts a state machine. `seen` summarises its `events`. */
  machine({ caller = this, ...options } = {}) {
    const [events, seen] = [[], []];
    const lease = this.driver.lease(caller, {
      ...options,
      feed: (event) => void (events.push(event), seen.push(summaryOf(event))),
      getOverHttp: (_, target, timeoutMs, done) => this.httpRequests.push({ target, timeoutMs, done }),
    });
    let ops = 0;
    const emit = (effect) => (lease.submit([effect]), machine);
    const machine = {
      events,
      seen,
      lease,
      dial: (more = {}) => emit({ kind: "dial", conn: 7, address: ADDRESS, ...more }),
      send: (bytes, conn = 7) => emit({ kind: "send_frame", conn, bytes }),
      ask: (label, conn = 7) => machine.send(request(label), conn),
      close: (conn = 7) => emit({ kind: "close", conn }),
      get: (path, more = {}) => emit({ kind: "http_get", op: ++ops, address: ADDRESS, path, ...more }),
      resolve: (name, port) => emit({ kind: "resolve", op: ++ops, name, port }),
      end: () => (lease.end(), machine),
    };
    return machine;
  }

  /** Starts a machine whose stream is open, and forgets its `conn_open`. */
  connected(options = {}) {
    const machine = this.machine(options).dial();
    this.settle();
    machine.seen.length = 0;
    return machine;
  }

  /** Completes a dial. With `key`, both sides authenticate. */
  accept(socket = this.sockets.at(-1), { offer = this.#offer, key = null } = {}) {
    const { conn, address } = socket;
    const early = this.driver.earlyFrameOf(conn);
    socket.state = "open";
    socket.server = this.#serverWith(offer);
    const opened = { kind: "conn_open", address };
    const [user, cluster] =
      key === null ? [] : [{ proof: { by: "user", keys: [] } }, { proof: { by: "cluster", key } }];
    socket.server.receive({ ...opened, conn: conn + 1, side: "accepted", offer: CURRENT, ...user });
    if (early !== null) socket.sent.push(`early ${labelOf(early)}`);
    if (early !== null && offer === CURRENT) socket.toServer.push(early);
    this.driver.receive({ ...opened, conn, side: "dialled", offer: offer ?? undefined, ...cluster });
    return socket;
  }

  /** Ends a socket at both sides, or fails its dial. */
  lose(socket = this.sockets.at(-1), why = "broken", declinedWith?: number) {
    if (socket.state === "closed") return;
    socket.state = "closed";
    socket.toServer.length = socket.toClient.length = 0;
    socket.server?.receive({ kind: "conn_closed", conn: socket.conn + 1, why });
    this.driver.receive({ kind: "conn_closed", conn: socket.conn, why, declinedWith });
  }

  /** Passes a frame directly to the client. */
  push(bytes, { conn } = this.sockets.at(-1)) {
    this.driver.receive({ kind: "frame", conn, bytes });
  }

  /** Ends the turn of the machines, so that their pages are sent. */
  flush() {
    for (const run of this.#deferred.splice(0)) run();
  }

  /** Delivers the next frame in one direction, `toServer` or `toClient`. */
  deliver(socket, direction) {
    const bytes = socket[direction].shift();
    if (bytes === undefined) return;
    if (direction === "toClient") this.push(bytes, socket);
    else socket.server.receive({ kind: "frame", conn: socket.conn + 1, bytes });
  }

  /** Accepts every dial and delivers every frame, without the passage of time. */
  settle() {
    for (;;) {
      this.flush();
      const socket = this.sockets.find(
        ({ state, toServer, toClient }) => state === "dialling" || toServer.length + toClient.length > 0,
      );
      if (socket === undefined) return;
      if (socket.state === "dialling") this.accept(socket);
      while (socket.toServer.length > 0) this.deliver(socket, "toServer");
      while (socket.toClient.length > 0) this.deliver(socket, "toClient");
    }
  }

  /** Sends the held responses, and settles. */
  release() {
    this.isResponding = true;
    for (const respond of this.held.splice(0)) respond();
    this.settle();
  }

  /** Lets time pass and alarms ring. No frame is delivered. */
  advance(ms) {
    const until = this.now + ms;
    this.flush();
    while (this.#alarm !== null && this.#alarm.at <= until) {
      const { at, ring } = this.#alarm;
      [this.now, this.#alarm] = [Math.max(this.now, at), null];
      ring();
    }
    this.now = until;
  }

  #serverWith(offer) {
    if (this.#servers.has(offer)) return this.#servers.get(offer);
    const socketOf = (conn) => this.sockets.find((each) => each.conn + 1 === conn && each.state === "open");
    const whenResponding = (respond) => (this.isResponding ? respond() : this.held.push(respond));
    const conns = new Map();
    const server = createStreamServer(parseFeaturesHeader(offer ?? undefined), {
      peers: () => this.peers,
      reserveStreams: () => this.hasCapacity,
      sockets: {
        send: (conn, bytes) => socketOf(conn)?.toClient.push(bytes),
        close: (conn) => this.lose(socketOf(conn), "closed"),
      },
      feed: ({ kind, conn, bytes }) => {
        if (kind === "conn_open") this.accepted.add(conns.set(conn, []).get(conn));
        if (kind === "conn_closed") this.accepted.delete(conns.get(conn));
        if (kind !== "frame") return;
        const [label, { message }] = [labelOf(bytes), decodeFrame(bytes)];
        conns.get(conn).push(label);
        if (message.kind === "request")
          whenResponding(() => server.links.send(conn, response(label, message.id)));
      },
      getPage: (_conn, _proof, target, respond) => {
        const page = this.pages.get(target) ?? {
          status: 200,
          body: utf8Encode(`${target} v${this.version}`),
        };
        whenResponding(() => respond(page));
      },
    });
    this.#servers.set(offer, server);
    return server;
  }
}

function summaryOf(event) {
  if (event.kind === "conn_open") return "open";
  if (event.kind === "conn_closed") return `closed: ${event.why}`;
  if (event.kind === "frame") return labelOf(event.bytes);
  if (event.kind === "resolved") return event.addresses.join();
  if (event.kind !== "http_got") return event.kind;
  if (event.body !== null) return utf8Decode(event.body);
  return event.timedOut ? "timed out" : `failed: ${event.status ?? "no status"}`;
}
