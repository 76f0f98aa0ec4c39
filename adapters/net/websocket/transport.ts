/**
 * WebSocket transport, compatible with 0.6.12: each message is one unfragmented binary frame, with no subprotocol and
 * no extensions.
 *
 * Liveness and backpressure are transport concerns, so they are handled here and not in the kernel. We send the pings
 * that a 0.6.12 peer expects, close silent connections, and stop reading from a socket whose responses are piling up.
 *
 * A watcher stays connected indefinitely and cannot be evicted, so it must not hold a slot that a command needs. With its
 * first `Watch` request, a connection moves from the connection limiters to a separate, server-wide budget.
 */
import type { IncomingMessage } from "node:http";
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { TLSSocket } from "node:tls";
import { WebSocket, WebSocketServer } from "ws";
import { DEFAULT_LIMITS } from "../../../kernel/boundary/config.ts";
import type { CloseReason, ConnectionRefusal, ConnSide } from "../../../kernel/boundary/event.ts";
import {
  featuresResponseHeader,
  FEATURES_HEADER,
  formatFeaturesHeader,
  parseFeaturesHeader,
} from "../../../kernel/core/features/handshake-header.ts";
import type { Features } from "../../../kernel/core/features/feature.ts";
import type { AuthProof } from "../../../kernel/boundary/security-mode.ts";
import type { Address, ConnId } from "../../../kernel/core/model/ids.ts";
import { keepAfterAbort } from "../abort.ts";
import { formatAddress, networkOf, unmapIPv4, splitAddress } from "../address.ts";
import { type ConnectionSlot, createConnectionLimiter } from "../tcp/connection-limiter.ts";
import { bytesSentOf } from "../tcp/socket-internals.ts";
import { dialSocket, earlyFrameOf, FRAGMENTS_MAX, featureOfferOf } from "./dial.ts";
import {
  BLOCKS_RESPONSE_BYTES_MAX,
  FRAME_BYTES_MAX,
  LARGE_RESPONSE_BYTES_MAX,
  LONG_RESPONSE_BYTES_MAX,
} from "../../../kernel/core/wire/limits.ts";
import { isWatchRequest } from "../../../kernel/core/wire/messages/watch-types.ts";
import { coalesceTlsRecords } from "./coalesce-tls-records.ts";
import { enableDirectReads } from "./direct-reads.ts";
import { freeSentFrame } from "../../process/frame-transfer.ts";
import { createMessageQueue } from "./fair-message-queue.ts";
import {
  chargeMessage,
  createBudget,
  dropMessage,
  isOverBudget,
  PARTIAL_ALLOWANCE_BYTES,
  type PartialMessage,
} from "./partial-messages.ts";
import { rawSocketOf } from "../tcp/raw-socket.ts";
import { replyAndClose } from "../http/reply-and-close.ts";
import { upgradeRejectionOf } from "./origin-check.ts";
import { plainBytes } from "../../process/io/buffer-to-uint8array.ts";
import type { ConnectionPort } from "../../runtime/ports.ts";
import { isHandshakeTimeout } from "../tls/connect.ts";
import {
  type Dialler,
  learnClusterKeys,
  plaintextHeadersOf,
  shouldRetryRequest,
  type TlsSession,
} from "../tls/dialler.ts";
import { checkKeepalive, createPonger, IDLE_PING, type Keepalive, resumeKeepalive } from "./keepalive.ts";

const CLOSE_GRACE_MS = 1_000; // A busy 0.6.12 client may need this long to register a new connection.
const PING_MS = 1_000; // The interval at which connections are examined.
const HANDSHAKE_TIMEOUT_MS = 3_000; // Allows for two retransmissions of a lost SYN.
const SEND_QUEUE_BYTES = 512 * 1024; // With more queued than this, we stop reading new requests.
const SEND_QUEUE_FRAMES = 64; // A separate limit, because each frame has a memory overhead.
/**
 * A multiplexed connection may carry blocks in both directions, and would deadlock if both sides stopped reading. The client
 * therefore continues beyond anything that a server requests at once.
 */
