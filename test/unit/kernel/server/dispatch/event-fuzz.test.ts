/**
 * Fuzzes one node with random events in random order: valid, unexpected and corrupted frames and datagrams, disk
 * successes and failures, connections that open and close, and time jumps.
 *
 * No event may throw, and no per-connection state may remain once all peers and clients have disconnected.
 *
 * @module-tag ci
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { assertInvariants } from "../../../../../kernel/server/dispatch/invariants.ts";
import type { DirectoryConfig } from "../../../../../kernel/boundary/config.ts";
import type { DiskRequest } from "../../../../../kernel/storage/disk-requests.ts";
import type { Effect } from "../../../../../kernel/boundary/effect.ts";
import type { ConnId, Digest, ImageId, MachineId, VPath } from "../../../../../kernel/core/model/ids.ts";
import { randomBelow, chance, keyedPrng, type Prng } from "../../../../../kernel/core/base/prng.ts";
import { overviewOf, pathsAfter } from "../../../../../kernel/server/monitoring/status/dashboard-data.ts";
import { statusPage } from "../../../../../kernel/server/monitoring/status/status.ts";
import { encodeFrame } from "../../../../../kernel/core/wire/messages/frame-codec.ts";
import type {
  Message,
  Notification,
  Request,
  Response,
} from "../../../../../kernel/core/wire/messages/message-types.ts";
import { encodePacket, type GossipMessage } from "../../../../../kernel/core/wire/packets/packet-codec.ts";
import type { Listing } from "../../../../../kernel/core/wire/signed-state.ts";
import type { DiskResult, FoundImage } from "../../../../../kernel/storage/disk-results.ts";
import {
  addressOf,
  createRig,
  hashOfNumber,
  imageOf,
  indexOf,
  machineOf,
  type Rig,
  SELF,
  sentFrames,
  stageWithMissingBlocks,
  START_WALL_MS,
} from "../../node-rig.ts";

const RUNS = Number(process.env["FUZZ_RUNS"] ?? 25);
/** Seeds that once found a bug. */
const REGRESSION_SEEDS = [316656922];
const STEPS = 400;
const BLOCK_COUNT = 40;
const PATHS = [
  "/site/a",
  "/site/b",
  "/site/c",
  "/site/c.new",
  "/site/.d",
  "/site",
  "/site/x/y",
  "/other/a",
  "/q",
];
const DISK_ERROR_CODES = [
  "no_space",
  "io",
  "missing",
  "stage_incomplete",
  "index_missing",
  "index_invalid",
  "already_exists",
];
const PAGES = [
  "{",
  "[]",
  "null",
  '{"/site":{"hash":"HASH"}}',
  '{"/site":1,"/q":{"hash":"x"}}',
  '{"__proto__":{}}',
];

type OutstandingRequest = { readonly conn: number; readonly id: number; readonly request: Request };

class NodeFuzzer {
  readonly rig: Rig;
  readonly prng: Prng;
  readonly conns = new Set<number>();
  readonly dials: number[] = [];
  readonly requests: OutstandingRequest[] = [];
  readonly ops: { readonly op: number; readonly kind: "digest" | "http_get" }[] = [];
  accepted = 0;
  effectCount = 0;

  constructor(seed: number) {
    this.prng = keyedPrng(seed, "fuzz");
    this.rig = createRig({ peers: 3 });
  }

  pick<T>(list: readonly T[]): T {
    return list[randomBelow(this.prng, list.length)]!;
  }
  bytes(length: number): Uint8Array {
    return Uint8Array.from({ length }, () => randomBelow(this.prng, 256));
  }
  path(): VPath {
    return this.pick(chance(this.prng, 4, 5) ? PATHS.slice(0, 3) : PATHS) as VPath;
  }
  image(): ImageId {
    return imageOf(1 + randomBelow(this.prng, 4));
  }
  digest(): Digest {
    return imageOf(randomBelow(this.prng, 6)) as string as Digest;
  }
  machine(): MachineId {
    return chance(this.prng, 1, 20) ? SELF : machineOf(1 + randomBelow(this.prng, 6));
  }
  time(): number {
    if (chance(this.prng, 4, 5)) return START_WALL_MS + randomBelow(this.prng, 100_000);
    return this.pick([
      0,
      START_WALL_MS,
      START_WALL_MS + 1,
      START_WALL_MS + randomBelow(this.prng, 100_000),
      START_WALL_MS * 2,
      Number.MAX_SAFE_INTEGER,
    ]);
  }
  many<T>(make: () => T, most = 3): readonly T[] {
    return Array.from({ length: randomBelow(this.prng, most + 1) }, make);
  }
  signatures(): readonly Uint8Array[] {
    return this.many(() => new Uint8Array(64).fill(randomBelow(this.prng, 4)));
  }

