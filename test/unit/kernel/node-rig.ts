/**
 * Test rig that drives a single node one event at a time. Disk and verification requests stay pending until the test
 * completes them.
 */
import {
  type Config,
  DEFAULT_LIMITS,
  DEFAULT_SETTINGS,
  type DirectoryConfig,
  type Limits,
  type ServerSettings,
  directoryConfig,
} from "../../../kernel/boundary/config.ts";
import type { DiskRequest } from "../../../kernel/storage/disk-requests.ts";
import type { Effect } from "../../../kernel/boundary/effect.ts";
import { FEATURES } from "../../../kernel/core/features/feature.ts";
import type { Event } from "../../../kernel/boundary/event.ts";
import type {
  Address,
  BlockHash,
  ConnId,
  ImageId,
  MachineId,
  MonoMs,
  OpId,
  UnixMs,
  VPath,
} from "../../../kernel/core/model/ids.ts";
import { addDirectory, addFile, build, createBuilder } from "../../../kernel/core/index/builder.ts";
import { BLOCK_BYTES, type PackedIndex } from "../../../kernel/core/index/packed.ts";
import { createNode, type NodeState, step, wakeAt } from "../../../kernel/server/dispatch/step.ts";
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import type { SignedState } from "../../../kernel/core/wire/signed-state.ts";
import { decodeFrame, encodeFrame } from "../../../kernel/core/wire/messages/frame-codec.ts";
import type { Message, Request, Response } from "../../../kernel/core/wire/messages/message-types.ts";
import {
  type BaseDirs,
  decodePacket,
  encodePacket,
  type GossipMessage,
  type Packet,
} from "../../../kernel/core/wire/packets/packet-codec.ts";
import { OPEN_SECURITY, type Security } from "../../../kernel/boundary/security-mode.ts";
import type {
  DiskResult,
  DiskValue,
  FoundImage,
  PreviousRunState,
} from "../../../kernel/storage/disk-results.ts";

export const SELF = "00".repeat(16) as MachineId;
export const machineOf = (number: number): MachineId => number.toString(16).padStart(32, "0") as MachineId;
export const addressOf = (number: number): Address => `10.0.0.${number}:24783` as Address;
export const imageOf = (number: number): ImageId => number.toString(16).padStart(64, "0") as ImageId;
export const pathOf = (name: string): VPath => `/site/${name}` as VPath;
export const START_WALL_MS = 1_700_000_000_000;

const ZERO = { bytes: 0, blocks: 0 };
const NO_TRANSFER = { fetched: ZERO, reused: ZERO, linked: ZERO, served: ZERO };
export const LAST_RUN: Omit<PreviousRunState, "problems" | "complete"> = {
  transfer: NO_TRANSFER,
  wasClean: true,
  ranUntil: null,
  listed: [],
  protectedPaths: [],
  services: { joining: false, starting: [] },
};

/** The gossip message of an idle server that has no base directories. */
export const EMPTY_GOSSIP: BaseDirs = {
  type: "BaseDirs",
  inProgress: new Map(),
  watching: [],
  deleted: [],
  baseDirs: new Map(),
  complete: new Map(),
};

/** Returns a state with a dummy signature for each timestamp. Only `rig.verify` accepts these signatures. */
export function stateOf(image: ImageId, ...timestamps: readonly number[]): SignedState {
  return { image, signatures: timestamps.map((timestamp) => ({ timestamp, bytes: new Uint8Array(64) })) };
}

/**
 * Returns the start-up scan result for a path that has the state `committed` and nothing else, unless `overrides` overrides
 * a field.
 */
export function foundImage(
  path: VPath,
  committed: SignedState | null,
  overrides: Partial<FoundImage> = {},
): FoundImage {
  return {
    path,
    committed,
    missing: false,
    isOther: false,
    promised: null,
    floor: null,
    published: null,
    ...overrides,
  };
}

export function directoryOf(key: string, overrides: RigOptions["settings"] = {}): DirectoryConfig {
  return directoryConfig({
    key,
    root: `/srv/${key}` as RootName,
    appendOnly: false,
    numLevels: 1,
    uploadKeys: [],
    autoClean: false,
    keepListFile: null,
    keepMin: 2,
    keepMax: 100,
    keepRecentMs: 172_800_000,
    ...overrides,
  });
}

/** Returns the event for loading the keep list of `site` with these lines. Null means that the file is unreadable. */
export function keepList(lines: readonly string[] | null): Event {
  const location = { key: "site", numLevels: 1, roots: ["/srv/site"] };
  if (lines === null)
    return { kind: "keep_list", place: location, file: { kind: "unread", why: "no such file" } };
  return {
    kind: "keep_list",
    place: location,
    file: { kind: "text", text: lines.map((line) => `${line}\n`).join("") },
  };
}

export type PendingDiskOperation = { readonly op: OpId; readonly request: DiskRequest };
export type Rig = ReturnType<typeof createRig>;