const MULTIPLEXED_QUEUE_SCALE = 256;
const RESPONSE_HEADER_BYTES = 1_024; // Upper bound on the headers that precede the blocks in a response.
const CONNECTIONS_MAX = 1_000; // The same connection limit as in 0.6.12.
const ADDRESS_SHARES = 8; // It takes this many addresses to use up all connection slots.
const PER_ADDRESS_MIN = 32; // The per-address limit never drops below this.
const FREE_STREAMS = 2; // A connection's own slot covers a watch and a read.
const CONTROL_HEAD_BYTES = 6; // Header size of a masked ping or pong frame.
const PARTIAL_BYTES_MAX = 16 * 1024 * 1024; // Shared limit for partial messages beyond their allowance.
const INDEX_BYTES_MAX = 160 * 1024 * 1024; // Shared limit when an index is expected: 1.5 times the largest message.
const INDEX_WAIT_MS = 90_000; // After this time, no download still waits for a requested index.

export type LinkEvents = {
  /**
   * Called when a connection is established.
   *
   * @param offer  the protocol features that the remote side listed in its header
   * @param proof  the remote side's authentication within its TLS session, or null if it has none
   */
  readonly open: (
    conn: ConnId,
    address: Address,
    side: ConnSide,
    offer: string | undefined,
    proof: AuthProof | null,
  ) => void;
  /** Called periodically while a large message is still being received. */
  readonly arriving?: (conn: ConnId) => void;
  readonly frame: (conn: ConnId, bytes: Uint8Array) => void;
  /** @param declinedWith  set if a dial reached a server that did not upgrade: its HTTP status, or 0 if it sent none */
  readonly closed: (conn: ConnId, why: CloseReason, declinedWith?: number) => void;
  /** Called when a dial starts or stops waiting for the response to its upgrade request. */
  readonly upgrading?: (conn: ConnId, isUpgrading: boolean) => void;
  /** Called for each upgrade that is refused because of a connection limit. */
  readonly refused?: (refusal: ConnectionRefusal) => void;
};

export type WebSocketLinks = Omit<ConnectionPort, "dial"> & {
  dial(conn: ConnId, address: Address, tls?: boolean, dialler?: Dialler): void;
  /** Allows the server to close the connection if it needs the slot. The next message revokes that. */
  markIdle(conn: ConnId): void;
  /** Gives each further stream of an accepted connection a slot. Returns false if the limits do not allow that many. */
  reserveStreams(conn: ConnId, count: number): boolean;
  /** Returns the stream under a connection, or null if it has closed. */
  socketOf(conn: ConnId): Duplex | null;
  /**
   * Accepts an HTTP upgrade of the path `/`. Any request that is not one of our WebSockets gets an HTTP error.
   *
   * @param tcpSlot  the connection's slot in the limiter of the listening socket, if that has one
   * @param proof  the remote side's authentication, already verified
   */
  upgrade(
    request: IncomingMessage,
    socket: Duplex,
    head: Buffer,
    tcpSlot?: ConnectionSlot,
    proof?: AuthProof | null,
  ): void;
  /**
   * Returns how long to wait before closing connections. A 0.6.12 client crashes if it is disconnected right after the
   * handshake.
   */
  closeGraceMs(): number;
  closeAll(): void;
  count(): number;
};