  /** Records the node's outstanding requests, so that the fuzzer can complete them later. */
  recordEffects(effects: readonly Effect[]): void {
    for (const effect of effects) {
      if (effect.kind === "dial") this.dials.push(effect.conn);
      if (effect.kind === "digest" || effect.kind === "http_get")
        this.ops.push({ op: effect.op, kind: effect.kind });
      if (effect.kind === "close") this.close(effect.conn);
      if (effect.kind !== "send_frame") continue;
      for (const message of sentFrames([effect])) {
        if (message.kind === "request") this.requests.push({ conn: effect.conn, ...message });
      }
    }
    this.effectCount += effects.length;
  }
  close(conn: number): void {
    if (!this.conns.delete(conn)) return;
    this.recordEffects(this.rig.feed({ kind: "conn_closed", conn: conn as ConnId, why: "asked" }));
  }
  frame(conn: number, message: Message): void {
    this.raw(conn, encodeFrame(message));
  }
  /** Delivers a frame, corrupting it with a probability of one in six. */
  raw(conn: number, bytes: Uint8Array): void {
    this.recordEffects(
      this.rig.feed({ kind: "frame", conn: conn as ConnId, bytes: this.maybeCorrupt(bytes) }),
    );
  }
  maybeCorrupt(bytes: Uint8Array): Uint8Array {
    if (!chance(this.prng, 1, 6)) return bytes;
    const copy = bytes.slice();
    switch (randomBelow(this.prng, 4)) {
      case 0:
        return copy.subarray(0, randomBelow(this.prng, copy.length + 1));
      case 1:
        return this.bytes(randomBelow(this.prng, 40));
      default:
        for (let flips = 1 + randomBelow(this.prng, 3); flips > 0; flips--) {
          copy[randomBelow(this.prng, copy.length)] = randomBelow(this.prng, 256);
        }
        return copy;
    }
  }

  request(): Request {
    const upload = {
      path: this.path(),
      image: this.image(),
      timestamp: this.time(),
      signatures: this.signatures(),
    };
    const block = randomBelow(this.prng, BLOCK_COUNT);
    const hint = { path: this.path(), file: this.pick(["/file", "/../x", "", "/"]), offset: block * 32_768 };
    return this.pick<Request>([
      { type: "AppendDir", ...upload },
      { type: "ReplaceDir", oldImage: this.pick([null, this.image()]), ...upload },
      { type: "ReplaceDir", oldImage: null, ...upload },
      { type: "GetIndex", image: this.image(), hint: null },
      { type: "GetIndexAt", path: this.path() },
      { type: "GetBaseDir", path: this.path() },
      { type: "GetSums", image: this.image(), path: this.path(), block: this.pick([0, block]) },
      { type: "GetTimes", image: this.image(), path: this.path(), from: this.pick([0, block]) },
      { type: "GetBlock", hash: hashOfNumber(block), hint: this.pick([null, hint, hint, hint]) },
      {
        type: "GetBlocks",
        image: this.image(),
        path: this.path(),
        blocks: [block, ...this.many(() => block)],
      },
    ]);
  }
  notification(): Notification {
    const image = this.image();
    const receipt = { image, path: this.path(), machine: this.machine(), hostname: "h", forwarded: true };
    return this.pick<Notification>([
      { type: "PublishImage", image },
      { type: "PublishImage", image },
      { type: "ReceivedImage", ...receipt },
      { type: "AbortedImage", reason: "r", ...receipt },
    ]);
  }
  listing(): Listing {
    const names = new Set(this.many(() => this.pick(["a", "b", "c", ".d", "c.new"]), 4));
    return [...names].map((name) => {
      const image = this.image();
      return [name, { image, signatures: [{ timestamp: this.time(), bytes: new Uint8Array(64) }] }] as const;
    });
  }
  response(request: Request): Response {
    if (chance(this.prng, 1, 6)) return { type: "Error", text: "no" };
    const type = chance(this.prng, 1, 12) ? this.request().type : request.type;
    const hash = this.digest();
    switch (type) {
      case "GetIndex":
        return { type, data: this.bytes(20) };
      case "GetBlock":
        return { type, data: this.bytes(32) };
      case "GetBlocks":
        return { type, given: this.bytes(1), data: this.bytes(this.pick([0, 32_768, 65_536])) };
      case "GetSums":
        return {
          type,
          data: this.pick([null, this.bytes(8), this.bytes(9)]),
          isComing: chance(this.prng, 1, 2),
        };
      case "GetTimes":
        return { type, data: this.pick([null, this.bytes(4)]) };
      case "GetIndexAt":
        return { type, data: this.pick([null, this.bytes(3)]), hosts: new Map() };
      case "GetBaseDir":
        return { type, configHash: hash, keepListHash: hash, listing: this.listing() };
      default:
        return { type, accepted: true, reason: null, hosts: new Map() };
    }
  }