export type RigOptions = {
  readonly keys?: readonly string[];
  readonly peers?: number;
  readonly settings?: Partial<Omit<DirectoryConfig, "configHash">>;
  readonly limits?: Partial<Limits>;
  readonly security?: Security;
  readonly server?: ServerSettings;
  /** Overrides `BACKGROUND_REQUESTS`. */
  readonly background?: readonly string[];
};

/** Requests that the node makes on its own schedule. The rig completes them immediately, so that tests need not. */
export const BACKGROUND_REQUESTS: readonly string[] = [
  "save_time",
  "save_protected",
  "save_log",
  "find_deleted",
  "examine_path",
];

export function createRig(options: RigOptions = {}) {
  const directories = (options.keys ?? ["site"]).map((key) => directoryOf(key, options.settings));
  const config: Config = {
    machine: SELF,
    hostname: "n0",
    port: 24783,
    directories,
    acceptUnlisted: false,
    features: FEATURES,
    settings: options.server ?? DEFAULT_SETTINGS,
    security: options.security ?? OPEN_SECURITY,
    // The peers respond only if a test plays them, so a first version would always wait for its voters.
    limits: { ...DEFAULT_LIMITS, firstVotersMs: 0, ...options.limits },
  };
  let mono = 0;
  let clockOffsetMs = 0;
  const now = () => ({ mono: mono as MonoMs, wall: (START_WALL_MS + clockOffsetMs + mono) as UnixMs });
  const node: NodeState = createNode(config, "rig", now());
  const pending: PendingDiskOperation[] = [];
  const verifies: OpId[] = [];
  const all: Effect[] = [];
  const background = options.background ?? BACKGROUND_REQUESTS;

  function feed(event: Event): readonly Effect[] {
    const effects = step(node, event, now());
    for (const effect of effects) {
      all.push(effect);
      if (effect.kind === "disk" && background.includes(effect.request.kind)) {
        step(
          node,
          { kind: "disk_done", op: effect.op, result: { ok: true, value: { kind: "done" } } },
          now(),
        );
      } else if (effect.kind === "disk") pending.push({ op: effect.op, request: effect.request });
      if (effect.kind === "verify") verifies.push(effect.op);
    }
    return effects;
  }

  const rig = {
    node,
    pending,
    verifies,
    /** All effects that the node has emitted so far. */
    all,
    feed,
    now,
    /** Shifts the wall clock by `ms` without changing the monotonic clock. */
    setClock(ms: number): void {
      clockOffsetMs += ms;
    },
    wait(ms: number): readonly Effect[] {
      mono += ms;
      return mono >= wakeAt(node) ? feed({ kind: "wake" }) : [];
    },
    /** Supplies keys and peers, which makes the node request recovery from its disk. */
    begin(): void {
      const master = ["11".repeat(32) as PublicKey];
      feed({ kind: "keys_changed", keys: { master, named: new Map(), ending: [] } });
      const peers = Array.from({ length: options.peers ?? 2 }, (_, at) => ({
        address: addressOf(at + 1),
        name: `n${at + 1}`,
      }));
      feed({ kind: "peers_resolved", peers });
      feed({ kind: "wake" });
    },
    start(found: readonly FoundImage[] = [], lastRun: Partial<PreviousRunState> = {}): readonly Effect[] {
      rig.begin();
      const last = { ...LAST_RUN, ...lastRun };
      let effects = rig.done("recover", { kind: "recovered", ...last, problems: [], complete: true });
      for (const { key } of node.config.directories) {
        const own = found.filter(({ path }) => path.startsWith(`/${key}/`));
        effects = rig.done("adopt", {
          kind: "adopted",
          found: own,
          kept: [],
          problems: [],
          unread: [],
          complete: true,
        });
      }
      return effects;
    },
    /** Completes the oldest pending disk request of the given kind. */
    disk(kind: DiskRequest["kind"], result: DiskResult): readonly Effect[] {
      const at = pending.findIndex(({ request }) => request.kind === kind);
      const found = pending[at];
      if (found === undefined)
        throw new Error(`no ${kind} among ${pending.map((each) => each.request.kind).join(" ")}`);
      pending.splice(at, 1);
      return feed({ kind: "disk_done", op: found.op, result });
    },
    done(kind: DiskRequest["kind"], value: DiskValue = { kind: "done" }): readonly Effect[] {
      return rig.disk(kind, { ok: true, value });
    },
    /** Completes the index load and the stage preparation for an image. The stage has all blocks except `missing`. */
    prepare(image: ImageId, blocks = 1, missing: readonly number[] = []): readonly Effect[] {
      rig.done("load_index", { kind: "index", index: indexOf(image, blocks) });
      return rig.done("prepare_stage", stageWithMissingBlocks(blocks, missing));
    },
    /**
     * Completes every disk step, from the upload record to the commit, for a one-block image whose block is already
     * present.
     */
    commit(image: ImageId): readonly Effect[] {
      rig.done("put_promise");
      rig.prepare(image);
      return rig.done("commit");
    },
    open(conn: number, from = "10.9.9.9:40000"): readonly Effect[] {
      return feed({ kind: "conn_open", conn: conn as ConnId, address: from as Address, side: "accepted" });
    },
    frame(conn: number, message: Message): readonly Effect[] {
      return feed({ kind: "frame", conn: conn as ConnId, bytes: encodeFrame(message) });
    },
    request(conn: number, id: number, request: Request): readonly Effect[] {
      return rig.frame(conn, { kind: "request", id, request });
    },
    respond(conn: number, id: number, response: Response): readonly Effect[] {
      return rig.frame(conn, { kind: "response", id, response });
    },
    gossip(from: number, message: GossipMessage, machine = machineOf(from)): readonly Effect[] {
      const bytes = encodePacket({ machine, yourConfig: node.directories.digest, message });
      return feed({ kind: "datagram", from: addressOf(from), bytes });
    },
    /** Completes the oldest pending verification with all signatures valid. */
    verify(): readonly Effect[] {
      const op = verifies.shift();
      if (op === undefined) throw new Error("nothing to verify");
      const waiting = node.runtime.operations.waiting.get(op);
      const ticket = waiting?.kind === "verify" ? waiting.ticket : 0;
      const count = node.admission.uploads.get(ticket)?.version.signatures.length ?? 0;
      return feed({ kind: "verified", op, holds: Array.from({ length: count }, () => true) });
    },
    upload(
      conn: number,
      id: number,
      name: string,
      image: ImageId,
      timestamp = START_WALL_MS,
    ): readonly Effect[] {
      const signatures = [new Uint8Array(64).fill(id)];
      rig.request(conn, id, {
        type: "ReplaceDir",
        oldImage: null,
        path: pathOf(name),
        image,
        timestamp,
        signatures,
      });
      return rig.verify();
    },
  };
  return rig;
}

