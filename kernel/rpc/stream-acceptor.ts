/**
 * The server's side of the `multiplex` feature (`core/wire/messages/control-frames.ts`). It stands between the sockets and the
 * node, to which each stream is an accepted connection with the credentials of its carrier. No server module knows of streams.
 *
 * The node closes a connection only for misbehaviour or revoked credentials, so closing a stream closes its carrier.
 *
 * A carrier may stay open for months, and must learn whatever a new handshake would. Permissions are evaluated for each
 * request, so only the cluster keys need to be pushed.
 */
import type { Event } from "../boundary/event.ts";
import type { AuthProof, KeyId } from "../boundary/security-mode.ts";
import type { ResponseInfo } from "../boundary/status/relay.ts";
import { commonFeatures, type Features } from "../core/features/feature.ts";
import { parseFeaturesHeader } from "../core/features/handshake-header.ts";
import type { Address, ConnId, UnixMs } from "../core/model/ids.ts";
import {
  type ControlMessage,
  decodeControlFrame,
  encodeControlFrame,
  isControlFrame,
  MULTIPLEXED_PAGE_BYTES_MAX,
  NAMED_PEERS_MAX,
  PAGE_TOO_LARGE,
  PAGES_IN_FLIGHT_MAX,
  selectStream,
  STREAMS_MAX,
  type StreamSelection,
} from "../core/wire/messages/control-frames.ts";

export { MULTIPLEXED_PAGE_BYTES_MAX, PAGE_TOO_LARGE };

/** Accepted connections have even IDs, and those of sockets never reach this one. */
const FIRST_STREAM_ID = 2 ** 48;

export type LinkEvent = Extract<Event, { kind: "conn_open" | "frame" | "arriving" | "conn_closed" }>;

export type AcceptorAction =
  /** An event for the node. */
  | LinkEvent
  | { readonly kind: "send"; readonly conn: ConnId; readonly bytes: Uint8Array }
  | { readonly kind: "close"; readonly conn: ConnId }
  /** Completes with `respondWithPage`. */
  | {
      readonly kind: "get_page";
      readonly conn: ConnId;
      readonly id: number;
      readonly target: string;
      readonly proof: AuthProof | null;
    };

export type PageResult = Pick<ResponseInfo, "machine"> & {
  readonly status: number;
  readonly date?: UnixMs;
  readonly body: Uint8Array | null;
};

export type AcceptorEnvironment = {
  readonly peers: () => readonly Address[];
  /** Accounts for the streams of a connection. Returns false if the limits on connections do not allow this many. */
  readonly reserveStreams: (conn: ConnId, count: number) => boolean;
};

type Carrier = StreamSelection & {
  readonly opened: Extract<Event, { kind: "conn_open" }>;
  /** The node's ID of each open stream. */
  readonly streams: Map<number, ConnId>;
  lastStream: number;
  pagesInFlight: number;
  isClosing: boolean;
};

export type StreamAcceptor = {
  readonly features: Features;
  readonly carriers: Map<ConnId, Carrier>;
  readonly streams: Map<ConnId, { readonly carrier: Carrier; readonly stream: number }>;
  nextId: number;
};

export function createStreamAcceptor(features: Features): StreamAcceptor {
  return { features, carriers: new Map(), streams: new Map(), nextId: FIRST_STREAM_ID };
}

export function handleLinkEvent(
  acceptor: StreamAcceptor,
  event: LinkEvent,
  environment: AcceptorEnvironment,
): readonly AcceptorAction[] {
  if (event.kind === "conn_open") return [event, ...accept(acceptor, event, environment)];
  const carrier = acceptor.carriers.get(event.conn);
  if (carrier === undefined) return [event];
  if (event.kind === "conn_closed") {
    const conns = [...carrier.streams.values()];
    acceptor.carriers.delete(event.conn);
    for (const conn of conns) acceptor.streams.delete(conn);
    return conns.map((conn) => ({ ...event, conn }));
  }
  if (carrier.isClosing) return [];
  // The frame delays the responses of every stream.
  if (event.kind === "arriving") return [...carrier.streams.values()].map((conn) => ({ ...event, conn }));
  if (isControlFrame(event.bytes))
    return handleControlMessage(acceptor, carrier, decodeControlFrame(event.bytes), environment);
  const conn = carrier.streams.get(carrier.receiving);
  return conn === undefined ? [] : [{ ...event, conn }];
}

