/**
 * Makes a server Byzantine. It runs the real state machine, while this module alters, replays or delays its traffic.
 *
 *   blocks       flips bits in the blocks that it sends, and forges the anchors, checksums and bytes of block deltas
 *   index        sends indexes that name files outside the image, repeat entries, are empty or are truncated
 *   gossip       resends other servers' packets from its own address: unchanged, corrupted, or under its own machine ID
 *   replay       resends frames that it has received, on any connection
 *   slow         sends every frame nine seconds late
 *   silent       accepts connections but sends nothing
 *   equivocate   keeps sending stale gossip to half of its peers, and sends listings in reverse order
 *
 * With `blocks` and `index`, half of the compressed responses carry an invalid stream instead.
 */
import { chance, type Prng, randomBelow } from "../../../kernel/core/base/prng.ts";
import type { Address, ConnId } from "../../../kernel/core/model/ids.ts";
import { cborFieldOf, DELTA_MESSAGE_TYPES, readFrame } from "../../invariants/frame-decoder.ts";
import type { Host, TrafficInterceptor } from "../../world/hosts/host-types.ts";
import { SECOND } from "../../world/hosts/timeline.ts";
import type { World } from "../../world/hosts/world.ts";
import type { ByzantineBehaviour } from "../../scenarios/script/fault-verbs.ts";
import { withFlippedBit } from "../../world/network/network.ts";
import { concatChunks } from "../../../kernel/core/base/text.ts";

const SLOW_DELAY_MICROS = 9 * SECOND;
/** Offset of the machine ID in a packet, after the CBOR map header, the key `machine_id` and the byte string header. */
const MACHINE_ID_OFFSET = 13;
const MACHINE_ID_BYTES = 16;
const CAPTURED_MAX = 50; // number of captured messages to store for replay
const DATAGRAMS_MAX = 1_000; // per second

export function makeByzantine(
  host: Host,
  behaviours: readonly ByzantineBehaviour[],
  { draws, links, network, timeline }: World,
): void {
  const packets: Uint8Array[] = [];
  const frames: Uint8Array[] = [];
  const earlyPackets: Uint8Array[] = [];
  const conns = new Set<ConnId>();
  const draw = (about: string) => draws.next("lie", host.name, about);

  function flipBit(bytes: Uint8Array, about: string): Uint8Array {
    const [stream, half] = [draw(about), bytes.length >> 1];
    const at = half + randomBelow(stream, Math.max(1, bytes.length - half));
    return withFlippedBit(bytes, 8 * at + randomBelow(stream, 8));
  }

  /** Corrupts a response that contains blocks or an index. Other frames are returned unchanged. */
  function corruptResponse(bytes: Uint8Array): Uint8Array {
    if (!behaviours.includes("blocks") && !behaviours.includes("index")) return bytes;
    const frame = readFrame(bytes);
    const data = frame?.kind === "response" ? cborFieldOf(frame.body, "data") : null;
    if (frame === null || !(data instanceof Uint8Array)) return bytes;
    const isCompressed = typeof cborFieldOf(frame.body, "length") === "number";
    const isTargeted = behaviours.includes(frame.type.startsWith("GetIndex") ? "index" : "blocks");
    // An invalid first token makes the stream undecodable. The other corruptions mostly decode to wrong data.
    if (isCompressed && isTargeted && randomBelow(draw("stream"), 2) === 0)
      return withData(bytes, data, data.slice().fill(0xff, 0, 1));
    if (DELTA_MESSAGE_TYPES.includes(frame.type))
      return behaviours.includes("blocks")
        ? withData(bytes, data, forgeDeltaData(frame.type, data, draw("delta")))
        : bytes;
    if (frame.type === "GetRecipes")
      return behaviours.includes("blocks") && data.length > 0
        ? withData(bytes, data, flipBit(data, "delta"))
        : bytes;
    const isBlock = frame.type.startsWith("GetBlock");
    if (!behaviours.includes(isBlock ? "blocks" : "index")) return bytes;
    if (isBlock) return withData(bytes, data, flipBit(data, "block"));
    if (cborFieldOf(frame.body, "difference") === true)
      return withData(bytes, data, corruptDelta(data, draw("index")));
    const isLast = data.byteOffset + data.length === bytes.byteOffset + bytes.length;
    return withData(bytes, data, isLast ? corruptIndex(data, draw("index")) : withPathTraversal(data));
  }

  let currentSecond = 0;
  let sent = 0;
  const tamper: TrafficInterceptor = {
    datagramIn(bytes) {
      const hasPacket = bytes.length > MACHINE_ID_OFFSET + MACHINE_ID_BYTES; // an encrypted datagram may contain only a number
      if (hasPacket && behaviours.includes("gossip") && packets.length < CAPTURED_MAX)
        packets.push(bytes.slice());
    },
    frameIn(conn, bytes) {
      conns.add(conn);
      if (behaviours.includes("replay") && frames.length < CAPTURED_MAX) frames.push(bytes.slice());
    },
    datagramOut(bytes, to, sealed) {
      if (behaviours.includes("silent") || isOverRateLimit()) return;
      if (behaviours.includes("equivocate") && earlyPackets.length < CAPTURED_MAX)
        earlyPackets.push(bytes.slice());
      const stalePacket = earlyPackets[randomBelow(draw("told"), Math.max(1, earlyPackets.length))];
      if (stalePacket !== undefined && receivesStaleGossip(to))
        return network.send(host.station, to, stalePacket, sealed);
      const stream = draw("datagram");
      const old = packets[randomBelow(stream, Math.max(1, packets.length))];
      if (old !== undefined && randomBelow(stream, 2) === 0) {
        const variant = randomBelow(stream, 3);
        network.send(
          host.station,
          to,
          variant === 0
            ? old
            : variant === 1
              ? flipBit(old, "packet")
              : withIndefiniteKey(withOwnMachineId(old, bytes)),
          sealed,
        );
      }
      network.send(host.station, to, bytes, sealed);
    },
    frameOut(honest, conn, sent) {
      if (behaviours.includes("silent")) return;
      const bytes = corruptResponse(behaviours.includes("equivocate") ? reverseListing(honest) : honest);
      const { incarnation } = host.station;
      const send = (): void => {
        if (host.station.incarnation === incarnation) links.send(host.station, conn, bytes, sent);
      };
      if (behaviours.includes("slow")) timeline.after(SLOW_DELAY_MICROS, send);
      else send();
      const old = frames[randomBelow(draw("frame"), Math.max(1, frames.length))];
      if (old !== undefined && conns.has(conn)) links.send(host.station, conn, old);
    },
  };
  host.setTamper(tamper);

  /**
   * Rate-limits outgoing datagrams. Each replayed packet causes a response that triggers more replays, so the traffic
   * would grow without limit.
   */
  function isOverRateLimit(): boolean {
    const second = Math.floor(timeline.now() / SECOND);
    if (second !== currentSecond) sent = 0;
    currentSecond = second;
    sent += 1;
    return sent > DATAGRAMS_MAX;
  }
}

