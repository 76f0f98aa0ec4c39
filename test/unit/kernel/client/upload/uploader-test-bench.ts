/**
 * Test bench that runs the uploader state machine without the simulator. The disk, the signer and DNS respond
 * immediately by default; the test scripts the servers' responses.
 */
import type { Effect } from "../../../../../kernel/boundary/effect.ts";
import type { Event } from "../../../../../kernel/boundary/event.ts";
import {
  type Address,
  type ConnId,
  hostOf,
  type ImageId,
  type MachineId,
  type MonoMs,
  type UnixMs,
  type VPath,
} from "../../../../../kernel/core/model/ids.ts";
import { addDirectory, build, createBuilder } from "../../../../../kernel/core/index/builder.ts";
import type { UploaderReport } from "../../../../../kernel/boundary/upload-events.ts";
import type { PublicKey } from "../../../../../kernel/signatures/public-key.ts";
import { type RootName, FINGERPRINT_WORDS } from "../../../../../kernel/storage/io/syscall-types.ts";
import type { ByteString } from "../../../../../kernel/core/base/text.ts";
import {
  type ConfirmRequirement,
  createUploader,
  type PreparedTree,
  step,
  UPLOADER_DEFAULTS,
  type UploaderState,
  type UploadMode,
} from "../../../../../kernel/client/upload/uploader.ts";
import { decodeFrame, encodeFrame } from "../../../../../kernel/core/wire/messages/frame-codec.ts";
import type { Message, Receipt, Request } from "../../../../../kernel/core/wire/messages/message-types.ts";
import type { DiskValue } from "../../../../../kernel/storage/disk-results.ts";

export const IMAGE = "ab".repeat(32) as ImageId;
export const PATH = "/site/current" as VPath;
export const ADDRESSES = ["10.0.0.1:1" as Address, "10.0.0.2:1" as Address];
export const EMPTY_INDEX_BODY = (() => {
  const builder = createBuilder("blake2b/256", 32_768);
  addDirectory(builder, "/" as ByteString);
  return build(builder);
})();

const IP_AND_PORT = /^[0-9.]+:[0-9]+$/;
const WALL_CLOCK_MS = 1_700_000_000_000;
/** The public key that the user trusts. The fake verifier accepts any signature whose first byte is 1. */
const TRUSTED_KEY = "12".repeat(32) as PublicKey;
export const KEY_EXPIRES_AT_MS = WALL_CLOCK_MS + 900_000;
/** Default status pages, by path, of a server that has no silent peers. */
const DEFAULT_STATUS_PAGES: Readonly<Record<string, object>> = {
  "/status/": { peers: { silent: [] } },
  "/peers/": {},
  "/configs/": { site: {} },
  "/cluster/configs/": {},
};

/** Drives an uploader, completes its local effects immediately, and records its reports and outgoing requests. */
export class UploaderTestBench {
  readonly state: UploaderState;
  readonly reports: UploaderReport[] = [];
  readonly dialled: ConnId[] = [];
  /** Connection and ID of each outgoing request other than `GetIndexAt`. */
  readonly uploadRequests: { readonly conn: ConnId; readonly id: number }[] = [];
  readonly requests: Request[] = [];
  /** Open `GetIndexAt` requests, with which the uploader asks a server to confirm the image. */
  readonly confirmRequests: { readonly conn: ConnId; readonly id: number }[] = [];
  /** HTTP requests that have not received a response yet. */
  readonly pageRequests: Extract<Effect, { kind: "http_get" }>[] = [];
  /** Returns the page that a server serves to a survey, or null if the server does not respond. */
  surveyPage: (address: Address, path: string) => object | null = (_, path) =>
    DEFAULT_STATUS_PAGES[path] ?? null;
  /** Disk requests that the test must complete itself. The constructor's `hold` argument selects them. */
  readonly heldDiskRequests: Extract<Effect, { kind: "disk" }>[] = [];
  /** The addresses that each host name resolves to. */
  readonly dnsRecords = new Map<string, readonly Address[]>([["c", ADDRESSES]]);
  /** Responses and notifications that the uploader has sent. */
  readonly replies: Message[] = [];
  readonly closed: ConnId[] = [];
  /** Host names that do not resolve until the test calls `resolveSlowNames`. */
  readonly slowNames = new Set<string>();
  /** Addresses at which connections and HTTP requests hang without succeeding or failing. */
  readonly blackholed = new Set<Address>();
  /** If true, every connection attempt is refused. */
  refusesConnections = false;
  readonly #pendingLookups: Extract<Effect, { kind: "resolve" }>[] = [];
  stopped = false;
  /** Returns how many milliseconds a server's clock is ahead of the client's. */
  clockOffsetOf: (address: Address) => number = () => 0;
  mono = 0;
  readonly #hold: readonly string[];

