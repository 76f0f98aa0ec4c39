/**
 * Checks the destination, size and rate of every message that servers and clients send.
 *
 * Each request gets at most one response, of the same type. A block response must contain the requested bytes of an
 * uploaded file.
 */
import { DELTA_MESSAGE_TYPES, matchesDeltaResponse } from "./delta-responses.ts";
import { byteStringOfText, toHex } from "../../../../kernel/core/base/text.ts";
import type { Content } from "../../../world/disk/content/generated-trees.ts";
import { equalBytesFast } from "../../../world/determinism/byte-interning.ts";
import { SECOND } from "../../../world/hosts/timeline.ts";
import { fakeDecompress } from "../../../world/network/fake-compression.ts";
import {
  matchesBlocks,
  expectedBlocksOf,
  blocksReadFromTree,
  BLOCK_BYTES,
  requestedImageOf,
} from "./expected-blocks.ts";
import {
  type DecodedFrame,
  cborFieldOf,
  type DecodedCbor,
  blockNumbersOf,
  hexFieldOf,
} from "../../frame-decoder.ts";
import type { Checker, ObservedStep } from "../checker.ts";
import type { UploadLedger } from "../upload-ledger.ts";
import { checkDuplicateBlockRequests } from "./block-deduplication.ts";
import { Violation } from "../../violation.ts";
import type { ConnectionFrame } from "../../dispatch.ts";
import type { Crypto } from "../../../world/determinism/cached-crypto.ts";
import type { PublishedTreeChecker } from "../storage/published-trees.ts";
import { checkFeatures } from "./feature-negotiation.ts";
import { getOrCreate } from "../../tables.ts";

export type MessageChecker = Checker<"onPeerListChange" | "onStart" | "onStep"> & {
  /**
   * Returns true if a fault swapped the image at this path for another tree, and a server has since sent blocks from
   * that tree.
   */
  hasSentReplaced(path: string): boolean;
  /** Returns the number of datagrams that a server has sent so far. */
  datagrams(host: string): number;
  /**
   * Returns the last time (virtual microseconds) at which a client offering the image was connected to the server, or
   * -Infinity if never.
   */
  readonly lastOfferedAt: (host: string, image: string, time: number) => number;
  /** Returns the last time at which a client offering the image was connected to any server. */
  lastOfferedAnywhere(image: string, time: number): number;
  /** Returns the type and arrival time of the oldest request that a server has not responded to. */
  oldestPendingRequest(host: string): { readonly type: string; readonly since: number } | null;
};

export type MessageCheckerOptions = {
  readonly ledger: UploadLedger;
  readonly trees: PublishedTreeChecker;
  readonly crypto: Crypto;
  /** Returns true if a fault has corrupted the server's files, so it may read arbitrary bytes. */
  readonly isDamaged: (host: string) => boolean;
  /** Returns true if the host runs several client state machines, each with its own backoffs. */
  readonly runsSeveralClients: (host: string) => boolean;
  /** Minimum time before a server dials an address again after a failure. */
  readonly retryMs: number;
};

type IncomingRequest = { readonly type: string; readonly body: DecodedCbor; readonly since: number };
type ConnectionRecord = {
  /** The dialled address, or null for an inbound connection. */
  readonly address: string | null;
  open: boolean;
  /** The protocol features that the peer offered. */
  features: readonly string[];
  readonly incoming: Map<number, IncomingRequest[]>;
  /** Send time of each outgoing request in flight, by request ID. */
  readonly outgoing: Map<number, number>;
  /** The images that the peer has announced on this connection. */
  readonly images: Set<string>;
};
type HostTraffic = {
  readonly connections: Map<number, ConnectionRecord>;
  readonly failedAt: Map<string, number>;
  /** True once the server takes part in voting. */
  isVoting: boolean;
  /** For each image, the time at which the most recent connection whose peer offered that image was closed. */
  readonly lastOfferedAt: Map<string, number>;
  dials: number[];
  datagrams: number;
  /** Addresses to which this host has sent a datagram. */
  readonly contacted: Set<string>;
};

