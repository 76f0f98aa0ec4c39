/**
 * Links over WebSocket: one unfragmented binary frame a message, no sub-protocol, no extension, as 0.6.12 speaks it.
 * Liveness and back-pressure are mechanism and stand here: pings that keep a 0.6.12 peer awake, an end for silent
 * connections, and no reading from a socket whose answers pile up.
 */
import type { IncomingMessage } from "node:http";
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { TLSSocket } from "node:tls";
import { WebSocket, WebSocketServer } from "ws";
import type { CloseReason, ConnSide } from "../../kernel/event.ts";
import { answerTo, FEATURES_HEADER, printOffer } from "../../kernel/features/offer.ts";
import type { Features } from "../../kernel/features/feature.ts";
import type { Proof } from "../../kernel/security.ts";
import type { Address, ConnId } from "../../kernel/ids.ts";
import { formatAddress, networkOf, plainHost, splitAddress } from "./address.ts";
import { createAdmission } from "./admission.ts";
import { takenOf } from "./descriptor.ts";
import { dialSocket, FRAGMENTS_MAX, offerIn } from "./dial-socket.ts";
import { BLOCKS_ANSWER_BYTES_MAX, FRAME_BYTES_MAX, LONG_ANSWER_BYTES_MAX } from "../../kernel/wire/limits.ts";
import { gatherRecords } from "./gather-records.ts";
import { createInbox } from "./inbox.ts";
import { rawOf } from "./raw-socket.ts";
import { endWith } from "./reply-and-close.ts";
import { refuseUpgrade } from "./upgrade-request.ts";
import { plainBytes } from "../plain-bytes.ts";
import type { Links } from "../port.ts";
import { isUnanswered } from "../trust/connect-tls.ts";
import { type Dialler, hearKeys, isToRepeat, type Session } from "../trust/dialler.ts";

const YOUNG_MS = 1_000; // a busy client may take this long to note a new connection
const PING_MS = 1_000; // 0.6.12 drops a connection after 5 s without a byte
const SILENCE_MS = 5_000; // and so do we
const HANDSHAKE_MS = 3_000; // two retransmissions of a lost SYN
const SEND_QUEUE_BYTES = 512 * 1024; // above it we stop reading what asks for more
const SEND_QUEUE_FRAMES = 64; // a short frame costs more memory than its bytes
const HEAD_BYTES = 1_024; // of an answer and its frame, before the blocks
const CONNECTIONS_MAX = 1_000; // the original's cap on sockets
const SHARES = 8; // so many addresses have to join to keep others out
const SHARE_MIN = 32; // of a small bound, an address may have all
const CONTROL_HEAD_BYTES = 6; // of a masked ping or pong
const UNENDED_BYTES = 64 * 1024; // of a message that has not ended: two blocks
const UNENDED_BYTES_MAX = 16 * 1024 * 1024; // of all links beyond that
const INDEX_BYTES_MAX = 160 * 1024 * 1024; // of those that were asked for one: one of the largest messages, and a half
const INDEX_MS = 90_000; // then no download waits for it any more

export type LinkEvents = {
  /**
   * @param offer  the features that the other side speaks, as its header says them
   * @param proof  what the other side has proved within its TLS session; null: nothing
   */
  readonly open: (
    conn: ConnId,
    address: Address,
    side: ConnSide,
    offer: string | undefined,
    proof: Proof | null,
  ) => void;
  /** A long message goes on coming. */
  readonly arriving?: (conn: ConnId) => void;
  readonly frame: (conn: ConnId, bytes: Uint8Array) => void;
  readonly closed: (conn: ConnId, why: CloseReason) => void;
};

export type WebSocketLinks = Links & {
  /**
   * Takes an HTTP upgrade of the target `/`; answers everything that is not a WebSocket of ours by a status.
   * @param heard  called when the other end has said something
   * @param proof  of the other end, checked
   */
  upgrade(
    request: IncomingMessage,
    socket: Duplex,
    head: Buffer,
    heard: () => void,
    proof?: Proof | null,
  ): void;
  /** So long from now on accepted links should stay: a client of 0.6.12 crashes when its connection ends right after the handshake. */
  youngMs(): number;
  closeAll(): void;
  count(): number;
};

