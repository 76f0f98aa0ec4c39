/**
 * The ports: what a world must offer. Production implements them with sockets, descriptors and threads, the simulator
 * in memory; one contract suite holds both. No protocol decision is made behind a port.
 */
import type { SignatureCheck } from "../kernel/signature/payload.ts";
import type { Effect, HookRun, Mark } from "../kernel/effect.ts";
import type { HookEnd } from "../kernel/hook-report.ts";
import type { TraceFields } from "../kernel/log-events.ts";
import type { Event } from "../kernel/event.ts";
import type { Address, ConnId, Digest, MonoMs, Now, OpId, UnixMs } from "../kernel/ids.ts";
import type { ResponseInfo } from "../kernel/relay.ts";
import type { Report } from "../kernel/report.ts";
import type { KeyedMode } from "../kernel/security.ts";
import type { DiskRequest, DiskResult } from "../kernel/storage/request.ts";

export type Clock = {
  now(): Now;
  /** One alarm: the newest call replaces the one before. */
  setAlarm(at: MonoMs, ring: () => void): void;
};

/** `sealed`: with a key of the cluster. */
export type Datagrams = { send(to: Address, bytes: Uint8Array, sealed?: boolean): void };

/** Framed, ordered byte messages. Openings, frames and ends come as events. */
export type Links = {
  /** `tls`: a server that has a key of the cluster, or none. */
  dial(conn: ConnId, address: Address, tls?: boolean): void;
  /**
   * `sent`: called when the frame has gone out, in the order of sending; not when the connection ends before. `asksIndex`:
   * the answer may be as long as a message can be.
   */
  send(conn: ConnId, bytes: Uint8Array, sent?: () => void, asksIndex?: boolean): void;
  close(conn: ConnId): void;
};

export type Storage = {
  /**
   * Runs storage programs; each answer comes once, in any order. `moves`: called every second or so while a long one goes on, and not
   * while one of its calls waits.
   */
  run(request: DiskRequest, done: (result: DiskResult) => void, moves?: () => void): void;
};

export type Digester = { digest(bytes: Uint8Array, done: (digest: Digest) => void): void };

export type Verifier = {
  verify(checks: readonly SignatureCheck[], done: (holds: readonly boolean[]) => void): void;
};

export type Names = {
  /** @param port  of a name that has none; without it the one that the user has set */
  resolve(name: string, done: (addresses: readonly Address[]) => void, port?: number): void;
};

export type Pages = {
  /** `date`: what the clock of the server showed, when its answer says it. */
  get(
    address: Address,
    path: string,
    done: (body: Uint8Array | null, date?: UnixMs, info?: ResponseInfo) => void,
    tls?: boolean,
    extendedTimeout?: boolean,
  ): void;
};

/** Commands of the operator. `done` is called once for each, also after `end`. */
export type HookRunner = {
  run(op: OpId, run: HookRun, done: (end: HookEnd) => void): void;
  end(op: OpId): void;
};

/** Signs with every key of the user. */
export type Signer = {
  sign(payloads: readonly Uint8Array[], done: (signatures: readonly (readonly Uint8Array[])[]) => void): void;
};

export type Reporter = { report(report: Report): void };

/** Takes the blocks that a reader was asked for. */
export type Taker = { take(block: number, given: Extract<Effect, { kind: "block" }>["given"]): void };

export type Tracer = { trace(mark: Mark, fields: TraceFields): void };

export type Ports = {
  readonly clock: Clock;
  readonly datagrams: Datagrams;
  readonly links: Links;
  readonly storage: Storage;
  readonly digester: Digester;
  readonly verifier: Verifier;
  readonly names: Names;
  readonly pages: Pages;
  readonly tracer: Tracer;
  /** Of a server alone. */
  readonly hooks?: HookRunner;
  /** Of an uploader alone: a server holds no private key and has no user. */
  readonly signer?: Signer;
  readonly reporter?: Reporter;
  /** Of a reader that lives on. */
  readonly taker?: Taker;
  /** From now on others may connect to a server, or a reader may be asked for blocks. Called once. */
  ready?(): void;
  /** Of a new server: it keeps this mode from now on. */
  settleMode?(mode: KeyedMode): void;
  /** Servers only: measures the disks now, and feeds a `space` event. */
  measureSpace?(): void;
  /** Of a server alone: it cannot begin. */
  failed?(code: string, detail: string): void;
  /** Called once, after `stopped`. */
  stopped(): void;
};

/** A node or an uploader, behind the boundary. */
export type Machine = {
  step(event: Event, now: Now): readonly Effect[];
  wakeAt(): MonoMs;
};