/** Copies of the kernel's limits: requests in flight per connection, dials per second, and bytes per datagram. */
const REQUESTS_IN_FLIGHT_MAX = 256;
const DIALS_MAX = 100;
const PACKET_BYTES_MAX = 1_400;
const VOTER_REDIAL_DELAY_MICROS = SECOND / 5; // a voter that has just returned may be needed for a majority
const DRIFT_MICROS = SECOND / 100; // margin for fast clocks
const REQUEST_TIMEOUT_MICROS = 90 * SECOND; // the longest request timeout

const wrongAnswer = (detail: string): Violation => new Violation("wrong_answer", detail);
const tooMany = (detail: string): Violation => new Violation("too_many", detail);

/** Decodes the file name in a block request's hint. As in an index, a non-UTF-8 byte is escaped as `\xff`. */
function unescapeName(file: string): string {
  return file.replace(/\\x([0-9a-f]{2})/g, (_, digits: string) =>
    String.fromCharCode(Number.parseInt(digits, 16)),
  );
}

/** Returns the body of a response with its data decompressed. Fails if the data does not have its declared length. */
export function decompressedBodyOf(host: string, { type, body }: DecodedFrame): DecodedCbor {
  const [length, stream] = [cborFieldOf(body, "length"), cborFieldOf(body, "data")];
  if (typeof length !== "number" || !(stream instanceof Uint8Array) || !(body instanceof Map)) return body;
  const data = fakeDecompress(stream, length);
  if (data === null)
    throw wrongAnswer(`${host} sent ${type} data that does not decompress to ${length} bytes`);
  return new Map(body).set("data", data);
}