/** Reverses the entries of a listing response. Honest servers send them sorted by name. */
function reverseListing(frame: Uint8Array): Uint8Array {
  const isListing = readFrame(frame)?.type === "GetBaseDir" && frame[1] === RESPONSE;
  const dirs = frame.findIndex((_, at) => DIRS_KEY.every((byte, offset) => frame[at + offset] === byte));
  const count = (frame[dirs + DIRS_KEY.length] ?? 0) - CBOR_MAP;
  if (!isListing || dirs < 0 || count < 2 || count > CBOR_INLINE_MAX) return frame;
  const copy = frame.slice();
  let at = frame.length;
  for (let from = dirs + DIRS_KEY.length + 1; from < frame.length;) {
    const end = endOfItem(frame, endOfItem(frame, from));
    at -= end - from;
    copy.set(frame.subarray(from, end), at);
    from = end;
  }
  return copy;
}

const RESPONSE = 2;
const DIRS_KEY = [0x64, 0x64, 0x69, 0x72, 0x73]; // the CBOR text string "dirs"
const CBOR_MAP = 0xa0;
const CBOR_INLINE_MAX = 23; // largest value that fits in the first byte of a CBOR item

/** Returns the offset just past the definite-length CBOR item at `at`. */
function endOfItem(bytes: Uint8Array, at: number): number {
  const head = bytes[at] ?? 0;
  const [major, info] = [head >> 5, head & 31];
  const width = info <= CBOR_INLINE_MAX ? 0 : 2 ** (info - CBOR_INLINE_MAX - 1);
  let value = width === 0 ? info : 0;
  for (const byte of bytes.subarray(at + 1, at + 1 + width)) value = value * 256 + byte;
  let end = at + 1 + width;
  if (major === 2 || major === 3) return end + value;
  const items = major === 4 ? value : major === 5 ? 2 * value : 0;
  for (let each = 0; each < items; each++) end = endOfItem(bytes, end);
  return end;
}

/**
 * Returns a copy of the frame with `other` in place of `data`, a view into the frame. Their lengths may differ only if
 * `data` is the last item.
 */
