/**
 * A lightweight cluster for conflict testing: real server kernels on a virtual clock, with a trivial network, disk and
 * signature scheme.
 *
 * It runs a hundred thousand schedules in minutes. Unlike the simulator, it has no disk faults, crashes or storage
 * routines. They do not affect which upload wins, and would make each schedule three times slower.
 */
import { createHash } from "node:crypto";
import { DEFAULT_LIMITS, DEFAULT_SETTINGS } from "../../../kernel/boundary/config.ts";
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";
import { FEATURES } from "../../../kernel/core/features/feature.ts";
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { Event } from "../../../kernel/boundary/event.ts";
import type {
  Address,
  ConnId,
  Digest,
  ImageId,
  MachineId,
  MonoMs,
  UnixMs,
} from "../../../kernel/core/model/ids.ts";
import { createNode, type NodeState, step, wakeAt } from "../../../kernel/server/dispatch/step.ts";
import { randomBelow, keyedPrng } from "../../../kernel/core/base/prng.ts";
import { uploadPayload, type SignatureCheck } from "../../../kernel/signatures/payload.ts";
import { decodeFrame, encodeFrame } from "../../../kernel/core/wire/messages/frame-codec.ts";
import type { Message } from "../../../kernel/core/wire/messages/message-types.ts";
import { createEventHeap } from "../../../sim/world/hosts/event-heap.ts";
import { directoryOf, imageOf, pathOf } from "../../unit/kernel/node-rig.ts";
import { type PlannedUpload, type ConflictSchedule, START_UNIX_MS } from "./schedule.ts";
import { createConflictDisk, fakeIndexText, type ConflictDisk } from "./fake-disk.ts";
import { OPEN_SECURITY } from "../../../kernel/boundary/security-mode.ts";

export const PATH = pathOf("current");
const KEYS = ["11", "22"].map((each) => each.repeat(32) as PublicKey);
const PORT = 24_783;

export type ConflictServer = { readonly node: NodeState; readonly disk: ConflictDisk };
export type ConflictCluster = {
  readonly servers: readonly ConflictServer[];
  /** Positions in the schedule of the uploads that at least one server accepted. */
  readonly accepted: ReadonlySet<number>;
  /** Runs the cluster until the virtual clock reaches `ms`. */
  runUntil(ms: number): void;
  /** Returns true if no frame is in flight and no disk or other operation is pending. */
  isQuiescent(): boolean;
};

type Endpoint = { readonly deliver: (event: Event) => void };
type ConnectionEnd = { readonly to: number; readonly conn: ConnId; lastDeliveryAt: number };