  gossip(): GossipMessage {
    const [path, image, digest] = [this.path(), this.image(), this.digest()];
    const mask = this.pick([0, 0x8000, 0xffff, randomBelow(this.prng, 0x1_0000)]);
    const progress = { image, mask, source: true, stalled: chance(this.prng, 1, 2) };
    const machines = () => this.many(() => this.machine());
    const watches = new Map(this.many(() => [this.path(), machines()] as const));
    return this.pick<GossipMessage>([
      {
        type: "BaseDirs",
        inProgress: new Map(this.many(() => [this.path(), progress] as const)),
        watching: this.many(() => this.path()),
        deleted: this.many(() => [this.path(), this.image()] as const),
        baseDirs: new Map(this.many(() => [this.path(), this.digest()] as const)),
        complete: new Map(this.many(() => [this.path(), this.image()] as const)),
      },
      { type: "Downloading", path, image, mask, source: true, watches: machines() },
      { type: "Reconcile", path, digest, watches },
      { type: "Complete", path, image },
      { type: "CompleteAck", path },
      { type: "ConfigSync", paths: this.pick([["/site"], ["/site", "/q"], []]) as VPath[] },
    ]);
  }
  datagram(): void {
    const yourConfig = this.pick([null, this.digest(), this.rig.node.directories.digest]);
    const config = yourConfig === null ? { config: imageOf(5) as string as Digest } : {};
    const bytes = encodePacket({ machine: this.machine(), yourConfig, message: this.gossip(), ...config });
    const from = addressOf(1 + randomBelow(this.prng, 5));
    this.recordEffects(this.rig.feed({ kind: "datagram", from, bytes: this.maybeCorrupt(bytes) }));
  }