export type LinkOptions = {
  /** The source address of outgoing connections, which lets peers distinguish several servers on one machine. */
  readonly localHost: string;
  /** Maximum number of incoming connections. */
  readonly connectionsMax?: number;
  /** Maximum number of watching connections that are exempt from `connectionsMax`. */
  readonly watchersMax?: number;
  /** Returns true if an IP address is in the peer list. */
  readonly isPeer?: (address: string) => boolean;
  /** The protocol extensions that this side supports beyond 0.6.12. */
  readonly features: Features;
  /** Opens TLS sessions. If absent, all connections are in plaintext. */
  readonly dialler?: Dialler | undefined;
  /** Returns extra headers for the upgrade response to a client with this proof. */
  readonly headersFor?: (proof: AuthProof | null) => Readonly<Record<string, string>>;
  /** If true, an open connection outlives its dialler's signal, and does not keep the process alive. */
  readonly isPooled?: boolean;
  /** Returns a frame to send with the upgrade request. Only a server with the `multiplex` feature receives it. */
  readonly earlyFrameOf?: (conn: ConnId) => Uint8Array | null;
  readonly events: LinkEvents;
};

type WebSocketConnection = PartialMessage &
  Keepalive & {
    readonly socket: WebSocket;
    /** The stream under the WebSocket, once connected. We cork it so that each event loop iteration makes one write. */
    wire: Duplex | null;
    /** The TCP socket. It is the same object as `wire` unless TLS is in use. */
    raw: Socket | null;
    corked: boolean;
    /** Number of frames that are queued for sending. */
    unsent: number;
    /** Queued bytes that do not count towards the send queue limit (see `exemptBytesOf`). */
    exemptBytes: number;
    readonly conn: ConnId;
    /** The remote host. Incoming IPv6 addresses are grouped by /64 prefix, since one machine may own the whole prefix. */
    readonly host: string;
    /** Total bytes sent on this connection when the ping timer last fired. */
    sentBytes: number;
    /**
     * A large message is expected until this time. Infinite for outgoing connections, on which messages are responses.
     */
    expectLargeUntil: number;
    /** The factor by which the limits of the send queue are raised. */
    queueScale: number;
    /** The slots of the streams beyond `FREE_STREAMS`. */
    readonly streamSlots: ConnectionSlot[];
    why: CloseReason;
    declinedWith?: number | undefined;
  };