export function runSchedule(schedule: ConflictSchedule): ConflictCluster {
  const { nodes: count, delayMs, diskMs, partition } = schedule;
  const prng = keyedPrng(schedule.seed, "lines");
  const accepted = new Set<number>();
  const heap = createEventHeap();
  let now = 0;
  let busy = 0;
  const after = (ms: number, act: () => void): void => heap.push(now + ms, act);
  const addresses = [
    ...Array.from({ length: count }, (_, at) => `10.0.0.${at + 1}:${PORT}` as Address),
    ...schedule.uploads.map((_, at) => `10.0.1.${at + 1}:40000` as Address),
  ];
  const ends: Map<ConnId, ConnectionEnd>[] = addresses.map(() => new Map());
  const peers: Endpoint[] = [];
  const nextAcceptedId = addresses.map(() => 2);

  /**
   * Returns true if the partition separates two hosts now. Frames on an open connection are delayed until it heals,
   * never lost.
   */
  function isPartitioned(a: number, b: number): boolean {
    if (partition === null || now < partition.from || now >= partition.to || a >= count || b >= count)
      return false;
    return partition.some.includes(a) !== partition.some.includes(b);
  }

  function dial(from: number, conn: ConnId, address: Address): void {
    const to = addresses.indexOf(address);
    after(1 + randomBelow(prng, delayMs), () => {
      if (to < 0 || to >= count || isPartitioned(from, to))
        return peers[from]?.deliver({ kind: "conn_closed", conn, why: "refused" });
      const theirs = (nextAcceptedId[to] ?? 0) as ConnId;
      nextAcceptedId[to] = theirs + 2;
      ends[from]?.set(conn, { to, conn: theirs, lastDeliveryAt: now });
      ends[to]?.set(theirs, { to: from, conn, lastDeliveryAt: now });
      const side = addresses[from] as Address;
      peers[to]?.deliver({ kind: "conn_open", conn: theirs, address: side, side: "accepted" });
      peers[from]?.deliver({ kind: "conn_open", conn, address, side: "dialled" });
    });
  }

  function sendFrame(from: number, conn: ConnId, bytes: Uint8Array): void {
    const end = ends[from]?.get(conn);
    if (end === undefined) return;
    const wait = isPartitioned(from, end.to) && partition !== null ? partition.to - now : 0;
    end.lastDeliveryAt = Math.max(end.lastDeliveryAt, now + wait + 1 + randomBelow(prng, delayMs));
    busy += 1;
    heap.push(end.lastDeliveryAt, () => {
      busy -= 1;
      peers[end.to]?.deliver({ kind: "frame", conn: end.conn, bytes });
    });
  }

  function close(from: number, conn: ConnId): void {
    const end = ends[from]?.get(conn);
    if (end === undefined) return;
    ends[from]?.delete(conn);
    ends[end.to]?.delete(end.conn);
    after(1, () => peers[from]?.deliver({ kind: "conn_closed", conn, why: "asked" }));
    after(1 + randomBelow(prng, delayMs), () =>
      peers[end.to]?.deliver({ kind: "conn_closed", conn: end.conn, why: "closed" }),
    );
  }

  function addServer(at: number): ConflictServer {
    const clock = () => ({ mono: now as MonoMs, wall: (START_UNIX_MS + now) as UnixMs });
    const machine = (at + 1).toString(16).padStart(32, "0") as MachineId;
    const config = {
      machine,
      hostname: `n${at}`,
      port: PORT,
      directories: [directoryOf("site")],
      acceptUnlisted: false,
      features: FEATURES,
      settings: DEFAULT_SETTINGS,
      security: OPEN_SECURITY,
      limits: DEFAULT_LIMITS,
    };
    const node = createNode(config, `${schedule.seed}/${at}`, clock());
    const disk = createConflictDisk();
    let alarm = -1;
    let diskAt = 0;
    const feed = (event: Event): void => {
      for (const effect of step(node, event, clock())) perform(effect);
      const wanted = Math.max(wakeAt(node), now);
      if (alarm >= now && alarm <= wanted) return;
      alarm = wanted;
      heap.push(wanted, () => {
        if (alarm === now) alarm = -1;
        if (wakeAt(node) <= now || alarm === -1) feed({ kind: "wake" });
      });
    };
    const completeAfter = (ms: number, event: () => Event): void => {
      busy += 1;
      after(ms, () => {
        busy -= 1;
        feed(event());
      });
    };
    function perform(effect: Effect): void {
      switch (effect.kind) {
        case "send_datagram": {
          const to = addresses.indexOf(effect.to);
          if (to < 0 || isPartitioned(at, to)) return;
          return after(1 + randomBelow(prng, delayMs), () =>
            peers[to]?.deliver({ kind: "datagram", from: addresses[at] as Address, bytes: effect.bytes }),
          );
        }
        case "dial":
          return dial(at, effect.conn, effect.address);
        case "send_frame":
          return sendFrame(at, effect.conn, effect.bytes);
        case "close":
          return close(at, effect.conn);
        case "disk":
          // Requests complete in order, as they do on a real disk for a single path.
          diskAt = Math.max(diskAt, now) + 1 + randomBelow(prng, diskMs);
          return completeAfter(diskAt - now, () => {
            return { kind: "disk_done", op: effect.op, result: disk.handle(effect.request) };
          });
        case "verify":
          return completeAfter(1, () => ({
            kind: "verified",
            op: effect.op,
            holds: effect.checks.map(isValidSignature),
          }));
        case "digest":
          return completeAfter(1, () => {
            const digest = createHash("sha256").update(effect.bytes).digest("hex") as Digest;
            return { kind: "digested", op: effect.op, digest };
          });
        case "compress":
          return completeAfter(1, () => ({ kind: "compressed", op: effect.op, bytes: null }));
        case "http_get":
          return completeAfter(1, () => ({ kind: "http_got", op: effect.op, body: null }));
        case "resolve":
          return completeAfter(1, () => ({ kind: "resolved", op: effect.op, addresses: [] }));
        case "trace":
        case "ready":
          return;
        default:
          throw new Error(`unsupported effect: ${effect.kind}`);
      }
    }
    peers[at] = { deliver: feed };
    feed({ kind: "keys_changed", keys: { master: KEYS, named: new Map(), ending: [] } });
    const listed = addresses.slice(0, count).map((address, nth) => ({ address, name: `n${nth}` }));
    feed({ kind: "peers_resolved", peers: listed });
    feed({ kind: "wake" });
    return { node, disk };
  }

  /** Adds a client that uploads to each of its target servers, then stays connected to serve its index. */
  function addClient(nth: number, upload: PlannedUpload): void {
    const at = count + nth;
    const image = imageOf(upload.image);
    let conns = 1;
    const send = (conn: ConnId, message: Message): void => sendFrame(at, conn, encodeFrame(message));
    peers[at] = {
      deliver(event) {
        if (event.kind === "conn_open") {
          send(event.conn, { kind: "notification", notification: { type: "PublishImage", image } });
          send(event.conn, { kind: "request", id: 1, request: requestOf(upload, image) });
        }
        if (event.kind !== "frame") return;
        const decoded = decodeFrame(event.bytes);
        if (!decoded.ok) throw new Error(`a client cannot decode a frame: ${decoded.code}`);
        const { message } = decoded;
        if (
          message.kind === "response" &&
          message.response.type === "ReplaceDir" &&
          message.response.accepted
        )
          accepted.add(nth);
        if (message.kind !== "request") return;
        const response =
          message.request.type === "GetIndex"
            ? ({ type: "GetIndex", data: fakeIndexText(image) } as const)
            : ({ type: "Error", text: "nothing else is here" } as const);
        send(event.conn, { kind: "response", id: message.id, response });
      },
    };
    heap.push(upload.at, () => {
      for (const to of upload.to) {
        dial(at, conns as ConnId, addresses[to] as Address);
        conns += 2;
      }
    });
  }

  const servers = Array.from({ length: count }, (_, at) => addServer(at));
  for (const [nth, upload] of schedule.uploads.entries()) addClient(nth, upload);
  return {
    servers,
    accepted,
    runUntil(ms) {
      for (;;) {
        now = heap.nextTime();
        if (now > ms || !heap.pop()) break;
        heap.run();
      }
      now = ms;
    },
    isQuiescent: () => busy === 0,
  };
}

function requestOf({ timestamp, key }: PlannedUpload, image: ImageId) {
  const payload = uploadPayload(PATH, image, timestamp);
  const signature = sign(payload, Buffer.from(KEYS[key] ?? "", "hex"));
  return {
    type: "ReplaceDir",
    oldImage: null,
    path: PATH,
    image,
    timestamp,
    signatures: [signature],
  } as const;
}

/** Computes a fake signature from the public key alone. This is enough because no schedule attempts a forgery. */
function sign(payload: Uint8Array, publicKey: Uint8Array): Uint8Array {
  return createHash("sha512").update(payload).update(publicKey).digest();
}

function isValidSignature({ payload, signature, publicKey }: SignatureCheck): boolean {
  return Buffer.compare(sign(payload, publicKey), signature) === 0;
}