  found(): FoundImage {
    const state = {
      image: this.image(),
      signatures: [{ timestamp: this.time(), bytes: new Uint8Array(64) }],
    };
    const pendingUpload = { state: { ...state, image: this.image() }, stage: "s1", mode: "replace" } as const;
    return {
      path: this.path(),
      committed: this.pick([null, state]),
      missing: chance(this.prng, 1, 3),
      isOther: chance(this.prng, 1, 3),
      promised: this.pick([null, pendingUpload]),
      floor: this.pick([
        null,
        { timestamp: this.time(), image: this.image(), removing: this.pick([true, false]) },
      ]),
      published: this.pick([null, { timestamp: this.time(), image: this.image() }]),
    };
  }
  diskResult(request: DiskRequest): DiskResult {
    if (chance(this.prng, 1, 8)) return { ok: false, code: this.pick(DISK_ERROR_CODES) as "io", detail: "" };
    switch (chance(this.prng, 1, 30) ? "unexpected" : request.kind) {
      case "load_index":
      case "store_index":
        return {
          ok: true,
          value: { kind: "index", index: indexOf(this.image(), randomBelow(this.prng, BLOCK_COUNT)) },
        };
      case "prepare_stage": {
        const index = this.rig.node.downloads.running.get(
          "place" in request ? request.place.path : ("/" as VPath),
        )?.index;
        const count = index?.blockCount ?? 0;
        const missing = Array.from({ length: count }, (_, at) => at).filter(() => chance(this.prng, 2, 3));
        return { ok: true, value: stageWithMissingBlocks(count, missing) };
      }
      case "read_block":
      case "read_blocks":
      case "list_times":
      case "read_index": {
        const length =
          "length" in request ? request.length : "lengths" in request ? (request.lengths[0] ?? 0) : 8;
        return { ok: true, value: { kind: "bytes", bytes: new Uint8Array(this.pick([length, length, 1])) } };
      }
      case "adopt": {
        const complete = chance(this.prng, 1, 2);
        const found = this.many(() => this.found());
        const { key } = request as Extract<DiskRequest, { kind: "adopt" }>;
        const unread = chance(this.prng, 1, 3) ? [{ key, what: `/${key}: io` }] : [];
        return { ok: true, value: { kind: "adopted", found, kept: [], problems: [], unread, complete } };
      }
      default:
        return { ok: true, value: { kind: "done" } };
    }
  }
  completeDiskRequest(): void {
    const { pending } = this.rig;
    if (pending.length === 0) return;
    const [open] = pending.splice(chance(this.prng, 1, 2) ? 0 : randomBelow(this.prng, pending.length), 1);
    this.recordEffects(
      this.rig.feed({ kind: "disk_done", op: open!.op, result: this.diskResult(open!.request) }),
    );
  }
  completeOtherOperation(): void {
    const verify = this.rig.verifies.shift();
    if (verify !== undefined) {
      const holds = this.many(() => chance(this.prng, 3, 4));
      this.recordEffects(this.rig.feed({ kind: "verified", op: verify, holds }));
    }
    const open = this.ops.shift();
    if (open?.kind === "digest")
      this.recordEffects(this.rig.feed({ kind: "digested", op: open.op as never, digest: this.digest() }));
    if (open?.kind !== "http_get") return;
    const body = Buffer.from(this.pick(PAGES).replace("HASH", this.digest()));
    this.recordEffects(
      this.rig.feed({ kind: "http_got", op: open.op as never, body: this.pick([null, body, body]) }),
    );
  }
  respondAsPeer(): void {
    const [open] = this.requests.splice(randomBelow(this.prng, Math.max(1, this.requests.length)), 1);
    if (open === undefined) return;
    const response = this.response(open.request);
    this.frame(open.conn, { kind: "response", id: open.id, response });
    if (chance(this.prng, 1, 10)) this.frame(open.conn, { kind: "response", id: open.id, response });
  }

  connection(): void {
    const dialled = this.dials.shift();
    if (dialled !== undefined) {
      const conn = dialled as ConnId;
      if (chance(this.prng, 1, 3)) {
        return this.recordEffects(this.rig.feed({ kind: "conn_closed", conn, why: "refused" }));
      }
      this.conns.add(conn);
      const offer = this.pick([undefined, "many-blocks", "many-blocks, later", "\xff"]);
      return this.recordEffects(
        this.rig.feed({ kind: "conn_open", conn, address: addressOf(1), side: "dialled", offer }),
      );
    }
    if (chance(this.prng, 1, 3) && this.conns.size > 0) return this.close(this.pick([...this.conns]));
    this.accepted += 2;
    this.conns.add(this.accepted);
    this.recordEffects(this.rig.open(this.accepted));
  }
  someConn(): number {
    return chance(this.prng, 1, 20) || this.conns.size === 0
      ? randomBelow(this.prng, 50)
      : this.pick([...this.conns]);
  }