export function createWebSocketLinks(options: LinkOptions): WebSocketLinks {
  const { events, localHost } = options;
  const localAddress = localHost === "0.0.0.0" || localHost === "::" ? undefined : localHost;
  const links = new Map<ConnId, WebSocketConnection>();
  const acceptor = new WebSocketServer({
    noServer: true,
    clientTracking: false,
    perMessageDeflate: false,
    maxPayload: FRAME_BYTES_MAX,
    maxFragments: FRAGMENTS_MAX,
    autoPong: false,
    handleProtocols: () => false,
  });
  const ownOffer = formatFeaturesHeader(options.features);
  // Only a client's pool multiplexes the connections that it dials.
  const diallingOffer = formatFeaturesHeader(
    options.features.filter((each) => each !== "multiplex" || options.isPooled === true),
  );
  const proofs = new WeakMap<IncomingMessage, AuthProof>();
  acceptor.on("headers", (headers, request) => {
    const response = featuresResponseHeader(featureOfferOf(request), ownOffer);
    if (response !== null) headers.push(`${FEATURES_HEADER}: ${response}`);
    const more = options.headersFor?.(proofs.get(request) ?? null) ?? {};
    for (const [name, value] of Object.entries(more)) headers.push(`${name}: ${value}`);
  });
  const connectionsMax = options.connectionsMax ?? CONNECTIONS_MAX;
  const limiter = createConnectionLimiter({
    connectionsMax,
    perAddressMax: Math.max(Math.ceil(connectionsMax / ADDRESS_SHARES), PER_ADDRESS_MIN),
    isPeer: options.isPeer,
    onRefused: events.refused,
  });
  const watchersMax = options.watchersMax ?? DEFAULT_LIMITS.watchersMax;
  const watchers = new Set<ConnId>();
  let accepted = 0;
  /** When we last accepted a connection from a client that offers no features, as 0.6.12 does. */
  let lastLegacyAcceptAt = Number.NEGATIVE_INFINITY;

  let lastPingRoundAt = performance.now();
  const pingTimer = setInterval(() => {
    const now = performance.now();
    // While this process did not run, it read nothing, so that time is not the peers' silence.
    const pausedMs = Math.max(0, now - lastPingRoundAt - 2 * PING_MS);
    lastPingRoundAt = now;
    for (const link of links.values()) {
      if (link.socket.readyState !== WebSocket.OPEN) continue;
      if (link.partialBytes > PARTIAL_ALLOWANCE_BYTES && now - link.lastSeenAt < PING_MS)
        events.arriving?.(link.conn);
      // The peer's messages are still waiting in our own queue, so do not count it as silent.
      if (messageQueue.has(link) && isReady(link)) link.lastSeenAt = now;
      const sentBytes = link.raw === null ? 0 : bytesSentOf(link.raw);
      // We have paused reading from this peer, but it is still consuming what we send, so it is alive.
      if (link.socket.isPaused && sentBytes > link.sentBytes) link.lastSeenAt = now;
      link.sentBytes = sentBytes;
      link.lastSeenAt = Math.min(now, link.lastSeenAt + pausedMs);
      const action = checkKeepalive(link, now);
      if (action === "close") terminate(link, "silent");
      else if (action === "ping") link.socket.ping();
    }
  }, PING_MS);
  pingTimer.unref();

  /** Returns true if the connection's send queue is within the given fraction of its limits. */
  function isSendQueueWithin(
    { socket, unsent, exemptBytes, queueScale }: WebSocketConnection,
    fraction: number,
  ): boolean {
    return (
      socket.bufferedAmount - exemptBytes <= SEND_QUEUE_BYTES * queueScale * fraction &&
      unsent <= SEND_QUEUE_FRAMES * queueScale * fraction
    );
  }

  /** Returns true if a response may be queued. A paused connection must first drain to half the limit. */
  function isReady(link: WebSocketConnection): boolean {
    return isSendQueueWithin(link, link.socket.isPaused ? 1 / 2 : 1);
  }

  /**
   * Holds incoming requests while a connection's send queue is full, because requests take less memory than their
   * responses would.
   */
  const messageQueue = createMessageQueue<WebSocketConnection>({
    process: ({ conn }, message) => events.frame(conn, plainBytes(message)),
    isReady,
    onEmpty: resumeReading,
    onOverflow: (link) => terminate(link, "broken"),
  });
  function resumeReading(link: WebSocketConnection): void {
    const { socket } = link;
    if (socket.isPaused && !messageQueue.has(link) && isReady(link)) socket.resume();
  }

  /**
   * Closes a connection at once and drops its queued messages. A paused socket is resumed, or it would never emit
   * `close`.
   */
  function terminate(link: WebSocketConnection, why: CloseReason): void {
    link.why = why;
    messageQueue.drop(link);
    const { socket, raw } = link;
    if (socket.isPaused) socket.resume();
    // Send a TCP reset. After a normal close, unread responses would stay in kernel memory for minutes.
    if (socket.bufferedAmount > 0) raw?.resetAndDestroy();
    socket.terminate();
  }

  let corked: WebSocketConnection[] = [];
  function cork(link: WebSocketConnection): void {
    if (link.corked || link.wire === null) return;
    link.corked = true;
    link.wire.cork();
    corked.push(link);
    if (corked.length === 1) setImmediate(uncorkAll);
  }
  function uncorkAll(): void {
    for (const link of corked) {
      link.corked = false;
      link.wire?.uncork();
    }
    corked = [];
  }

  // Shared memory budgets for incomplete messages that exceed the per-connection allowance: a small one for unsolicited
  // messages, and a large one for indexes.
  const unsolicitedBudget = createBudget(PARTIAL_BYTES_MAX);
  const indexBudget = createBudget(INDEX_BYTES_MAX);
  function setPartialBytes(link: WebSocketConnection, bytes: number): void {
    chargeMessage(link, bytes, link.expectLargeUntil > link.lastSeenAt ? indexBudget : unsolicitedBudget);
  }

  /**
   * Watches the raw stream. Any byte counts as a sign of life, because a large message may take longer than the silence
   * timeout.
   */
  function listen(link: WebSocketConnection, wire: Duplex): void {
    link.wire = wire;
    link.raw = rawSocketOf(wire);
    if (options.isPooled === true) {
      keepAfterAbort(wire);
      link.raw?.unref();
    }
    wire.on("error", () => {
      if (link.why === "closed") link.why = "broken"; // `ws` reports a reset as an ordinary close.
    });
    const countReceived = (bytes: number): void => {
      if (wire.destroyed) return;
      link.lastSeenAt = performance.now();
      setPartialBytes(link, link.partialBytes + bytes);
      if (!isOverBudget(link)) return;
      link.socket.once("close", dropMessage(link));
      terminate(link, "broken");
    };
    if (wire instanceof TLSSocket) coalesceTlsRecords(wire);
    else if (link.raw !== null) enableDirectReads(link.raw, countReceived);
    // Count received bytes before `ws` parses them. If they complete a message, the counter is then correctly reset to
    // zero afterwards.
    wire.prependListener("data", (bytes: Buffer) => countReceived(bytes.length));
  }

  function register(
    { conn, host }: Pick<WebSocketConnection, "conn" | "host">,
    socket: WebSocket,
    why: CloseReason,
    expectLargeUntil: number,
  ): WebSocketConnection {
    const link: WebSocketConnection = {
      socket,
      wire: null,
      raw: null,
      corked: false,
      unsent: 0,
      exemptBytes: 0,
      conn,
      host,
      lastSeenAt: performance.now(),
      pingedAt: performance.now(),
      isIdle: false,
      sentBytes: 0,
      partialBytes: 0,
      budget: unsolicitedBudget,
      expectLargeUntil,
      queueScale: 1,
      streamSlots: [],
      why,
    };
    links.set(conn, link);
    const control = (data: Buffer) =>
      setPartialBytes(link, link.partialBytes - data.length - CONTROL_HEAD_BYTES);
    socket.on("ping", control);
    socket.on("ping", () => (link.pingedAt = performance.now()));
    socket.on("ping", createPonger(socket));
    socket.on("pong", control);
    socket.on("message", (data, isBinary) => {
      setPartialBytes(link, 0);
      // Our protocol has no text frames. Ignore them, as 0.6.12 does.
      if (!isBinary || !Buffer.isBuffer(data)) return;
      resumeKeepalive(link);
      if (link.why === "asked") return; // `ws` continues to parse the data that it has already read.
      messageQueue.put(link, data);
      if (messageQueue.has(link)) socket.pause();
    });
    socket.on("error", (error) => {
      if (link.why === "closed") link.why = "broken";
      if (isHandshakeTimeout(error)) link.why = "silent";
    });
    socket.on("close", () => {
      setPartialBytes(link, 0);
      if (links.get(conn) !== link) return; // This socket has been replaced by a retry over TLS.
      links.delete(conn);
      watchers.delete(conn);
      for (const slot of link.streamSlots.splice(0)) slot.release();
      messageQueue.finish(link, () => events.closed(conn, link.why, link.declinedWith));
    });
    return link;
  }

  function dial(conn: ConnId, address: Address, tls: boolean, dialler: Dialler | undefined): void {
    let offer: string | undefined;
    let proved: AuthProof | null = null;
    let deadline: NodeJS.Timeout | undefined;
    const open = async (opener: Dialler): Promise<TlsSession> => {
      const session = await opener.open(address, localAddress);
      proved = session.proved;
      startHandshakeTimer();
      return session;
    };
    const session = tls && dialler !== undefined ? () => open(dialler) : null;
    // The TLS session and the tunnel have their own time limits, so the handshake timer starts once they are open.
    const tunnel = dialler?.tunnel;
    const socket = dialSocket({
      address,
      localAddress,
      offer: diallingOffer,
      headers: session === null ? plaintextHeadersOf(dialler) : {},
      remoteOffer: () => offer,
      earlyFrame: () => options.earlyFrameOf?.(conn) ?? null,
      session,
      tunnel:
        tunnel === undefined
          ? undefined
          : (to) => tunnel(to).then((opened) => (startHandshakeTimer(), opened)),
    });
    if (socket === null) {
      setImmediate(() => events.closed(conn, "refused"));
      return;
    }
    const link = register({ conn, host: splitAddress(address).host }, socket, "refused", Infinity);
    // This timeout covers the whole handshake. The timeout of `ws` would restart with every byte received.
    function startHandshakeTimer(): void {
      if (socket?.readyState !== WebSocket.CONNECTING) return;
      deadline = setTimeout(() => terminate(link, "silent"), HANDSHAKE_TIMEOUT_MS);
      events.upgrading?.(conn, true);
    }
    if (session === null && tunnel === undefined) startHandshakeTimer();
    else events.upgrading?.(conn, false);
    socket.on("error", ({ syscall }: NodeJS.ErrnoException) => {
      if (link.why === "refused" && deadline !== undefined && syscall !== "connect") link.declinedWith ??= 0;
    });
    socket.on("close", () => clearTimeout(deadline));
    socket.on("unexpected-response", (_, response) => {
      if (dialler !== undefined && shouldRetryRequest(dialler, address, response, tls))
        dial(conn, address, true, dialler);
      link.declinedWith = response.statusCode;
      terminate(link, "refused");
    });
    let wire: Duplex | null = null;
    socket.on("upgrade", (response) => {
      wire = response.socket;
      offer = featureOfferOf(response);
      if (session !== null) learnClusterKeys(dialler, address, response);
    });
    socket.on("open", () => {
      clearTimeout(deadline);
      if (wire !== null) listen(link, wire);
      if (options.isPooled === true && parseFeaturesHeader(offer).includes("multiplex"))
        link.queueScale = MULTIPLEXED_QUEUE_SCALE;
      link.why = "closed";
      link.lastSeenAt = performance.now();
      events.open(conn, address, "dialled", offer, proved);
    });
  }

  return {
    dial(conn, address, tls = false, dialler = options.dialler) {
      dial(conn, address, dialler?.wantsTls(address, tls) === true, dialler);
    },
    markIdle: (conn) => links.get(conn)?.socket.ping(IDLE_PING),
    relaxKeepalive(conn) {
      const link = links.get(conn);
      if (link?.socket.readyState !== WebSocket.OPEN) return;
      link.isIdle = true;
      link.pingedAt = performance.now();
      link.socket.ping(IDLE_PING);
    },
    reserveStreams(conn, count) {
      const link = links.get(conn);
      if (link === undefined) return false;
      const { streamSlots, raw } = link;
      for (const slot of streamSlots.splice(Math.max(0, count - FREE_STREAMS))) slot.release();
      if (streamSlots.length >= count - FREE_STREAMS) return true;
      const slot = limiter.acquire(unmapIPv4(raw?.remoteAddress ?? ""));
      return slot !== null && streamSlots.push(slot) > 0;
    },
    socketOf: (conn) => links.get(conn)?.wire ?? null,
    send(conn, bytes, sent, requestsIndex) {
      const link = links.get(conn);
      if (link === undefined || link.socket.readyState !== WebSocket.OPEN) return;
      const { socket } = link;
      if (requestsIndex === true)
        link.expectLargeUntil = Math.max(link.expectLargeUntil, performance.now() + INDEX_WAIT_MS);
      resumeKeepalive(link);
      cork(link);
      const exemptBytes = exemptBytesOf(link, bytes.length);
      link.unsent += 1;
      link.exemptBytes += exemptBytes;
      socket.send(bytes, { binary: true, compress: false, fin: true }, (failure) => {
        link.unsent -= 1;
        link.exemptBytes -= exemptBytes;
        resumeReading(link);
        messageQueue.resume();
        if (failure !== undefined && failure !== null) return;
        freeSentFrame(bytes);
        if (link.why !== "asked") sent?.();
      });
      if (!socket.isPaused && !isSendQueueWithin(link, 1)) socket.pause();
    },
    close(conn) {
      const link = links.get(conn);
      if (link === undefined) return;
      if (link.corked) link.wire?.uncork();
      terminate(link, "asked"); // Skip the closing handshake, because 0.6.12 never echoes a close frame.
    },
    upgrade(request, socket, head, tcpSlot, proof = null) {
      if (socket.destroyed) return;
      const rejection = upgradeRejectionOf(request);
      const slot = rejection === null ? limiter.acquire(unmapIPv4(request.socket.remoteAddress ?? "")) : null;
      if (slot === null) {
        const refusal = rejection ?? "503 Service Unavailable";
        replyAndClose(socket, `HTTP/1.1 ${refusal}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n`);
        return;
      }
      socket.once("close", () => slot.release());
      if (proof !== null) proofs.set(request, proof);
      acceptor.handleUpgrade(request, socket, head, (upgraded) => {
        accepted += 1;
        const conn = (accepted * 2) as ConnId;
        const { remoteAddress = "0.0.0.0", remotePort = 0 } = request.socket;
        const link = register({ conn, host: networkOf(unmapIPv4(remoteAddress)) }, upgraded, "closed", 0);
        listen(link, socket);
        const markIdle = (): void => slot.markIdle(() => terminate(link, "broken"));
        markIdle();
        upgraded.on("ping", (data) => {
          if (!data.equals(IDLE_PING)) return;
          link.isIdle = true;
          markIdle();
        });
        upgraded.on("message", () => slot.markBusy()).once("message", () => tcpSlot?.markBusy());
        upgraded.on("message", (data) => {
          // If the budget is full, the connection keeps its slots. The kernel refuses the watch, and the client disconnects.
          if (watchers.size >= watchersMax || !Buffer.isBuffer(data) || !isWatchRequest(data)) return;
          watchers.add(conn);
          slot.release();
          tcpSlot?.release();
        });
        const offer = featureOfferOf(request);
        if (offer === undefined) lastLegacyAcceptAt = link.lastSeenAt;
        events.open(conn, formatAddress(remoteAddress, remotePort), "accepted", offer, proof);
        const early = options.features.includes("multiplex") ? earlyFrameOf(request) : null;
        if (early !== null) upgraded.emit("message", early, true);
      });
    },
    closeGraceMs: () => Math.max(0, lastLegacyAcceptAt + CLOSE_GRACE_MS - performance.now()),
    closeAll() {
      clearInterval(pingTimer);
      for (const link of links.values()) terminate(link, "asked");
    },
    count: () => links.size,
  };
}

/**
 * Returns the bytes of a large response that are exempt from the send queue limit. It then counts as slightly less than
 * a normal response, so we keep reading requests while two are in flight; otherwise the link would sit idle after each.
 * The kernel's flow control limits their memory.
 */
function exemptBytesOf({ expectLargeUntil }: WebSocketConnection, bytes: number): number {
  // Only an uploader sends several large blocks at once, and it has dialled the connection.
  const dataBytesMax = expectLargeUntil === Infinity ? LARGE_RESPONSE_BYTES_MAX : LONG_RESPONSE_BYTES_MAX;
  const isLargeResponse =
    bytes > BLOCKS_RESPONSE_BYTES_MAX + RESPONSE_HEADER_BYTES &&
    bytes <= dataBytesMax + RESPONSE_HEADER_BYTES;
  return isLargeResponse ? bytes + RESPONSE_HEADER_BYTES - BLOCKS_RESPONSE_BYTES_MAX : 0;
}
