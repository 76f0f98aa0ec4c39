/**
 * Checks the destination, size and rate of every message that servers and clients send.
 *
 * Each request gets at most one response, of the same type. A block response must contain the requested bytes of an
 * uploaded file.
 */
import { DELTA_MESSAGE_TYPES, matchesDeltaResponse } from "./delta-responses.ts";
import type { Event } from "../../../../kernel/boundary/event.ts";
import { byteStringOfText, toHex } from "../../../../kernel/core/base/text.ts";
import type { Content } from "../../../world/disk/content/generated-trees.ts";
import { equalBytesFast } from "../../../world/determinism/byte-interning.ts";
import { SECOND } from "../../../world/hosts/timeline.ts";
import { fakeDecompress } from "../../../world/network/fake-compression.ts";
import { matchesBlocks, expectedBlocksOf, blocksReadFromTree } from "./expected-blocks.ts";
import {
  checkBlockRequestCount,
  checkBlockRequestSize,
  checkCompressionFields,
  checkIndexFields,
  checkMessageFeature,
  parseOfferedFeatures,
} from "./feature-negotiation.ts";
import { type DecodedFrame, cborFieldOf, type DecodedCbor, readFrame } from "./frame-decoder.ts";
import type { Checker } from "../checker.ts";
import type { UploadLedger } from "../upload-ledger.ts";
import { checkDuplicateBlockRequests, type SentFrame } from "./block-deduplication.ts";
import { Violation } from "../violation.ts";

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
  lastOfferedAt(host: string, image: string, time: number): number;
  /** Returns the last time at which a client offering the image was connected to any server. */
  lastOfferedAnywhere(image: string, time: number): number;
  /** Returns the type and arrival time of the oldest request that a server has not responded to. */
  oldestPendingRequest(host: string): { readonly type: string; readonly since: number } | null;
};

export type MessageCheckerOptions = {
  readonly ledger: UploadLedger;
  /** Returns the 32-byte hash of a block, in hex. */
  readonly digest: (bytes: Uint8Array) => string;
  /** Interns a byte array, so that equal contents are the same object. */
  readonly shared: (bytes: Uint8Array) => Uint8Array;
  /** Returns true if a fault has corrupted the server's files, so it may read arbitrary bytes. */
  readonly isDamaged: (host: string) => boolean;
  /**
   * Returns the content that a fault has substituted for the server's image at a path, or null if there was no such
   * fault.
   */
  readonly replacedBy: (host: string, path: string) => Content | null;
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

const BLOCK_BYTES = 32_768;
/** Copies of the kernel's limits: requests in flight per connection, dials per second, and bytes per datagram. */
const REQUESTS_IN_FLIGHT_MAX = 256;
const DIALS_MAX = 100;
const PACKET_BYTES_MAX = 1_400;
const VOTER_REDIAL_DELAY_MICROS = SECOND / 5; // a voter that has just returned may be needed for a majority
const DRIFT_MICROS = SECOND / 100; // margin for fast clocks
const REQUEST_TIMEOUT_MICROS = 90 * SECOND; // the longest request timeout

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
    throw new Violation(
      "wrong_answer",
      `${host} sent ${type} data that does not decompress to ${length} bytes`,
    );
  return new Map(body).set("data", data);
}