function accept(
  acceptor: StreamAcceptor,
  opened: Carrier["opened"],
  environment: AcceptorEnvironment,
): readonly AcceptorAction[] {
  const { conn, side, offer } = opened;
  if (side !== "accepted") return [];
  if (!commonFeatures(acceptor.features, parseFeaturesHeader(offer)).includes("multiplex")) return [];
  const counters = { sending: 0, receiving: 0, lastStream: 0, pagesInFlight: 0 };
  const carrier: Carrier = { opened, streams: new Map([[0, conn]]), isClosing: false, ...counters };
  acceptor.carriers.set(conn, carrier);
  acceptor.streams.set(conn, { carrier, stream: 0 });
  const addresses = environment.peers();
  return addresses.length === 0 || addresses.length > NAMED_PEERS_MAX
    ? []
    : [control(carrier, { kind: "Peers", addresses })];
}

function handleControlMessage(
  acceptor: StreamAcceptor,
  carrier: Carrier,
  message: ControlMessage | null,
  { reserveStreams }: AcceptorEnvironment,
): readonly AcceptorAction[] {
  const { opened, streams } = carrier;
  if (message?.kind === "Select") {
    const { stream } = message;
    carrier.receiving = stream;
    if (stream <= carrier.lastStream) return [];
    carrier.lastStream = stream;
    if (streams.size > STREAMS_MAX || !reserveStreams(opened.conn, streams.size))
      return [control(carrier, { kind: "Close", stream })];
    const conn = (acceptor.nextId += 2) as ConnId;
    streams.set(stream, conn);
    acceptor.streams.set(conn, { carrier, stream });
    return [{ ...opened, conn }];
  }
  if (message?.kind === "Close" && message.stream > 0) {
    const conn = streams.get(message.stream);
    if (conn === undefined) return [];
    streams.delete(message.stream);
    acceptor.streams.delete(conn);
    reserveStreams(opened.conn, streams.size - 1);
    return [{ kind: "conn_closed", conn, why: "closed" }];
  }
  if (message?.kind === "GetPages" && carrier.pagesInFlight + message.targets.length <= PAGES_IN_FLIGHT_MAX) {
    const [{ conn, proof = null }, { first, targets }] = [opened, message];
    carrier.pagesInFlight += targets.length;
    return targets.map((target, at) => ({ kind: "get_page", conn, id: first + at, target, proof }));
  }
  carrier.isClosing = true;
  return [{ kind: "close", conn: opened.conn }];
}

/** Returns the socket on which to send one of the node's frames, and the control frames that must precede it. */
export function routeFrame(
  { streams }: StreamAcceptor,
  conn: ConnId,
): { readonly conn: ConnId; readonly prefix: readonly Uint8Array[] } {
  const route = streams.get(conn);
  if (route === undefined) return { conn, prefix: [] };
  return { conn: route.carrier.opened.conn, prefix: selectStream(route.carrier, route.stream) };
}

/** Returns the socket to close when the node closes a connection. No further frame of it reaches the node. */
export function routeClose({ streams }: StreamAcceptor, conn: ConnId): ConnId {
  const carrier = streams.get(conn)?.carrier;
  if (carrier === undefined) return conn;
  carrier.isClosing = true;
  return carrier.opened.conn;
}

/** Returns the number of sockets among the node's connections. */
export function countSockets({ conns }: { readonly conns: ReadonlyMap<ConnId, unknown> }): number {
  return [...conns.keys()].filter((conn) => conn < FIRST_STREAM_ID).length;
}

/** Returns true if the ID is that of a stream that has been closed. Its socket may live on. */
export function isClosedStream({ streams }: StreamAcceptor, conn: ConnId): boolean {
  return conn >= FIRST_STREAM_ID && !streams.has(conn);
}

/** Returns the frame that responds to a `get_page` action, or null if its connection has closed. */
export function respondWithPage(
  { carriers }: StreamAcceptor,
  { conn, id }: Extract<AcceptorAction, { kind: "get_page" }>,
  { body, date = -1 as UnixMs, ...head }: PageResult,
): Uint8Array | null {
  const carrier = carriers.get(conn);
  if (carrier === undefined) return null;
  carrier.pagesInFlight -= 1;
  const empty = { kind: "Page", id, ...head, ...(date >= 0 && { date }), body: new Uint8Array() } as const;
  if (body === null) return encodeControlFrame(empty);
  return encodeControlFrame(
    body.length > MULTIPLEXED_PAGE_BYTES_MAX ? { ...empty, status: PAGE_TOO_LARGE } : { ...empty, body },
  );
}

/** Sends the cluster keys to the same connections that get them in a handshake: those of authenticated users. */
export function announceKeys(
  { carriers }: StreamAcceptor,
  fingerprints: readonly KeyId[],
): readonly AcceptorAction[] {
  return [...carriers.values()]
    .filter(({ opened }) => opened.proof?.by === "user")
    .map((carrier) => control(carrier, { kind: "Keys", fingerprints }));
}

function control({ opened: { conn } }: Carrier, message: ControlMessage): AcceptorAction {
  return { kind: "send", conn, bytes: encodeControlFrame(message) };
}