  reload(): void {
    const [site] = createRig().node.config.directories;
    const change = (key: string): DirectoryConfig => ({
      ...site!,
      key,
      root: this.pick([`/srv/${key}`, `/mnt/${key}`]) as DirectoryConfig["root"],
      numLevels: this.pick([1, 1, 2]),
      autoClean: chance(this.prng, 1, 2),
    });
    const directories = this.many(() => this.pick(["other", "q", "site"]), 4).map(change);
    const each = new Map(directories.map((directory) => [directory.key, directory]));
    const sorted = [...each.values()].toSorted((a, b) => (a.key < b.key ? -1 : 1));
    this.recordEffects(this.rig.feed({ kind: "config_changed", directories: sorted }));
  }

  step(): void {
    const conn = this.someConn();
    switch (randomBelow(this.prng, 16)) {
      case 0:
        return chance(this.prng, 1, 4) ? this.reload() : this.connection();
      case 1:
      case 2:
      case 3:
        return this.frame(conn, { kind: "request", id: randomBelow(this.prng, 9), request: this.request() });
      case 4:
        return this.frame(conn, { kind: "notification", notification: this.notification() });
      case 5:
      case 6:
        return this.datagram();
      case 7:
      case 8:
        return this.respondAsPeer();
      case 9:
        return this.completeOtherOperation();
      case 10:
        return this.recordEffects(this.rig.wait(this.pick([1, 250, 1_000, 5_000, 130_000])));
      case 11: {
        const peers = this.many(() => 1 + randomBelow(this.prng, 5), 5).map((at) => ({
          address: addressOf(at),
          name: "n",
        }));
        const op = randomBelow(this.prng, 1_000) as never;
        if (chance(this.prng, 1, 4))
          return this.recordEffects(this.rig.feed({ kind: "peers_resolved", peers }));
        return this.rig.node.runtime.operations.waiting.has(op)
          ? undefined
          : this.recordEffects(this.rig.feed({ kind: "verified", op, holds: [] }));
      }
      default:
        return this.completeDiskRequest();
    }
  }

  /** Disconnects all peers and clients, and completes every outstanding operation. */
  end(): void {
    for (let round = 0; round < 20; round++) {
      for (const conn of this.conns) this.close(conn);
      for (const dialled of this.dials.splice(0)) {
        this.recordEffects(this.rig.feed({ kind: "conn_closed", conn: dialled as ConnId, why: "refused" }));
      }
      while (this.rig.verifies.length > 0 || this.ops.length > 0) this.completeOtherOperation();
      for (const { op, request } of this.rig.pending.splice(0)) {
        const result = this.diskResult(request);
        this.recordEffects(this.rig.feed({ kind: "disk_done", op, result }));
      }
      this.recordEffects(this.rig.wait(1_000));
    }
  }
}

test("never throws on random events, and frees all connection state after peers and clients disconnect", async () => {
  let effects = 0;
  await fc.assert(
    fc.property(fc.nat(), (seed) => {
      const fuzzer = new NodeFuzzer(seed);
      const { node } = fuzzer.rig;
      if (!chance(fuzzer.prng, 1, 10))
        fuzzer.recordEffects(fuzzer.rig.start(fuzzer.many(() => fuzzer.found())));
      for (let count = 0; count < STEPS; count++) {
        fuzzer.step();
        expect(node.runtime.operations.waiting.size).toBe(
          fuzzer.rig.pending.length + fuzzer.rig.verifies.length + fuzzer.ops.length,
        );
        assertInvariants(node);
      }
      for (const page of ["/status/", "/watched/", "/cluster/downloading/", "/list-dir/site"])
        statusPage(node, page);
      overviewOf(node, Object.keys(pathsAfter(node, "")));
      effects += fuzzer.effectCount;
      fuzzer.end();
      expect([...node.connections.conns.values()].filter(({ side }) => side === "accepted")).toEqual([]);
      expect(node.receipts.byConn.size + node.receipts.paths.size + node.receipts.images.size).toBe(0);
      expect(node.serving.indexWaiters.size + node.admission.queues.size + node.admission.storing.size).toBe(
        0,
      );
      expect(node.catalog.pendingUploads).toBe(node.downloads.running.size);
      fuzzer.recordEffects(fuzzer.rig.feed({ kind: "stop" }));
    }),
    { numRuns: RUNS, examples: REGRESSION_SEEDS.map((seed) => [seed]) },
  );
  expect(effects).toBeGreaterThan(RUNS * 100); // Guards against a vacuous run.
});