export type LinkOptions = {
  /** Outgoing connections leave from this address, so that servers on one machine are told apart. */
  readonly localHost: string;
  /** Accepted ones. */
  readonly connectionsMax?: number;
  /** Whether an IP address is one of the peer list. */
  readonly isPeer?: (address: string) => boolean;
  /** What the machine behind the links speaks beyond the protocol of 0.6.12. */
  readonly features: Features;
  /** Opens TLS sessions; without it all is in plain. */
  readonly dialler?: Dialler;
  /** Of the answer to a program that has proved this. */
  readonly headersFor?: (proof: Proof | null) => Readonly<Record<string, string>>;
  readonly events: LinkEvents;
};

type Link = {
  readonly socket: WebSocket;
  /** Below the framing, once there is one: what one turn of the event loop sends goes out in one call. */
  wire: Duplex | null;
  /** The socket of the system, which is the same unless there is a TLS session. */
  raw: Socket | null;
  corked: boolean;
  /** Frames that were given to it and have not gone out. */
  unsent: number;
  /** Their bytes that do not count for the send queue. */
  uncounted: number;
  readonly conn: ConnId;
  /** The network at the other end: one machine may have all its addresses. */
  readonly host: string;
  heardAt: number;
  /** Bytes that had gone out at the last beat. */
  taken: number;
  /** Bytes that came since the last message, less what pings were. */
  unended: number;
  /** The bound that they are counted for. */
  share: Share;
  /** Until then a long message may come: what a server that we have dialled says is an answer anyway. */
  longUntil: number;
  why: CloseReason;
};

type Share = { bytes: number; readonly bytesMax: number };