  signedAt = 0;

  constructor(
    sources: readonly string[],
    hold: readonly string[] = [],
    newest: number | null = 0,
    confirm: ConfirmRequirement | null = null,
    lookupTimeoutMs = 0,
    slow: readonly string[] = [],
    mode: UploadMode = "replace",
    prepared: PreparedTree | null = null,
    uploadsPerBatch: number = UPLOADER_DEFAULTS.turnUploads,
  ) {
    for (const name of slow) this.slowNames.add(name);
    this.#hold = hold;
    const uploads = sources.map((source, at) => ({
      source: source as RootName,
      path: (at === 0 ? PATH : `/site/${source}`) as VPath,
      mode,
      oldImage: null,
      trusted: { keys: [TRUSTED_KEY], ends: new Map([[TRUSTED_KEY, KEY_EXPIRES_AT_MS]]) },
      ...(newest === null ? {} : { newest }),
      ...(prepared === null ? {} : { prepared }),
    }));
    const clusters = [{ name: "c", entryPoints: ["c"] }];
    const config = {
      ...UPLOADER_DEFAULTS,
      uploads,
      clusters,
      confirm,
      lookMs: lookupTimeoutMs,
      turnUploads: uploadsPerBatch,
    };
    this.state = createUploader(config, "seed", this.#now());
    this.feed({ kind: "wake" });
  }

  #now() {
    return { mono: this.mono as MonoMs, wall: WALL_CLOCK_MS as UnixMs };
  }

  feed(event: Event): void {
    const eventQueue = [event];
    for (let next = eventQueue.shift(); next !== undefined; next = eventQueue.shift()) {
      for (const effect of step(this.state, next, this.#now())) {
        const response = this.#performEffect(effect);
        if (response !== null) eventQueue.push(response);
      }
    }
  }

  #performEffect(effect: Effect): Event | null {
    switch (effect.kind) {
      case "disk": {
        const { request } = effect;
        if (this.#hold.includes("root" in request ? request.root : request.kind)) {
          this.heldDiskRequests.push(effect);
          return null;
        }
        const value = diskValueOf(request.kind);
        return { kind: "disk_done", op: effect.op, result: { ok: true, value } };
      }
      case "sign": {
        this.signedAt = effect.timestamp;
        const signatures = effect.payloads.map(() => [new Uint8Array(64)]);
        return { kind: "signed", op: effect.op, timestamp: effect.timestamp, signatures };
      }
      case "verify":
        return {
          kind: "verified",
          op: effect.op,
          holds: effect.checks.map(({ signature }) => signature[0] === 1),
        };
      case "resolve":
        if (this.slowNames.has(effect.name)) {
          this.#pendingLookups.push(effect);
          return null;
        }
        return this.#resolveName(effect);
      case "dial":
        this.dialled.push(effect.conn);
        if (this.blackholed.has(effect.address)) return null;
        if (this.refusesConnections) return { kind: "conn_closed", conn: effect.conn, why: "refused" };
        return { kind: "conn_open", conn: effect.conn, address: effect.address, side: "dialled" };
      case "send_frame": {
        const decoded = decodeFrame(effect.bytes);
        if (!decoded.ok) return null;
        const { message } = decoded;
        if (message.kind !== "request") {
          this.replies.push(message);
          return null;
        }
        this.requests.push(message.request);
        const pendingRequest = { conn: effect.conn, id: message.id };
        (message.request.type === "GetIndexAt" ? this.confirmRequests : this.uploadRequests).push(
          pendingRequest,
        );
        return null;
      }
      case "http_get": {
        if (this.blackholed.has(effect.address)) return null;
        if (effect.path in DEFAULT_STATUS_PAGES) {
          const page = this.surveyPage(effect.address, effect.path);
          const body = page === null ? null : new Uint8Array(Buffer.from(JSON.stringify(page)));
          return {
            kind: "http_got",
            op: effect.op,
            body,
            date: (WALL_CLOCK_MS + this.clockOffsetOf(effect.address)) as UnixMs,
          };
        }
        this.pageRequests.push(effect);
        return null;
      }
      case "close":
        this.closed.push(effect.conn);
        return null;
      case "report":
        this.reports.push(effect.report);
        return null;
      case "stopped":
        this.stopped = true;
        return null;
      default:
        return null;
    }
  }

