/**
 * A server that lies. Its machine is the real one: its answers are changed when they are sent, and what goes in and out is
 * kept, damaged, repeated or delayed without a look at it.
 *
 *   blocks   sends blocks in which bits are flipped
 *   index    sends indexes that name files outside their image, twice, of no length, or that end too early
 *   gossip   sends again what others have sent, from its own address: whole, damaged, or as what it says itself
 *   replay   sends again the frames that were brought here, to every host that it is connected to
 *   slow     sends everything nine seconds late
 *   silent   accepts connections and sends nothing
 *   equivocate   tells half of the others what it told first, for ever, and the rest what is so; lists its images backwards
 */
import { below, type Prng } from "../../kernel/prng.ts";
import type { Address, ConnId } from "../../kernel/ids.ts";
import { memberOf, readFrame } from "../oracle/frames.ts";
import type { Host, Tamper } from "../world/host-types.ts";
import type { Lie } from "../script/script.ts";
import { SECOND } from "../world/timeline.ts";
import type { World } from "../world/world.ts";

const SLOWNESS = 9 * SECOND;
/** In each packet of ours: behind the head of a map, and the head, the text `machine_id` and another head. */
const MACHINE_AT = 13;
const MACHINE_BYTES = 16;
const KEPT_MAX = 50; // of what others sent, to be sent again
const DATAGRAMS_MAX = 1_000; // a second

export function betray(host: Host, how: readonly Lie[], { draws, links, network, timeline }: World): void {
  const packets: Uint8Array[] = [];
  const frames: Uint8Array[] = [];
  const toldOnce: Uint8Array[] = [];
  const conns = new Set<ConnId>();
  const draw = (about: string) => draws.next("lie", host.name, about);

  function damaged(bytes: Uint8Array, about: string): Uint8Array {
    const copy = bytes.slice();
    const stream = draw(about);
    const half = copy.length >> 1;
    const at = half + below(stream, Math.max(1, copy.length - half));
    copy[at] = (copy[at] ?? 0) ^ (1 << below(stream, 8));
    return copy;
  }

  /** What it sends instead of an answer with blocks or an index, wherever these came from. */
  function lieFor(bytes: Uint8Array): Uint8Array {
    if (!how.includes("blocks") && !how.includes("index")) return bytes;
    const frame = readFrame(bytes);
    const data = frame?.kind === "response" ? memberOf(frame.body, "data") : null;
    if (frame === null || !(data instanceof Uint8Array)) return bytes;
    const isBlock = frame.type.startsWith("GetBlock");
    if (!how.includes(isBlock ? "blocks" : "index")) return bytes;
    if (isBlock) return withData(bytes, data, damaged(data, "block"));
    if (memberOf(frame.body, "difference") === true)
      return withData(bytes, data, falseDifference(data, draw("index")));
    const isLast = data.byteOffset + data.length === bytes.byteOffset + bytes.length;
    return withData(bytes, data, isLast ? hostileIndex(data, draw("index")) : climbing(data));
  }

  let counted = 0;
  let sent = 0;
  const tamper: Tamper = {
    datagramIn(bytes) {
      const hasPacket = bytes.length > MACHINE_AT + MACHINE_BYTES; // a sealed one may be a number alone
      if (hasPacket && how.includes("gossip") && packets.length < KEPT_MAX) packets.push(bytes.slice());
    },
    frameIn(conn, bytes) {
      conns.add(conn);
      if (how.includes("replay") && frames.length < KEPT_MAX) frames.push(bytes.slice());
    },
    datagramOut(bytes, to, sealed) {
      if (how.includes("silent") || isOverdone()) return;
      if (how.includes("equivocate") && toldOnce.length < KEPT_MAX) toldOnce.push(bytes.slice());
      const told = toldOnce[below(draw("told"), Math.max(1, toldOnce.length))];
      if (told !== undefined && isToldTheOld(to)) return network.send(host.station, to, told, sealed);
      const stream = draw("datagram");
      const old = packets[below(stream, Math.max(1, packets.length))];
      if (old !== undefined && below(stream, 2) === 0) {
        const lie = below(stream, 3);
        network.send(
          host.station,
          to,
          lie === 0 ? old : lie === 1 ? damaged(old, "packet") : opened(said(old, bytes)),
          sealed,
        );
      }
      network.send(host.station, to, bytes, sealed);
    },
    frameOut(honest, conn, sent) {
      if (how.includes("silent")) return;
      const bytes = lieFor(how.includes("equivocate") ? backwards(honest) : honest);
      const { lives } = host.station;
      const send = (): void => {
        if (host.station.lives === lives) links.send(host.station, conn, bytes, sent);
      };
      if (how.includes("slow")) timeline.after(SLOWNESS, send);
      else send();
      const old = frames[below(draw("frame"), Math.max(1, frames.length))];
      if (old !== undefined && conns.has(conn)) links.send(host.station, conn, old);
    },
  };
  host.setTamper(tamper);

  /** Old packets are answered, and each answer brings more of them: without an end to that, there is none. */
  function isOverdone(): boolean {
    const second = Math.floor(timeline.now() / SECOND);
    if (second !== counted) sent = 0;
    counted = second;
    sent += 1;
    return sent > DATAGRAMS_MAX;
  }
}

