/**
 * Checks the destination, size and rate of every message that servers and clients send.
 *
 * Each request gets at most one response, of the same type. A block response must contain the requested bytes of an
 * uploaded file.
 */
import type { Event } from "../../kernel/event.ts";
import { byteStringOfText, toHex } from "../../kernel/text.ts";
import type { Content } from "../disk/content.ts";
import { equalWords } from "../digest/pieces.ts";
import { SECOND } from "../world/timeline.ts";
import { areBlocks, blocksOf, blocksReadIn } from "./blocks.ts";
import { judgeBlocksAsked, judgeIndexMembers, judgeMessage, offered } from "./features.ts";
import { type Frame, memberOf, type Plain, readFrame } from "./frames.ts";
import type { Judge } from "./judge.ts";
import type { Ledger } from "./ledger.ts";
import { judgeRepeats, type SentFrame } from "./repeats.ts";
import { Violation } from "./violation.ts";

export type Traffic = Judge<"listed" | "started" | "stepped"> & {
  /** Returns true if a server has sent blocks from a tree that a fault substituted for the image at this path. */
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

export type TrafficOptions = {
  readonly ledger: Ledger;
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
};

type Question = { readonly type: string; readonly body: Plain; readonly since: number };
type Line = {
  /** The dialled address, or null for an inbound connection. */
  readonly address: string | null;
  open: boolean;
  /** The protocol features that the peer offered. */
  features: readonly string[];
  readonly incoming: Map<number, Question[]>;
  /** Send time of each outgoing request in flight, by request ID. */
  readonly outgoing: Map<number, number>;
  /** The images that the peer has announced on this connection. */
  readonly images: Set<string>;
};
type Talk = {
  readonly connections: Map<number, Line>;
  readonly failedAt: Map<string, number>;
  /** By image: the time at which the last connection that offered it was closed. */
  readonly lastOfferedAt: Map<string, number>;
  dials: number[];
  datagrams: number;
  /** Addresses to which this host has sent a datagram. */
  readonly contacted: Set<string>;
};

const BLOCK_BYTES = 32_768;
/** Copies of the kernel's limits: requests in flight per connection, dials per second, and bytes per datagram. */
const QUESTIONS_MAX = 256;
const DIALS_MAX = 100;
const PACKET_BYTES_MAX = 1_400;
const RETRY = SECOND;
const DRIFT = SECOND / 100; // margin for fast clocks
const PATIENCE = 90 * SECOND; // the longest request timeout

/** Decodes the file name in a block request's hint. As in an index, a non-UTF-8 byte is escaped as `\xff`. */
function escapedName(file: string): string {
  return file.replace(/\\x([0-9a-f]{2})/g, (_, digits: string) =>
    String.fromCharCode(Number.parseInt(digits, 16)),
  );
}

export function createTraffic({ ledger, digest, shared, isDamaged, replacedBy }: TrafficOptions): Traffic {
  const talks = new Map<string, Talk>();
  const lists = new Map<string, Set<string>>();
  const replacements = new Set<string>();

  function talkOf(host: string): Talk {
    const found = talks.get(host);
    if (found !== undefined) return found;
    const made: Talk = {
      connections: new Map(),
      failedAt: new Map(),
      lastOfferedAt: new Map(),
      dials: [],
      datagrams: 0,
      contacted: new Set(),
    };
    talks.set(host, made);
    return made;
  }

  function hear(talk: Talk, event: Event, time: number, doubt: boolean): void {
    switch (event.kind) {
      case "conn_open": {
        const line = talk.connections.get(event.conn) ?? newLine(null, true);
        talk.connections.set(event.conn, line);
        line.open = true;
        line.features = offered(event.offer);
        return;
      }
      case "conn_closed": {
        const line = talk.connections.get(event.conn);
        if (line?.address !== null && line?.address !== undefined && !line.open)
          talk.failedAt.set(line.address, time);
        lineEnds(talk, event.conn, time);
        return;
      }
      case "frame": {
        const frame = readFrame(event.bytes);
        const line = talk.connections.get(event.conn);
        if (frame === null || line === undefined) return;
        if (frame.kind === "response") line.outgoing.delete(frame.id);
        if (frame.type === "PublishImage") {
          const image = memberOf(frame.body, "id");
          if (image instanceof Uint8Array) line.images.add(toHex(image));
        }
        if (frame.kind !== "request") return;
        const { type, body } = frame;
        // A corrupted frame may not be a real request, so do not require a response.
        const since = doubt ? Infinity : time;
        line.incoming.set(frame.id, [...(line.incoming.get(frame.id) ?? []), { type, body, since }]);
        return;
      }
      default:
        return;
    }
  }

  function lineEnds(talk: Talk, conn: number, time: number): void {
    for (const image of talk.connections.get(conn)?.images ?? []) talk.lastOfferedAt.set(image, time);
    talk.connections.delete(conn);
  }

  function dialled(host: string, talk: Talk, conn: number, address: string, time: number): void {
    const list = lists.get(host);
    if (list !== undefined && !list.has(address))
      throw new Violation("wrong_address", `${host} connected to the unlisted address ${address}`);
    const failed = talk.failedAt.get(address);
    if (failed !== undefined && time - failed < RETRY - DRIFT)
      throw new Violation(
        "too_many",
        `${host} redialled ${address} only ${time - failed} us after a failure`,
      );
    talk.dials.push(time);
    while (time - (talk.dials[0] ?? time) >= SECOND) talk.dials.shift();
    // The kernel counts dials in fixed one-second windows, so a sliding window may contain twice the limit.
    if (talk.dials.length > 2 * DIALS_MAX)
      throw new Violation("too_many", `${host} dialled ${talk.dials.length} times in one second`);
    talk.connections.set(conn, newLine(address, false));
  }

  function sent(host: string, talk: Talk, conn: number, frame: Frame, time: number, doubt: boolean): void {
    const line = talk.connections.get(conn);
    if (line === undefined) return;
    // Skip responses, which repeat the type of their request. A Byzantine server may request a feature that it has not
    // offered.
    if (frame.kind !== "response") judgeMessage(host, frame.type, line.features);
    judgeIndexMembers(host, frame, line.features);
    if (frame.kind === "request") {
      if (frame.type === "GetBlocks") judgeBlocksAsked(host, bytesAsked(frame.body), line.features);
      line.outgoing.set(frame.id, time);
      if (line.outgoing.size <= QUESTIONS_MAX) return;
      for (const [id, at] of line.outgoing) if (time - at > PATIENCE) line.outgoing.delete(id);
      if (line.outgoing.size > QUESTIONS_MAX)
        throw new Violation(
          "too_many",
          `${host} has ${line.outgoing.size} requests in flight on one connection`,
        );
      return;
    }
    if (frame.kind !== "response") return;
    const waiting = line.incoming.get(frame.id);
    const question = waiting?.shift();
    if (waiting?.length === 0) line.incoming.delete(frame.id);
    if (doubt) return;
    if (question === undefined)
      throw new Violation("wrong_answer", `${host} sent an unsolicited or duplicate ${frame.type} response`);
    if (frame.type === "Error") return;
    if (frame.type !== question.type)
      throw new Violation(
        "wrong_answer",
        `${host} sent a ${frame.type} response to a ${question.type} request`,
      );
    if (isDamaged(host)) return;
    if (frame.type === "GetBlock") checkBlock(host, question.body, frame.body);
    if (frame.type === "GetBlocks") checkBlocks(host, question.body, frame.body);
  }

  /** Compares two blocks, first by interned identity, because the same block may be served a thousand times. */
  function isSame(a: Uint8Array, b: Uint8Array): boolean {
    return a.length === b.length && (shared(a) === shared(b) || equalWords(a, b));
  }

  /**
   * Checks that a `GetBlock` response comes from a file uploaded to that path. If several versions differ there, it
   * must also match the hash.
   */
  function checkBlock(host: string, question: Plain, answer: Plain): void {
    const data = memberOf(answer, "data");
    const hint = memberOf(question, "hint");
    const hash = memberOf(question, "hash");
    if (!(data instanceof Uint8Array) || !Array.isArray(hint) || !(hash instanceof Uint8Array)) return;
    const [path, file, offset] = hint as readonly Plain[];
    if (typeof path !== "string" || typeof file !== "string") return;
    const blockIn = (content: Content | null): Uint8Array | null => {
      const entry = content?.get(byteStringOfText(file).slice(1)) ?? content?.get(escapedName(file).slice(1));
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
  function checkBlocks(host: string, question: Plain, answer: Plain): void {
    const [image, path, numbers] = ["image", "path", "blocks"].map((name) => memberOf(question, name));
    const [given, data] = ["given", "data"].map((name) => memberOf(answer, name));
    if (!(image instanceof Uint8Array) || !(numbers instanceof Uint8Array) || typeof path !== "string")
      return;
    const [upload] = ledger.uploadsOf(path, toHex(image));
    const list = numbersIn(numbers);
    if (upload !== undefined && given instanceof Uint8Array && data instanceof Uint8Array) {
      const { content } = upload;
      if (areBlocks(blocksOf(content), list, given, data)) return;
      const present = replacedBy(host, path);
      if (present !== null && areBlocks(blocksReadIn(present, content), list, given, data))
        return void replacements.add(path);
    }
    throw new Violation(
      "wrong_answer",
      `${host} served blocks of ${path} other than the requested ${list.join()}`,
    );
  }

  /** Returns the total size of the requested blocks, or 0 if no client uploaded the image. */
  function bytesAsked(question: Plain): number {
    const [image, path, numbers] = ["image", "path", "blocks"].map((name) => memberOf(question, name));
    if (!(image instanceof Uint8Array) || !(numbers instanceof Uint8Array) || typeof path !== "string")
      return 0;
    const [upload] = ledger.uploadsOf(path, toHex(image));
    const blocks = upload === undefined ? [] : blocksOf(upload.content);
    return numbersIn(numbers).reduce((sum, number) => sum + (blocks[number]?.length ?? 0), 0);
  }

  function fedAt(host: string, image: string, time: number): number {
    const talk = talks.get(host);
    if (talk === undefined) return -Infinity;
    for (const { images } of talk.connections.values()) if (images.has(image)) return time;
    return talk.lastOfferedAt.get(image) ?? -Infinity;
  }

  return {
    listed(host, addresses) {
      const list = lists.get(host) ?? new Set();
      for (const address of addresses) list.add(address);
      lists.set(host, list);
    },
    started(host) {
      const talk = talks.get(host);
      if (talk === undefined) return;
      talk.connections.clear();
      talk.failedAt.clear();
      talk.dials = [];
    },
    stepped({ host, event, effects, time, mayBeCorrupt: doubt }) {
      const talk = talkOf(host);
      hear(talk, event, time, doubt);
      const list = effects.length === 0 ? undefined : lists.get(host);
      const frames: SentFrame[] = [];
      for (const effect of effects) {
        switch (effect.kind) {
          case "dial":
            dialled(host, talk, effect.conn, effect.address, time);
            break;
          case "close":
            lineEnds(talk, effect.conn, time);
            break;
          case "send_frame": {
            const frame = readFrame(effect.bytes);
            if (frame === null) break;
            sent(host, talk, effect.conn, frame, time, doubt);
            frames.push({ conn: effect.conn, frame });
            break;
          }
          case "send_datagram":
            talk.datagrams += 1;
            if (list?.has(effect.to) === false)
              throw new Violation(
                "wrong_address",
                `${host} sent a datagram to the unlisted address ${effect.to}`,
              );
            // An oversized list of base directories may be sent only to a peer that has not responded to an earlier
            // packet with its digest.
            if (effect.bytes.length > PACKET_BYTES_MAX && !talk.contacted.has(effect.to))
              throw new Violation(
                "too_many",
                `${host} sent an oversized datagram of ${effect.bytes.length} bytes`,
              );
            talk.contacted.add(effect.to);
            break;
          default:
            break;
        }
      }
      // Check deduplication only on servers, because a reading client requests every block position.
      if (frames.length > 0 && list !== undefined && !isDamaged(host))
        judgeRepeats(host, frames, ledger, shared);
    },
    hasSentReplaced: (path) => replacements.has(path),
    datagrams: (host) => talks.get(host)?.datagrams ?? 0,
    lastOfferedAt: fedAt,
    lastOfferedAnywhere: (image, time) => Math.max(...[...talks.keys()].map((host) => fedAt(host, image, time))),
    oldestPendingRequest(host) {
      let oldest: Question | null = null;
      for (const { incoming: asked } of talks.get(host)?.connections.values() ?? [])
        for (const questions of asked.values())
          for (const each of questions)
            if (each.since !== Infinity && (oldest === null || each.since < oldest.since)) oldest = each;
      return oldest;
    },
  };
}

function numbersIn(bytes: Uint8Array): readonly number[] {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  return Array.from({ length: bytes.length / 4 }, (_, at) => view.getUint32(4 * at));
}

function newLine(address: string | null, open: boolean): Line {
  return { address, open, features: [], incoming: new Map(), outgoing: new Map(), images: new Set() };
}