  deliver(conn: ConnId, message: Message): void {
    this.feed({ kind: "frame", conn, bytes: encodeFrame(message) });
  }

  resolveSlowNames(): void {
    this.slowNames.clear();
    for (const effect of this.#pendingLookups.splice(0)) this.feed(this.#resolveName(effect));
  }

  /**
   * Resolves a name. Peer names get the requested port, or else the default port, where a different cluster may be
   * listening.
   */
  #resolveName({ op, name, port = 24783 }: Extract<Effect, { kind: "resolve" }>): Event {
    if (IP_AND_PORT.test(name)) return { kind: "resolved", op, addresses: [name as Address] };
    const found = this.dnsRecords.get(name) ?? [];
    const withPort = found.map((address) => `${hostOf(address)}:${port}` as Address);
    return { kind: "resolved", op, addresses: name === "c" ? found : withPort };
  }

  /** Accepts the upload request at index `at`, and returns its connection. */
  accept(at: number): ConnId {
    const pendingRequest = this.uploadRequests[at];
    if (pendingRequest === undefined) throw new Error("no upload request was sent");
    const response = { type: "ReplaceDir", accepted: true, reason: null, hosts: new Map() } as const;
    this.deliver(pendingRequest.conn, { kind: "response", id: pendingRequest.id, response });
    return pendingRequest.conn;
  }

  /** Responds to the oldest `GetIndexAt` request with an index, or with null if the server has none. */
  respondWithIndex(data: Uint8Array | null, more: { readonly isOwing?: true } = {}): ConnId {
    const pendingRequest = this.confirmRequests.shift();
    if (pendingRequest === undefined) throw new Error("no GetIndexAt request is open");
    const response = { type: "GetIndexAt", data, hosts: new Map(), ...more } as const;
    this.deliver(pendingRequest.conn, { kind: "response", id: pendingRequest.id, response });
    return pendingRequest.conn;
  }

  /** Responds to the oldest HTTP request, which must be for `path`. A null value means that the page is unavailable. */
  respondWithPage(path: string, value: object | null): void {
    const pendingRequest = this.pageRequests.shift();
    if (pendingRequest?.path !== path)
      throw new Error(`${pendingRequest?.path ?? "nothing"} was requested instead`);
    const body = value === null ? null : new Uint8Array(Buffer.from(JSON.stringify(value)));
    this.feed({ kind: "http_got", op: pendingRequest.op, body });
  }

  /** Completes all held disk requests, including any that follow from them. */
  completeDiskRequests(): void {
    for (let each = this.heldDiskRequests.shift(); each !== undefined; each = this.heldDiskRequests.shift())
      this.feed({
        kind: "disk_done",
        op: each.op,
        result: { ok: true, value: diskValueOf(each.request.kind) },
      });
  }

  wait(ms: number): void {
    this.mono += ms;
    this.feed({ kind: "wake" });
  }

  sendReceipt(conn: ConnId, number: number, abortReason: string | null): void {
    const machine = String(number).padStart(32, "0") as MachineId;
    const receipt: Receipt = { image: IMAGE, path: PATH, machine, hostname: `n${number}`, forwarded: false };
    const notification =
      abortReason === null
        ? ({ type: "ReceivedImage", ...receipt } as const)
        : ({ type: "AbortedImage", reason: abortReason, ...receipt } as const);
    this.deliver(conn, { kind: "notification", notification });
  }
}

export const EMPTY_WALK_RESULT: DiskValue = {
  kind: "tree",
  tree: EMPTY_INDEX_BODY,
  skipped: [],
  closed: [],
  observed: {
    stamps: new Uint32Array(FINGERPRINT_WORDS),
    flags: new Uint8Array(1),
    cached: [],
    predatesWalk: true,
  },
};

/** Returns the result of a scan request for an empty source, or null for any other kind of request. */
export function scanValueOf(kind: string): DiskValue | null {
  if (kind === "walk") return EMPTY_WALK_RESULT;
  if (kind === "digest_files") return { kind: "digests", hashes: new Uint8Array(0) };
  return kind === "verify_source" ? { kind: "done" } : null;
}

function diskValueOf(kind: string): DiskValue {
  const scanned = scanValueOf(kind);
  if (scanned !== null) return scanned;
  return {
    kind: "sealed",
    index: { ...EMPTY_INDEX_BODY, image: IMAGE, textBytes: 3 },
    text: new Uint8Array(3),
  };
}