/** The same listing, which every other server sends in the order of its names. */
function backwards(frame: Uint8Array): Uint8Array {
  const isListing = readFrame(frame)?.type === "GetBaseDir" && frame[1] === RESPONSE;
  const dirs = frame.findIndex((_, at) => DIRS.every((byte, place) => frame[at + place] === byte));
  const count = (frame[dirs + DIRS.length] ?? 0) - MAP;
  if (!isListing || dirs < 0 || count < 2 || count > SHORT_MAX) return frame;
  const copy = frame.slice();
  let at = frame.length;
  for (let from = dirs + DIRS.length + 1; from < frame.length; ) {
    const end = endOfItem(frame, endOfItem(frame, from));
    at -= end - from;
    copy.set(frame.subarray(from, end), at);
    from = end;
  }
  return copy;
}

const RESPONSE = 2;
const DIRS = [0x64, 0x64, 0x69, 0x72, 0x73]; // the text `dirs`
const MAP = 0xa0;
const SHORT_MAX = 23; // what the head of an item tells by itself

/** Behind an item of definite length. */
function endOfItem(bytes: Uint8Array, at: number): number {
  const head = bytes[at] ?? 0;
  const [major, info] = [head >> 5, head & 31];
  const width = info <= SHORT_MAX ? 0 : 2 ** (info - SHORT_MAX - 1);
  let value = width === 0 ? info : 0;
  for (const byte of bytes.subarray(at + 1, at + 1 + width)) value = value * 256 + byte;
  let end = at + 1 + width;
  if (major === 2 || major === 3) return end + value;
  const items = major === 4 ? value : major === 5 ? 2 * value : 0;
  for (let each = 0; each < items; each++) end = endOfItem(bytes, end);
  return end;
}

/** A frame with another byte string in place of `data`, which is a view of it. The other one may have another length if it comes last. */
function withData(frame: Uint8Array, data: Uint8Array, other: Uint8Array): Uint8Array {
  const start = data.byteOffset - frame.byteOffset;
  if (data.length === other.length) {
    const copy = frame.slice();
    copy.set(other, start);
    return copy;
  }
  const heads = [1, 2, 3, 5].filter((bytes) => lengthAt(frame, start - bytes, bytes) === data.length);
  const head = start - (heads.at(-1) ?? 1);
  const copy = new Uint8Array(head + LENGTH_BYTES_MAX + other.length);
  copy.set(frame.subarray(0, head));
  copy[head] = 0x5a; // a byte string with a length of four bytes
  new DataView(copy.buffer).setUint32(head + 1, other.length);
  copy.set(other, head + LENGTH_BYTES_MAX);
  return copy;
}

const LENGTH_BYTES_MAX = 5;

/** The length in a CBOR head of so many bytes; -1 when there is none of a byte string. */
function lengthAt(frame: Uint8Array, at: number, bytes: number): number {
  const first = frame[at] ?? 0;
  if (bytes === 1) return first >> 5 === 2 && (first & 31) < 24 ? first & 31 : -1;
  if (first !== 0x58 + Math.log2(bytes - 1)) return -1;
  let length = 0;
  for (let next = 1; next < bytes; next++) length = length * 256 + (frame[at + next] ?? 0);
  return length;
}

/** What another machine said, in the name of the machine that says this. */
function said(another: Uint8Array, own: Uint8Array): Uint8Array {
  const copy = another.slice();
  copy.set(own.subarray(MACHINE_AT, MACHINE_AT + MACHINE_BYTES), MACHINE_AT);
  return copy;
}

/** The same packet, with a text of open length in place of the name in front of the machine id. */
function opened(packet: Uint8Array): Uint8Array {
  const end = MACHINE_AT - 1; // of that name
  const copy = new Uint8Array(packet.length + 2);
  copy.set(packet.subarray(0, 1));
  copy[1] = 0x7f;
  copy.set(packet.subarray(1, end), 2);
  copy[end + 1] = 0xff;
  copy.set(packet.subarray(end), end + 2);
  return copy;
}

/** Half of all addresses. */
function isToldTheOld(to: Address): boolean {
  return /[13579]:/.test(to);
}

/** Of the same length: other bytes of the older text or new ones, a step beyond either, or the older text again and again. */
function falseDifference(honest: Uint8Array, stream: Prng): Uint8Array {
  const copy = honest.slice();
  const how = below(stream, 3);
  if (how === 0) return copy.fill(0xff, 4, 8);
  if (how === 1) return copy.map((_, at) => (at % 8 === 4 ? 0x80 : 0));
  const at = below(stream, copy.length);
  return copy.fill((copy[at] ?? 0) ^ 1, at, at + 1);
}

function hostileIndex(text: Uint8Array, stream: Prng): Uint8Array {
  const lines = text.lastIndexOf(0x0a, text.length - 2);
  switch (below(stream, 4)) {
    case 0:
      return climbing(text);
    case 1:
      return text.subarray(0, below(stream, text.length));
    case 2:
      return new Uint8Array(0);
    default: {
      // Every entry twice, in front of the footer.
      const twice = new Uint8Array(text.length + Math.max(0, lines));
      twice.set(text.subarray(0, Math.max(0, lines)));
      twice.set(text, Math.max(0, lines));
      return twice;
    }
  }
}

/** `/sub0/plain` becomes `/../../lain`: the same length, so that only the digest tells. */
function climbing(text: Uint8Array): Uint8Array {
  const copy = text.slice();
  const at = copy.findIndex((byte, start) => byte === 0x0a && copy[start + 1] === 0x2f);
  if (at >= 0 && at + 6 < copy.length) copy.set([0x2f, 0x2e, 0x2e, 0x2f], at + 1);
  return copy;
}