export function createMessageChecker({
  ledger,
  digest,
  shared: intern,
  isDamaged,
  replacedBy,
  runsSeveralClients,
  retryMs,
}: MessageCheckerOptions): MessageChecker {
  const trafficByHost = new Map<string, HostTraffic>();
  const peerLists = new Map<string, Set<string>>();
  const replacements = new Set<string>();

  function trafficOf(host: string): HostTraffic {
    const found = trafficByHost.get(host);
    if (found !== undefined) return found;
    const created: HostTraffic = {
      connections: new Map(),
      failedAt: new Map(),
      isVoting: false,
      lastOfferedAt: new Map(),
      dials: [],
      datagrams: 0,
      contacted: new Set(),
    };
    trafficByHost.set(host, created);
    return created;
  }

  function recordEvent(traffic: HostTraffic, event: Event, time: number, mayBeCorrupt: boolean): void {
    switch (event.kind) {
      case "conn_open": {
        const connection = traffic.connections.get(event.conn) ?? newConnection(null, true);
        traffic.connections.set(event.conn, connection);
        connection.open = true;
        connection.features = parseOfferedFeatures(event.offer);
        return;
      }
      case "conn_closed": {
        const connection = traffic.connections.get(event.conn);
        if (connection?.address !== null && connection?.address !== undefined && !connection.open)
          traffic.failedAt.set(connection.address, time);
        onConnectionClosed(traffic, event.conn, time);
        return;
      }
      case "frame": {
        const frame = readFrame(event.bytes);
        const connection = traffic.connections.get(event.conn);
        if (frame === null || connection === undefined) return;
        if (frame.kind === "response") connection.outgoing.delete(frame.id);
        if (frame.type === "PublishImage") {
          const image = cborFieldOf(frame.body, "id");
          if (image instanceof Uint8Array) connection.images.add(toHex(image));
        }
        if (frame.kind !== "request") return;
        const { type, body } = frame;
        // A corrupted frame may not be a real request, so do not require a response.
        const since = mayBeCorrupt ? Infinity : time;
        connection.incoming.set(frame.id, [
          ...(connection.incoming.get(frame.id) ?? []),
          { type, body, since },
        ]);
        return;
      }
      default:
        return;
    }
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
      throw new Violation(
        "too_many",
        `${host} redialled ${address} only ${time - failed} us after a failure`,
      );
    traffic.dials.push(time);
    while (time - (traffic.dials[0] ?? time) >= SECOND) traffic.dials.shift();
    // The kernel counts dials in fixed one-second windows, so a sliding window may contain twice the limit.
    if (traffic.dials.length > 2 * DIALS_MAX)
      throw new Violation("too_many", `${host} dialled ${traffic.dials.length} times in one second`);
    traffic.connections.set(conn, newConnection(address, false));
  }

  function checkSentFrame(
    host: string,
    traffic: HostTraffic,
    conn: number,
    frame: DecodedFrame,
    time: number,
    mayBeCorrupt: boolean,
  ): void {
    const connection = traffic.connections.get(conn);
    if (connection === undefined) return;
    // Skip responses, which repeat the type of their request. A Byzantine server may request a feature that it has not
    // offered.
    if (frame.kind !== "response") checkMessageFeature(host, frame.type, connection.features);
    checkIndexFields(host, frame, connection.features);
    if (frame.kind === "request") {
      const { address } = connection;
      if (frame.type !== "Vote" && address !== null && peerLists.get(host)?.has(address) === false)
        throw new Violation("wrong_address", `${host} sent ${frame.type} to the unlisted address ${address}`);
      if (frame.type === "GetBlocks") {
        checkBlockRequestCount(host, frame, connection.features);
        checkBlockRequestSize(host, requestedBytes(frame.body), connection.features);
      }
      connection.outgoing.set(frame.id, time);
      if (connection.outgoing.size <= REQUESTS_IN_FLIGHT_MAX) return;
      for (const [id, at] of connection.outgoing)
        if (time - at > REQUEST_TIMEOUT_MICROS) connection.outgoing.delete(id);
      if (connection.outgoing.size > REQUESTS_IN_FLIGHT_MAX)
        throw new Violation(
          "too_many",
          `${host} has ${connection.outgoing.size} requests in flight on one connection`,
        );
      return;
    }
    if (frame.kind !== "response") return;
    checkCompressionFields(host, frame, connection.features);
    const waiting = connection.incoming.get(frame.id);
    const request = waiting?.shift();
    if (waiting?.length === 0) connection.incoming.delete(frame.id);
    if (mayBeCorrupt) return;
    if (request === undefined)
      throw new Violation("wrong_answer", `${host} sent an unsolicited or duplicate ${frame.type} response`);
    if (frame.type === "Error") return;
    if (frame.type !== request.type)
      throw new Violation(
        "wrong_answer",
        `${host} sent a ${frame.type} response to a ${request.type} request`,
      );
    const body = decompressedBodyOf(host, frame);
    if (isDamaged(host)) return;
    if (frame.type === "GetBlock") checkBlock(host, request.body, body);
    if (frame.type === "GetBlocks") checkBlocks(host, request.body, body);
    if (DELTA_MESSAGE_TYPES.includes(frame.type)) checkDelta(host, frame.type, request.body, body);
  }

  /** Compares two blocks, first by interned identity, because the same block may be served a thousand times. */
  function isSame(a: Uint8Array, b: Uint8Array): boolean {
    return a.length === b.length && (intern(a) === intern(b) || equalBytesFast(a, b));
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
    const blocks: Uint8Array[] = [];
    for (const { content } of ledger.uploadsAt(path)) {
      const block = blockIn(content);
      if (block === null) continue;
      if (!blocks.some((each) => isSame(each, block))) blocks.push(block);
    }
    const known = blocks.some((each) => isSame(each, data));
    if (known && (blocks.length === 1 || digest(data) === toHex(hash))) return;
    const present = blockIn(replacedBy(host, path));
    if (present !== null && isSame(present.subarray(0, data.length), data))
      return void replacements.add(path);
    const what = known
      ? "a different block than was requested"
      : `${data.length} bytes that belong to no uploaded file`;
    throw new Violation("wrong_answer", `${host} served ${what}, for ${file} of ${path}`);
  }

  /** Checks that a `GetBlocks` response contains the requested block numbers of the requested image. */
  function checkBlocks(host: string, request: DecodedCbor, response: DecodedCbor): void {
    const [image, path, numbers] = ["image", "path", "blocks"].map((name) => cborFieldOf(request, name));
    const [given, data] = ["given", "data"].map((name) => cborFieldOf(response, name));
    if (!(image instanceof Uint8Array) || !(numbers instanceof Uint8Array) || typeof path !== "string")
      return;
    const [upload] = ledger.uploadsOf(path, toHex(image));
    const list = decodeBlockNumbers(numbers);
    if (upload !== undefined && given instanceof Uint8Array && data instanceof Uint8Array) {
      const { content } = upload;
      if (matchesBlocks(expectedBlocksOf(content), list, given, data)) return;
      const present = replacedBy(host, path);
      if (present !== null && matchesBlocks(blocksReadFromTree(present, content), list, given, data))
        return void replacements.add(path);
    }
    throw new Violation(
      "wrong_answer",
      `${host} served blocks of ${path} other than the requested ${list.join()}`,
    );
  }

  function checkDelta(host: string, type: string, request: DecodedCbor, response: DecodedCbor): void {
    const [image, path] = ["image", "path"].map((name) => cborFieldOf(request, name));
    const data = cborFieldOf(response, "data");
    if (!(image instanceof Uint8Array) || typeof path !== "string") return;
    const [upload] = ledger.uploadsOf(path, toHex(image));
    if (upload !== undefined && data instanceof Uint8Array) {
      const { content } = upload;
      if (matchesDeltaResponse(expectedBlocksOf(content), type, request, data)) return;
      const present = replacedBy(host, path);
      if (present !== null && matchesDeltaResponse(blocksReadFromTree(present, content), type, request, data))
        return void replacements.add(path);
    }
    throw new Violation(
      "wrong_answer",
      `${host} sent a ${type} response that does not match the blocks of ${path}`,
    );
  }

  /** Returns the total size of the requested blocks, or 0 if no client uploaded the image. */
  function requestedBytes(request: DecodedCbor): number {
    const [image, path, numbers] = ["image", "path", "blocks"].map((name) => cborFieldOf(request, name));
    if (!(image instanceof Uint8Array) || !(numbers instanceof Uint8Array) || typeof path !== "string")
      return 0;
    const [upload] = ledger.uploadsOf(path, toHex(image));
    const blocks = upload === undefined ? [] : expectedBlocksOf(upload.content);
    return decodeBlockNumbers(numbers).reduce((sum, number) => sum + (blocks[number]?.length ?? 0), 0);
  }

  function lastOfferedAt(host: string, image: string, time: number): number {
    const traffic = trafficByHost.get(host);
    if (traffic === undefined) return -Infinity;
    for (const { images } of traffic.connections.values()) if (images.has(image)) return time;
    return traffic.lastOfferedAt.get(image) ?? -Infinity;
  }

  return {
    onPeerListChange(host, addresses) {
      const list = peerLists.get(host) ?? new Set();
      for (const address of addresses) list.add(address);
      peerLists.set(host, list);
    },
    onStart(host) {
      const traffic = trafficByHost.get(host);
      if (traffic === undefined) return;
      traffic.connections.clear();
      traffic.failedAt.clear();
      traffic.dials = [];
    },
    onStep({ host, event, effects, time, mayBeCorrupt }) {
      const traffic = trafficOf(host);
      recordEvent(traffic, event, time, mayBeCorrupt);
      const list = effects.length === 0 ? undefined : peerLists.get(host);
      const frames: SentFrame[] = [];
      for (const effect of effects) {
        switch (effect.kind) {
          case "disk":
            traffic.isVoting ||= effect.request.kind === "load_votes";
            break;
          case "dial":
            checkDial(host, traffic, effect.conn, effect.address, time);
            break;
          case "close":
            onConnectionClosed(traffic, effect.conn, time);
            break;
          case "send_frame": {
            const frame = readFrame(effect.bytes);
            if (frame === null) break;
            checkSentFrame(host, traffic, effect.conn, frame, time, mayBeCorrupt);
            frames.push({ conn: effect.conn, frame });
            break;
          }
          case "send_datagram":
            traffic.datagrams += 1;
            if (list?.has(effect.to) === false)
              throw new Violation(
                "wrong_address",
                `${host} sent a datagram to the unlisted address ${effect.to}`,
              );
            // A datagram may exceed the size limit only to send the list of base directories to a peer that did not
            // respond to its digest. It is therefore never the first datagram to that peer.
            if (effect.bytes.length > PACKET_BYTES_MAX && !traffic.contacted.has(effect.to))
              throw new Violation(
                "too_many",
                `${host} sent an oversized datagram of ${effect.bytes.length} bytes`,
              );
            traffic.contacted.add(effect.to);
            break;
          default:
            break;
        }
      }
      // Only servers must avoid requesting identical blocks twice. A reading client requests every block of the image,
      // including duplicates.
      if (frames.length > 0 && list !== undefined && !isDamaged(host))
        checkDuplicateBlockRequests(host, frames, ledger, intern);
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

function decodeBlockNumbers(bytes: Uint8Array): readonly number[] {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  return Array.from({ length: bytes.length / 4 }, (_, at) => view.getUint32(4 * at));
}

function newConnection(address: string | null, open: boolean): ConnectionRecord {
  return { address, open, features: [], incoming: new Map(), outgoing: new Map(), images: new Set() };
}