/**
 * Returns a server that has accepted an upload of `image` from the client on connection 2 and has written its upload
 * record.
 */
export function startPendingUpload(image: ImageId, options: RigOptions = {}): Rig {
  const rig = createRig(options);
  rig.start();
  rig.open(2);
  rig.frame(2, { kind: "notification", notification: { type: "PublishImage", image } });
  rig.upload(2, 1, "a", image);
  rig.done("put_promise");
  return rig;
}

export function sentFrames(effects: readonly Effect[], conn?: number): readonly Message[] {
  return effects.flatMap((effect) => {
    if (effect.kind !== "send_frame" || (conn !== undefined && effect.conn !== conn)) return [];
    const decoded = decodeFrame(effect.bytes);
    return decoded.ok ? [decoded.message] : [];
  });
}

export function sentPackets(
  effects: readonly Effect[],
): readonly { readonly to: Address; readonly bytes: number; readonly packet: Packet }[] {
  return effects.flatMap((effect) => {
    if (effect.kind !== "send_datagram") return [];
    const decoded = decodePacket(effect.bytes);
    return decoded.ok ? [{ to: effect.to, bytes: effect.bytes.length, packet: decoded.value }] : [];
  });
}

/** Builds an index with one file of `blocks` full blocks. Each block's hash is its number. */
export function indexOf(image: ImageId, blocks: number): PackedIndex {
  const builder = createBuilder("blake2b/256", 32_768);
  addDirectory(builder, "/" as ByteString);
  addFile(builder, "file" as ByteString, false, blocks * 32_768);
  for (let block = 0; block < blocks; block++) {
    new DataView(builder.hashes.buffer).setUint32(block * 32 + 28, block);
  }
  return { ...build(builder), image, textBytes: 0 };
}

export const hashOfNumber = (block: number): BlockHash => block.toString(16).padStart(64, "0") as BlockHash;

/** Returns the result of preparing a stage in which the given blocks are missing. */
export function stageWithMissingBlocks(blocks: number, missing: readonly number[]): DiskValue {
  const stored = new Uint8Array(Math.ceil(blocks / 8)).fill(0xff);
  for (const block of missing) stored[block >> 3] = (stored[block >> 3] ?? 0) & ~(1 << (block & 7));
  const reused = blocks - missing.length;
  return { kind: "stage", stored, linkedBlocks: 0, linkedBytes: 0, reusedBlocks: reused, reusedBytes: 0 };
}

/** Returns a `GetBlocks` response that contains every requested block at full size. */
export function fullBlocksResponse(request: Request): Response {
  if (request.type !== "GetBlocks") throw new Error(`${request.type} is not a GetBlocks request`);
  const count = request.blocks.length;
  const given = Uint8Array.from(
    { length: Math.ceil(count / 8) },
    (_, at) => 0xff >> Math.max(0, 8 * (at + 1) - count),
  );
  return { type: "GetBlocks", given, data: new Uint8Array(count * BLOCK_BYTES) };
}
