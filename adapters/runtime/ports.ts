/**
 * The ports: the interfaces through which the kernel's effects reach the outside world.
 *
 * Production implements them with sockets, descriptors and threads, and the simulator implements them in memory. One
 * contract test suite covers both. A port must never make a protocol decision.
 */
import type { SignatureCheck } from "../../kernel/signatures/payload.ts";
import type { Effect, HookRun, TraceEventName } from "../../kernel/boundary/effect.ts";
import type { HookOutcome } from "../../kernel/core/model/hook-report.ts";
import type { TraceFields } from "../../kernel/boundary/log-events.ts";
import type { SystemctlRequest, SystemctlResult } from "../../kernel/boundary/systemd.ts";
import type { Event } from "../../kernel/boundary/event.ts";
import type { Address, ConnId, Digest, MonoMs, Now, OpId, UnixMs } from "../../kernel/core/model/ids.ts";
import type { ResponseInfo } from "../../kernel/boundary/status/relay.ts";
import type { UploaderReport } from "../../kernel/boundary/upload-events.ts";
import type { DiskRequest } from "../../kernel/storage/disk-requests.ts";
import type { DiskResult } from "../../kernel/storage/disk-results.ts";

export type Clock = {
  now(): Now;
  /** Sets the single alarm, replacing any previous one. It never fires before `now().mono` has reached `at`. */
  setAlarm(at: MonoMs, callback: () => void): void;
};

/** Sends UDP datagrams. If `sealed` is true, the datagram is encrypted with a cluster key, or else dropped. */
export type DatagramPort = { send(to: Address, bytes: Uint8Array, sealed?: boolean): void };

/**
 * Connections that carry framed, ordered messages. Opened connections, received frames and closures are delivered as
 * events.
 */
export type ConnectionPort = {
  /** Opens a connection. If `tls` is true, the server must prove that it has a cluster key. */
  dial(conn: ConnId, address: Address, tls?: boolean): void;
  /**
   * Sends a frame. `sent` is called, in sending order, once the frame has been written, but not if the connection
   * closes first. `asksIndex` marks a request for an index, whose response may have the maximum message size.
   */
  send(conn: ConnId, bytes: Uint8Array, sent?: () => void, asksIndex?: boolean): void;
  /** Closes at once, and delivers no further frames. Outgoing frames that are still queued may be lost. */
  close(conn: ConnId): void;
  /** Lets both sides ping rarely until the next message in either direction. */
  relaxKeepalive?(conn: ConnId): void;
};

export type Storage = {
  /**
   * Runs a disk request. `done` is called exactly once, and requests may complete in any order. `onProgress` is called about
   * once a second while a long request makes progress, but not while it is blocked in a system call. Neither is called
   * before `run` returns. `kernel/storage/buffer-ownership.ts` states which bytes the caller gives up.
   */
  run(request: DiskRequest, done: (result: DiskResult) => void, onProgress?: () => void): void;
};

export type Digester = { digest(bytes: Uint8Array, done: (digest: Digest) => void): void };

/** Compresses and decompresses the data of responses. `done` is called exactly once, and jobs may finish in any order. */
export type Compressor = {
  /** The result is null if the data does not shrink enough to be worth decompressing. */
  compress(bytes: Uint8Array, level: number, done: (compressed: Uint8Array | null) => void): void;
  /** The result is null unless `bytes` is a valid stream of exactly `length` bytes. */
  decompress(bytes: Uint8Array, length: number, done: (data: Uint8Array | null) => void): void;
};

export type Verifier = {
  verify(checks: readonly SignatureCheck[], done: (valid: readonly boolean[]) => void): void;
};

export type NameResolver = {
  /** @param port  the port to use if `name` does not include one; defaults to the configured port */
  resolve(name: string, done: (addresses: readonly Address[]) => void, port?: number): void;
};

export type HttpPort = {
  /** Fetches a status page over HTTP. `date` is the server's clock reading, if the response includes one. */
  get(
    address: Address,
    path: string,
    done: (body: Uint8Array | null, date?: UnixMs, info?: ResponseInfo) => void,
    tls?: boolean,
    extendedTimeout?: boolean,
  ): void;
};

/** Runs the operator's hook commands and `systemctl`. `done` is called exactly once for each run, even after `end`. */
export type HookRunner = {
  run(op: OpId, run: HookRun, done: (end: HookOutcome) => void): void;
  systemctl(op: OpId, request: SystemctlRequest, done: (result: SystemctlResult) => void): void;
  end(op: OpId): void;
};

/** Signs payloads with each of the user's keys. */
export type Signer = {
  sign(
    payloads: readonly Uint8Array[],
    done: (
      signed: readonly (readonly { readonly publicKey: string; readonly signature: Uint8Array }[])[],
    ) => void,
  ): void;
};

export type ReportSink = { report(report: UploaderReport): void };

/** Receives the blocks that a mount has requested from its reader state machine. */
export type BlockSink = { take(block: number, result: Extract<Effect, { kind: "block" }>["given"]): void };

export type Tracer = { trace(event: TraceEventName, fields: TraceFields): void };

export type Ports = {
  readonly clock: Clock;
  readonly datagrams: DatagramPort;
  readonly links: ConnectionPort;
  readonly storage: Storage;
  readonly digester: Digester;
  readonly compressor: Compressor;
  readonly verifier: Verifier;
  readonly names: NameResolver;
  readonly pages: HttpPort;
  readonly tracer: Tracer;
  /** Only servers have this port. */
  readonly hooks?: HookRunner;
  /**
   * Only uploaders have `signer` and `reporter`, because a server holds no private key and has no user to report to.
   */
  readonly signer?: Signer;
  readonly reporter?: ReportSink;
  /** Receives fetched blocks. Only long-lived readers, such as a mount's, have this port. */
  readonly taker?: BlockSink;
  /** Called once, when a server can accept connections or a reader can accept block requests. */
  ready?(): void;
  /** Servers only: measures free disk space now, and delivers the result as a `space` event. */
  measureSpace?(): void;
  /** Servers only: called if the server cannot start. */
  failed?(code: string, detail: string): void;
  /** Called once, when the state machine emits the `stopped` effect. */
  stopped(): void;
};

/** A state machine of the kernel, such as a server node or an uploader. */
export type Machine = {
  step(event: Event, now: Now): readonly Effect[];
  wakeAt(): MonoMs;
};