export function createWebSocketLinks(options: LinkOptions): WebSocketLinks {
  const { events, dialler, localHost } = options;
  const localAddress = localHost === "0.0.0.0" || localHost === "::" ? undefined : localHost;
  const links = new Map<ConnId, Link>();
  const acceptor = new WebSocketServer({
    noServer: true,
    clientTracking: false,
    perMessageDeflate: false,
    maxPayload: FRAME_BYTES_MAX,
    maxFragments: FRAGMENTS_MAX,
    autoPong: false,
    handleProtocols: () => false,
  });
  const own = printOffer(options.features);
  const proofs = new WeakMap<IncomingMessage, Proof>();
  acceptor.on("headers", (headers, request) => {
    const answer = answerTo(offerIn(request), own);
    if (answer !== null) headers.push(`${FEATURES_HEADER}: ${answer}`);
    const more = options.headersFor?.(proofs.get(request) ?? null) ?? {};
    for (const [name, value] of Object.entries(more)) headers.push(`${name}: ${value}`);
  });
  const connectionsMax = options.connectionsMax ?? CONNECTIONS_MAX;
  const admission = createAdmission({
    connectionsMax,
    perAddressMax: Math.max(Math.ceil(connectionsMax / SHARES), SHARE_MIN),
    isPeer: options.isPeer,
  });
  let accepted = 0;
  /** The last one from a program that offers no feature, as 0.6.12. */
  let plainAt = Number.NEGATIVE_INFINITY;

  const beat = setInterval(() => {
    const now = performance.now();
    for (const link of links.values()) {
      if (link.socket.readyState !== WebSocket.OPEN) continue;
      if (link.unended > UNENDED_BYTES && now - link.heardAt < PING_MS) events.arriving?.(link.conn);
      if (inbox.has(link) && isReady(link)) link.heardAt = now; // this server is late, not the peer
      const taken = link.raw === null ? 0 : takenOf(link.raw);
      if (link.socket.isPaused && taken > link.taken) link.heardAt = now; // the peer reads, and this server does not
      link.taken = taken;
      if (now - link.heardAt > SILENCE_MS) {
        end(link, "silent");
      } else {
        link.socket.ping();
      }
    }
  }, PING_MS);
  beat.unref();

  /** Its send queue is at most this part of the longest. */
  function isShort({ socket, unsent, uncounted }: Link, part: number): boolean {
    return socket.bufferedAmount - uncounted <= SEND_QUEUE_BYTES * part && unsent <= SEND_QUEUE_FRAMES * part;
  }

  /** Whether an answer has room: a link that was paused because answers piled up has to read half of them first. */
  function isReady(link: Link): boolean {
    return isShort(link, link.socket.isPaused ? 1 / 2 : 1);
  }

  /** Answers that pile up would take more room than the questions that wait for them. */
  const inbox = createInbox<Link>({
    look: ({ conn }, message) => events.frame(conn, plainBytes(message)),
    isReady,
    emptied: readOn,
    overflown: (link) => end(link, "broken"),
  });
  function readOn(link: Link): void {
    const { socket } = link;
    if (socket.isPaused && !inbox.has(link) && isReady(link)) socket.resume();
  }

  /** Ends a link at once, and what it has said is not looked at any more. A socket that is paused would never tell its end. */
  function end(link: Link, why: CloseReason): void {
    link.why = why;
    inbox.drop(link);
    const { socket, raw } = link;
    if (socket.isPaused) socket.resume();
    // Unread answers would stay in the system's memory for minutes after an ordinary end.
    if (socket.bufferedAmount > 0) raw?.resetAndDestroy();
    socket.terminate();
  }

  let corked: Link[] = [];
  function cork(link: Link): void {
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

  // Beyond the allowance of each link. Strangers that send a long message without a request get little.
  const short: Share = { bytes: 0, bytesMax: UNENDED_BYTES_MAX };
  const long: Share = { bytes: 0, bytesMax: INDEX_BYTES_MAX };
  function countUnended(link: Link, bytes: number): void {
    const beyond = (): number => Math.max(0, link.unended - UNENDED_BYTES);
    link.share.bytes -= beyond();
    link.unended = Math.max(0, bytes);
    link.share = link.longUntil > link.heardAt ? long : short;
    link.share.bytes += beyond();
  }

  /** Bytes of any kind are a sign of life: a large message may take longer than the silence that is allowed. */
  function listen(link: Link, wire: Duplex): void {
    link.wire = wire;
    link.raw = rawOf(wire);
    if (wire instanceof TLSSocket) gatherRecords(wire);
    // Before the framing sees them, so that a message which they end takes them off again.
    wire.prependListener("data", (bytes: Buffer) => {
      link.heardAt = performance.now();
      countUnended(link, link.unended + bytes.length);
      if (link.share.bytes <= link.share.bytesMax) return;
      countUnended(link, 0); // at once: its end is told later, and no other link is to be ended for it
      end(link, "broken");
    });
  }

  function take(
    { conn, host }: Pick<Link, "conn" | "host">,
    socket: WebSocket,
    why: CloseReason,
    longUntil: number,
  ): Link {
    const link: Link = {
      socket,
      wire: null,
      raw: null,
      corked: false,
      unsent: 0,
      uncounted: 0,
      conn,
      host,
      heardAt: performance.now(),
      taken: 0,
      unended: 0,
      share: short,
      longUntil,
      why,
    };
    links.set(conn, link);
    const control = (data: Buffer) => countUnended(link, link.unended - data.length - CONTROL_HEAD_BYTES);
    socket.on("ping", control);
    socket.on("ping", createPonger(socket));
    socket.on("pong", control);
    socket.on("message", (data, isBinary) => {
      countUnended(link, 0);
      // A text frame is no message of ours; 0.6.12 ignores it too.
      if (!isBinary || !Buffer.isBuffer(data)) return;
      inbox.put(link, data);
      if (inbox.has(link)) socket.pause();
    });
    socket.on("error", (error) => {
      if (link.why === "closed") link.why = "broken";
      if (isUnanswered(error)) link.why = "silent";
    });
    socket.on("close", () => {
      countUnended(link, 0);
      if (links.get(conn) !== link) return; // dialled again, with TLS
      links.delete(conn);
      inbox.finish(link, () => events.closed(conn, link.why));
    });
    return link;
  }

  function dial(conn: ConnId, address: Address, tls: boolean): void {
    let offer: string | undefined;
    let proved: Proof | null = null;
    let deadline: NodeJS.Timeout | undefined;
    const open = async (opener: Dialler): Promise<Session> => {
      const session = await opener.open(address, localAddress);
      proved = session.proved;
      begin();
      return session;
    };
    const session = tls && dialler !== undefined ? () => open(dialler) : null;
    const socket = dialSocket({ address, localAddress, offer: own, answer: () => offer, session });
    if (socket === null) {
      setImmediate(() => events.closed(conn, "refused"));
      return;
    }
    const link = take({ conn, host: splitAddress(address).host }, socket, "refused", Infinity);
    // Of the whole handshake: the library's own timeout begins again with each byte.
    const begin = (): void => {
      if (socket.readyState === WebSocket.CONNECTING)
        deadline = setTimeout(() => end(link, "silent"), HANDSHAKE_MS);
    };
    if (session === null) begin();
    socket.on("close", () => clearTimeout(deadline));
    socket.on("unexpected-response", (_, { statusCode }) => {
      if (dialler !== undefined && isToRepeat(dialler, address, statusCode, tls)) dial(conn, address, true);
      end(link, "refused");
    });
    let wire: Duplex | null = null;
    socket.on("upgrade", (response) => {
      wire = response.socket;
      offer = offerIn(response);
      if (session !== null) hearKeys(dialler, address, response);
    });
    socket.on("open", () => {
      clearTimeout(deadline);
      if (wire !== null) listen(link, wire);
      link.why = "closed";
      link.heardAt = performance.now();
      events.open(conn, address, "dialled", offer, proved);
    });
  }

  return {
    dial(conn, address, tls = false) {
      dial(conn, address, dialler?.wantsTls(address, tls) === true);
    },
    send(conn, bytes, sent, asksIndex) {
      const link = links.get(conn);
      if (link === undefined || link.socket.readyState !== WebSocket.OPEN) return;
      const { socket } = link;
      if (asksIndex === true) link.longUntil = Math.max(link.longUntil, performance.now() + INDEX_MS);
      cork(link);
      const uncounted = uncountedOf(bytes.length);
      link.unsent += 1;
      link.uncounted += uncounted;
      socket.send(bytes, { binary: true, compress: false, fin: true }, (failure) => {
        link.unsent -= 1;
        link.uncounted -= uncounted;
        readOn(link);
        inbox.goOn();
        if (failure === undefined || failure === null) sent?.();
      });
      if (!socket.isPaused && !isShort(link, 1)) socket.pause();
    },
    close(conn) {
      const link = links.get(conn);
      if (link === undefined) return;
      end(link, "asked"); // 0.6.12 does not echo a close frame, so there is no handshake to wait for
    },
    upgrade(request, socket, head, heard, proof = null) {
      if (socket.destroyed) return;
      const foreign = refuseUpgrade(request);
      const guest = foreign === null ? admission.enter(plainHost(request.socket.remoteAddress ?? "")) : null;
      if (guest === null) {
        const refusal = foreign ?? "503 Service Unavailable";
        endWith(socket, `HTTP/1.1 ${refusal}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n`);
        return;
      }
      socket.once("close", () => guest.leave());
      if (proof !== null) proofs.set(request, proof);
      acceptor.handleUpgrade(request, socket, head, (upgraded) => {
        accepted += 1;
        const conn = (accepted * 2) as ConnId;
        const { remoteAddress = "0.0.0.0", remotePort = 0 } = request.socket;
        const link = take({ conn, host: networkOf(plainHost(remoteAddress)) }, upgraded, "closed", 0);
        listen(link, socket);
        guest.idle(() => end(link, "broken"));
        upgraded.once("message", () => {
          guest.busy();
          heard();
        });
        const offer = offerIn(request);
        if (offer === undefined) plainAt = link.heardAt;
        events.open(conn, formatAddress(remoteAddress, remotePort), "accepted", offer, proof);
      });
    },
    youngMs: () => Math.max(0, plainAt + YOUNG_MS - performance.now()),
    closeAll() {
      clearInterval(beat);
      for (const link of links.values()) end(link, "asked");
    },
    count: () => links.size,
  };
}

/**
 * A long answer counts as a little less than a usual one, so the next requests are read while two are on their way: else the line would
 * be idle after each. The kernel's credit bounds their memory.
 */
function uncountedOf(bytes: number): number {
  const isLongAnswer =
    bytes > BLOCKS_ANSWER_BYTES_MAX + HEAD_BYTES && bytes <= LONG_ANSWER_BYTES_MAX + HEAD_BYTES;
  return isLongAnswer ? bytes + HEAD_BYTES - BLOCKS_ANSWER_BYTES_MAX : 0;
}

/**
 * Answers pings. Those that have waited behind a long frame come all at once, and the library would end the connection at
 * the 61st. So one pong is on its way at a time, and the next is for the latest ping, which RFC 6455 allows in section 5.5.3.
 */
function createPonger(socket: WebSocket): (data: Buffer) => void {
  let sending = false;
  let latest: Buffer | null = null;
  const pong = (data: Buffer): void => {
    sending = true;
    socket.pong(data, undefined, () => {
      sending = false;
      const next = latest;
      latest = null;
      if (next !== null) pong(next);
    });
  };
  return (data) => {
    if (sending) latest = data;
    else pong(data);
  };
}