function withData(frame: Uint8Array, data: Uint8Array, other: Uint8Array): Uint8Array {
  const start = data.byteOffset - frame.byteOffset;
  if (data.length === other.length) {
    const copy = frame.slice();
    copy.set(other, start);
    return copy;
  }
  const heads = [1, 2, 3, 5].filter((bytes) => lengthAt(frame, start - bytes, bytes) === data.length);
  const head = start - (heads.at(-1) ?? 1);
  const header = Uint8Array.of(0x5a, 0, 0, 0, 0); // CBOR header of a byte string with a 4-byte length
  new DataView(header.buffer).setUint32(1, other.length);
  return concatChunks([frame.subarray(0, head), header, other]);
}

/**
 * Decodes the length from a CBOR byte string header of the given size. Returns -1 if there is no such header at `at`.
 */
function lengthAt(frame: Uint8Array, at: number, bytes: number): number {
  const first = frame[at] ?? 0;
  if (bytes === 1) return first >> 5 === 2 && (first & 31) < 24 ? first & 31 : -1;
  if (first !== 0x58 + Math.log2(bytes - 1)) return -1;
  let length = 0;
  for (let next = 1; next < bytes; next++) length = length * 256 + (frame[at + next] ?? 0);
  return length;
}

/** Returns a copy of another server's packet that carries this server's machine ID. */
function withOwnMachineId(another: Uint8Array, own: Uint8Array): Uint8Array {
  const copy = another.slice();
  copy.set(own.subarray(MACHINE_ID_OFFSET, MACHINE_ID_OFFSET + MACHINE_ID_BYTES), MACHINE_ID_OFFSET);
  return copy;
}

/** Re-encodes the packet's `machine_id` key as an indefinite-length CBOR string. */
function withIndefiniteKey(packet: Uint8Array): Uint8Array {
  const end = MACHINE_ID_OFFSET - 1; // end offset of the `machine_id` key
  return Uint8Array.of(
    ...packet.subarray(0, 1),
    0x7f,
    ...packet.subarray(1, end),
    0xff,
    ...packet.subarray(end),
  );
}

/** Returns true if the Byzantine server sends outdated gossip to this address, as it does to half of all addresses. */
function receivesStaleGossip(to: Address): boolean {
  return /[13579]:/.test(to);
}

/**
 * Corrupts an index delta without changing its length: it goes out of bounds, repeats the older index, or has one
 * flipped bit.
 */
function corruptDelta(honest: Uint8Array, stream: Prng): Uint8Array {
  const copy = honest.slice();
  const variant = randomBelow(stream, 3);
  if (variant === 0) return copy.fill(0xff, 4, 8);
  if (variant === 1) return copy.map((_, at) => (at % 8 === 4 ? 0x80 : 0));
  const at = randomBelow(stream, copy.length);
  return copy.fill((copy[at] ?? 0) ^ 1, at, at + 1);
}

function corruptIndex(text: Uint8Array, stream: Prng): Uint8Array {
  const lines = text.lastIndexOf(0x0a, text.length - 2);
  switch (randomBelow(stream, 4)) {
    case 0:
      return withPathTraversal(text);
    case 1:
      return text.subarray(0, randomBelow(stream, text.length));
    case 2:
      return new Uint8Array(0);
    default:
      // Corrupt the index by duplicating all the entries that precede its footer.
      return concatChunks([text.subarray(0, Math.max(0, lines)), text]);
  }
}

/**
 * Overwrites the start of a path in the index with `/../`. The length stays the same, so only the hash reveals the
 * change.
 */
function withPathTraversal(text: Uint8Array): Uint8Array {
  const copy = text.slice();
  const at = copy.findIndex((byte, start) => byte === 0x0a && copy[start + 1] === 0x2f);
  if (at >= 0 && at + 6 < copy.length) copy.set([0x2f, 0x2e, 0x2e, 0x2f], at + 1);
  return copy;
}

/** Returns wrong anchors, checksums or literal bytes. Only one of the variants changes the length. */
function forgeDeltaData(type: string, honest: Uint8Array, stream: Prng): Uint8Array {
  const width = type === "GetAnchors" ? 6 : 4;
  // The later rounds are only reached after some correct anchors.
  if (type === "GetAnchors" && chance(stream, 2, 3)) return honest;
  switch (randomBelow(stream, 5)) {
    case 0:
      return honest.map(() => randomBelow(stream, 256));
    case 1:
      return honest.subarray(0, randomBelow(stream, honest.length));
    case 2:
      // Anchors keep their fingerprints, but claim other positions.
      return honest.map((byte, at) => (at % width < 2 ? randomBelow(stream, 256) : byte));
    default:
      // Each piece gets the entry of its successor, so the receiver finds real data for the wrong place.
      return honest.map((_, at) => honest[(at + width) % honest.length] ?? 0);
  }
}