export function createMessageChecker(options: MessageCheckerOptions): MessageChecker {
  const { ledger, trees, crypto, isDamaged, runsSeveralClients, retryMs } = options;
  const trafficByHost = new Map<string, HostTraffic>();
  const peerLists = new Map<string, Set<string>>();
  const replacements = new Set<string>();

  function trafficOf(host: string): HostTraffic {
    return getOrCreate(trafficByHost, host, () => ({
      connections: new Map(),
      failedAt: new Map(),
      isVoting: false,
      lastOfferedAt: new Map(),
      dials: [],
      datagrams: 0,
      contacted: new Set(),
    }));
  }

  /** Returns the content that a fault has substituted for the server's image at a path, if any. */
  function replacedBy(host: string, path: string): Content | null {
    return trees.hasLost(host, path) ? ledger.firstContentOf(trees.shownAt(host, path).ids) : null;
  }

  function recordEvent(traffic: HostTraffic, { event, received, time, mayBeCorrupt }: ObservedStep): void {
    if (event.kind === "conn_open") {
      const connection = getOrCreate(traffic.connections, event.conn, () => newConnection(null));
      connection.open = true;
      connection.features = event.offer?.split(/[\s,]+/) ?? [];
    }
    const connection = "conn" in event ? traffic.connections.get(event.conn) : undefined;
    if (connection === undefined) return;
    if (event.kind === "conn_closed") {
      if (connection.address !== null && !connection.open) traffic.failedAt.set(connection.address, time);
      onConnectionClosed(traffic, event.conn, time);
    }
    if (received === null) return;
    const { kind, type, id, body } = received;
    if (kind === "response") connection.outgoing.delete(id);
    if (type === "PublishImage") connection.images.add(hexFieldOf(body, "id") ?? "");
    // A corrupted frame may not be a real request, so do not require a response.
    const since = mayBeCorrupt ? Infinity : time;
    if (kind === "request") getOrCreate(connection.incoming, id, () => []).push({ type, body, since });
  }

  function onConnectionClosed(traffic: HostTraffic, conn: number, time: number): void {
    for (const image of traffic.connections.get(conn)?.images ?? []) traffic.lastOfferedAt.set(image, time);
    traffic.connections.delete(conn);
  }

  function checkDial(host: string, traffic: HostTraffic, conn: number, address: string, time: number): void {
    // An agreed voter list carries the addresses of its members, which some other server has listed.
    const mayBeVoter = traffic.isVoting && [...peerLists.values()].some((list) => list.has(address));
    if (peerLists.get(host)?.has(address) === false && !mayBeVoter)
      throw new Violation("wrong_address", `${host} connected to the unlisted address ${address}`);
    const failed = runsSeveralClients(host) ? undefined : traffic.failedAt.get(address);
    const delay = Math.min(traffic.isVoting ? VOTER_REDIAL_DELAY_MICROS : SECOND, (retryMs * SECOND) / 1_000);
    if (failed !== undefined && time - failed < delay - DRIFT_MICROS)
      throw tooMany(`${host} redialled ${address} only ${time - failed} us after a failure`);
    traffic.dials.push(time);
    while (time - (traffic.dials[0] ?? time) >= SECOND) traffic.dials.shift();
    // The kernel counts dials in fixed one-second windows, so a sliding window may contain twice the limit.
    if (traffic.dials.length > 2 * DIALS_MAX)
      throw tooMany(`${host} dialled ${traffic.dials.length} times in one second`);
    traffic.connections.set(conn, newConnection(address));
  }

  function checkSentFrame({ host, time, mayBeCorrupt }: ObservedStep, frame: ConnectionFrame): void {
    const connection = trafficOf(host).connections.get(frame.conn);
    if (connection === undefined) return;
    checkFeatures(host, frame, connection.features, ledger);
    if (frame.kind === "request") {
      const { address } = connection;
      if (frame.type !== "Vote" && address !== null && peerLists.get(host)?.has(address) === false)
        throw new Violation("wrong_address", `${host} sent ${frame.type} to the unlisted address ${address}`);
      connection.outgoing.set(frame.id, time);
      if (connection.outgoing.size <= REQUESTS_IN_FLIGHT_MAX) return;
      for (const [id, at] of connection.outgoing)
        if (time - at > REQUEST_TIMEOUT_MICROS) connection.outgoing.delete(id);
      if (connection.outgoing.size > REQUESTS_IN_FLIGHT_MAX)
        throw tooMany(`${host} has ${connection.outgoing.size} requests in flight on one connection`);
      return;
    }
    if (frame.kind !== "response") return;
    const waiting = connection.incoming.get(frame.id);
    const request = waiting?.shift();
    if (waiting?.length === 0) connection.incoming.delete(frame.id);
    if (mayBeCorrupt) return;
    if (request === undefined)
      throw wrongAnswer(`${host} sent an unsolicited or duplicate ${frame.type} response`);
    if (frame.type === "Error") return;
    if (frame.type !== request.type)
      throw wrongAnswer(`${host} sent a ${frame.type} response to a ${request.type} request`);
    const body = decompressedBodyOf(host, frame);
    if (isDamaged(host)) return;
    if (frame.type === "GetBlock") checkBlock(host, request.body, body);
    if (frame.type === "GetBlocks" || DELTA_MESSAGE_TYPES.includes(frame.type))
      checkBlocks(host, request, body);
  }

  /** Compares two blocks, first by interned identity, because the same block may be served a thousand times. */
  function isSame(a: Uint8Array, b: Uint8Array): boolean {
    return a.length === b.length && (crypto.shared(a) === crypto.shared(b) || equalBytesFast(a, b));
  }

  /**
   * Checks that a `GetBlock` response comes from a file uploaded to that path. If several versions differ there, it
   * must also match the hash.
   */
  function checkBlock(host: string, request: DecodedCbor, response: DecodedCbor): void {
    const data = cborFieldOf(response, "data");
    const hint = cborFieldOf(request, "hint");
    const hash = cborFieldOf(request, "hash");
    if (!(data instanceof Uint8Array) || !Array.isArray(hint) || !(hash instanceof Uint8Array)) return;
    const [path, file, offset] = hint as readonly DecodedCbor[];
    if (typeof path !== "string" || typeof file !== "string") return;
    const blockIn = (content: Content | null): Uint8Array | null => {
      const entry =
        content?.get(byteStringOfText(file).slice(1)) ?? content?.get(unescapeName(file).slice(1));
      if (entry?.kind !== "file") return null;
      return entry.bytes.subarray(Number(offset), Number(offset) + BLOCK_BYTES);
    };
    const blocks = ledger.uploadsAt(path).flatMap(({ content }) => blockIn(content) ?? []);
    const known = blocks.some((each) => isSame(each, data));
    if (known && (blocks.every((each) => isSame(each, data)) || crypto.digest(data) === toHex(hash))) return;
    const present = blockIn(replacedBy(host, path));
    if (present !== null && isSame(present.subarray(0, data.length), data))
      return void replacements.add(path);
    const what = known
      ? "a different block than was requested"
      : `${data.length} bytes that belong to no uploaded file`;
    throw wrongAnswer(`${host} served ${what}, for ${file} of ${path}`);
  }

  /** Checks that a response to a request by block numbers or ranges matches the requested image. */
  function checkBlocks(host: string, { type, body }: IncomingRequest, response: DecodedCbor): void {
    const { path, content = null } = requestedImageOf(ledger, body) ?? {};
    if (path === undefined) return;
    const [given, data] = [cborFieldOf(response, "given"), cborFieldOf(response, "data")];
    if (content !== null && data instanceof Uint8Array) {
      const matches = (blocks: readonly Uint8Array[]): boolean =>
        type === "GetBlocks"
          ? given instanceof Uint8Array && matchesBlocks(blocks, blockNumbersOf(body), given, data)
          : matchesDeltaResponse(blocks, type, body, data);
      if (matches(expectedBlocksOf(content))) return;
      const present = replacedBy(host, path);
      if (present !== null && matches(blocksReadFromTree(present, content)))
        return void replacements.add(path);
    }
    throw wrongAnswer(`${host} sent a ${type} response that does not match the blocks of ${path}`);
  }

  function lastOfferedAt(host: string, image: string, time: number): number {
    const traffic = trafficByHost.get(host);
    if (traffic === undefined) return -Infinity;
    for (const { images } of traffic.connections.values()) if (images.has(image)) return time;
    return traffic.lastOfferedAt.get(image) ?? -Infinity;
  }

  return {
    onPeerListChange(host, addresses) {
      for (const address of addresses) getOrCreate(peerLists, host, () => new Set()).add(address);
    },
    onStart(host) {
      const traffic = trafficByHost.get(host);
      if (traffic === undefined) return;
      traffic.connections.clear();
      traffic.failedAt.clear();
      traffic.dials = [];
    },
    onStep(step) {
      const { host, effects, sent, time } = step;
      const [traffic, list] = [trafficOf(host), peerLists.get(host)];
      recordEvent(traffic, step);
      for (const frame of sent) checkSentFrame(step, frame);
      for (const effect of effects) {
        if (effect.kind === "disk") traffic.isVoting ||= effect.request.kind === "load_votes";
        if (effect.kind === "dial") checkDial(host, traffic, effect.conn, effect.address, time);
        if (effect.kind === "close") onConnectionClosed(traffic, effect.conn, time);
        if (effect.kind !== "send_datagram") continue;
        const { to, bytes } = effect;
        traffic.datagrams += 1;
        if (list?.has(to) === false)
          throw new Violation("wrong_address", `${host} sent a datagram to the unlisted address ${to}`);
        // A datagram may exceed the size limit only to send the list of base directories to a peer that did not
        // respond to its digest. It is therefore never the first datagram to that peer.
        if (bytes.length > PACKET_BYTES_MAX && !traffic.contacted.has(to))
          throw tooMany(`${host} sent an oversized datagram of ${bytes.length} bytes`);
        traffic.contacted.add(to);
      }
      // Only servers must avoid requesting identical blocks twice. A reading client requests every block of the image,
      // including duplicates.
      if (sent.length > 0 && list !== undefined && !isDamaged(host))
        checkDuplicateBlockRequests(host, sent, ledger, crypto.shared);
    },
    hasSentReplaced: (path) => replacements.has(path),
    datagrams: (host) => trafficByHost.get(host)?.datagrams ?? 0,
    lastOfferedAt,
    lastOfferedAnywhere: (image, time) =>
      Math.max(...[...trafficByHost.keys()].map((host) => lastOfferedAt(host, image, time))),
    oldestPendingRequest(host) {
      let oldest: IncomingRequest | null = null;
      for (const { incoming } of trafficByHost.get(host)?.connections.values() ?? [])
        for (const requests of incoming.values())
          for (const each of requests)
            if (each.since !== Infinity && (oldest === null || each.since < oldest.since)) oldest = each;
      return oldest;
    },
  };
}

function newConnection(address: string | null): ConnectionRecord {
  return { address, open: false, features: [], incoming: new Map(), outgoing: new Map(), images: new Set() };
}
