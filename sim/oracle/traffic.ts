/**
 * What servers and clients send, message by message: the receiver, the size, and whether an answer is what was asked for.
 * A question is answered once, with the bytes of a file that a client uploaded there.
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
  /** Whether a server has sent blocks of what a fault had put in the place of this image. */
  hasSentReplaced(path: string): boolean;
  /** Datagrams that a server has sent so far. */
  datagrams(host: string): number;
  /** When a client that has an image was last connected to a server, in virtual microseconds; -Infinity: never. */
  fedAt(host: string, image: string, time: number): number;
  /** The same of all servers. */
  fedAnywhere(image: string, time: number): number;
  /** The oldest question that a server was asked and has not answered, and since when. */
  unanswered(host: string): { readonly type: string; readonly since: number } | null;
};

export type TrafficOptions = {
  readonly ledger: Ledger;
  /** Of a block, 32 bytes in hex. */
  readonly digest: (bytes: Uint8Array) => string;
  /** The one array that stands for all with these bytes. */
  readonly shared: (bytes: Uint8Array) => Uint8Array;
  /** A fault has changed files of a server: what it reads may be anything. */
  readonly isDamaged: (host: string) => boolean;
  /** What a path shows since a fault has replaced what the server had there; null: no fault has. */
  readonly replacedBy: (host: string, path: string) => Content | null;
};

type Question = { readonly type: string; readonly body: Plain; readonly since: number };
type Line = {
  /** Null for one that was accepted. */
  readonly address: string | null;
  open: boolean;
  /** What the other side has offered. */
  features: readonly string[];
  readonly asked: Map<number, Question[]>;
  /** When each question of ours was sent. */
  readonly asking: Map<number, number>;
  /** What the other side has said that it has. */
  readonly images: Set<string>;
};
type Talk = {
  readonly lines: Map<number, Line>;
  readonly failedAt: Map<string, number>;
  /** When a connection has ended on which an image was to be had. */
  readonly fedAt: Map<string, number>;
  dials: number[];
  datagrams: number;
  /** Where datagrams have gone. */
  readonly met: Set<string>;
};

const BLOCK_BYTES = 32_768;
/** As the bounds of the kernel say: of a connection, a second and a datagram. */
const QUESTIONS_MAX = 256;
const DIALS_MAX = 100;
const PACKET_BYTES_MAX = 1_400;
const RETRY = SECOND;
const DRIFT = SECOND / 100; // clocks that run fast
const PATIENCE = 90 * SECOND; // no question is waited for longer

/** A path that is not UTF-8 stands in a hint as in an index: `\\xff` for a byte. */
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
      lines: new Map(),
      failedAt: new Map(),
      fedAt: new Map(),
      dials: [],
      datagrams: 0,
      met: new Set(),
    };
    talks.set(host, made);
    return made;
  }

  function hear(talk: Talk, event: Event, time: number, doubt: boolean): void {
    switch (event.kind) {
      case "conn_open": {
        const line = talk.lines.get(event.conn) ?? newLine(null, true);
        talk.lines.set(event.conn, line);
        line.open = true;
        line.features = offered(event.offer);
        return;
      }
      case "conn_closed": {
        const line = talk.lines.get(event.conn);
        if (line?.address !== null && line?.address !== undefined && !line.open)
          talk.failedAt.set(line.address, time);
        lineEnds(talk, event.conn, time);
        return;
      }
      case "frame": {
        const frame = readFrame(event.bytes);
        const line = talk.lines.get(event.conn);
        if (frame === null || line === undefined) return;
        if (frame.kind === "response") line.asking.delete(frame.id);
        if (frame.type === "PublishImage") {
          const image = memberOf(frame.body, "id");
          if (image instanceof Uint8Array) line.images.add(toHex(image));
        }
        if (frame.kind !== "request") return;
        const { type, body } = frame;
        // A damaged request may be none: it needs no answer.
        const since = doubt ? Infinity : time;
        line.asked.set(frame.id, [...(line.asked.get(frame.id) ?? []), { type, body, since }]);
        return;
      }
      default:
        return;
    }
  }

  function lineEnds(talk: Talk, conn: number, time: number): void {
    for (const image of talk.lines.get(conn)?.images ?? []) talk.fedAt.set(image, time);
    talk.lines.delete(conn);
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
    // Counted by the second, so that the ends of two may come together.
    if (talk.dials.length > 2 * DIALS_MAX)
      throw new Violation("too_many", `${host} dialled ${talk.dials.length} times in one second`);
    talk.lines.set(conn, newLine(address, false));
  }

  function sent(host: string, talk: Talk, conn: number, frame: Frame, time: number, doubt: boolean): void {
    const line = talk.lines.get(conn);
    if (line === undefined) return;
    // An answer has the type of its question, and a server that lies may ask what it has not offered.
    if (frame.kind !== "response") judgeMessage(host, frame.type, line.features);
    judgeIndexMembers(host, frame, line.features);
    if (frame.kind === "request") {
      if (frame.type === "GetBlocks") judgeBlocksAsked(host, bytesAsked(frame.body), line.features);
      line.asking.set(frame.id, time);
      if (line.asking.size <= QUESTIONS_MAX) return;
      for (const [id, at] of line.asking) if (time - at > PATIENCE) line.asking.delete(id);
      if (line.asking.size > QUESTIONS_MAX)
        throw new Violation(
          "too_many",
          `${host} has ${line.asking.size} requests in flight on one connection`,
        );
      return;
    }
    if (frame.kind !== "response") return;
    const waiting = line.asked.get(frame.id);
    const question = waiting?.shift();
    if (waiting?.length === 0) line.asked.delete(frame.id);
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

  /** A block that is served a thousand times is compared with the uploaded one as an array that stands for both. */
  function isSame(a: Uint8Array, b: Uint8Array): boolean {
    return a.length === b.length && (shared(a) === shared(b) || equalWords(a, b));
  }

  /** The bytes are of a file uploaded there, and where several may be meant, those with the hash. */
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

  /** Each is the block of that number of the image that was asked for. */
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

  /** 0 of an image that no client has uploaded. */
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
    for (const { images } of talk.lines.values()) if (images.has(image)) return time;
    return talk.fedAt.get(image) ?? -Infinity;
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
      talk.lines.clear();
      talk.failedAt.clear();
      talk.dials = [];
    },
    stepped({ host, event, effects, time, doubt }) {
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
            // A long list of directories goes whole only to a server that has left its digest without an answer.
            if (effect.bytes.length > PACKET_BYTES_MAX && !talk.met.has(effect.to))
              throw new Violation(
                "too_many",
                `${host} sent an oversized datagram of ${effect.bytes.length} bytes`,
              );
            talk.met.add(effect.to);
            break;
          default:
            break;
        }
      }
      // A client that reads asks for each place.
      if (frames.length > 0 && list !== undefined && !isDamaged(host))
        judgeRepeats(host, frames, ledger, shared);
    },
    hasSentReplaced: (path) => replacements.has(path),
    datagrams: (host) => talks.get(host)?.datagrams ?? 0,
    fedAt,
    fedAnywhere: (image, time) => Math.max(...[...talks.keys()].map((host) => fedAt(host, image, time))),
    unanswered(host) {
      let oldest: Question | null = null;
      for (const { asked } of talks.get(host)?.lines.values() ?? [])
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
  return { address, open, features: [], asked: new Map(), asking: new Map(), images: new Set() };
}
