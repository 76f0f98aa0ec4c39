/**
 * Types for a simulated host: its process, the operations and faults that it supports, and its observer.
 *
 * The fields of `Start`, `Process` and `Host` are visible to user-defined protocols (`--cast`), so their names must not
 * change.
 */
import type { Machine } from "../../../adapters/runtime/ports.ts";
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { TraceFields } from "../../../kernel/boundary/log-events.ts";
import type { Event } from "../../../kernel/boundary/event.ts";
import type { Address, ConnId, Now, OpId } from "../../../kernel/core/model/ids.ts";
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import type { AuthProof, Security } from "../../../kernel/boundary/security-mode.ts";
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";
import type { FsCall, FsCode } from "../../../kernel/storage/io/syscall-types.ts";
import type { DiskRequest } from "../../../kernel/storage/disk-requests.ts";
import type { HttpHandler } from "../network/http-relay.ts";
import type { HostClock } from "./clock.ts";
import type { HookCommandFactory } from "./hook-commands.ts";
import type { SimSystemd } from "./systemd.ts";
import type { ServerMemory } from "../../../kernel/client/pool/server-memory.ts";
import type { CpuModel } from "./cpu-model.ts";
import type { Crypto } from "../determinism/cached-crypto.ts";
import type { CrashModel, DiskImage, SimDisk } from "../disk/disk.ts";
import type { NetworkEndpoint } from "../network/network.ts";
import type { InspectableState } from "../determinism/state-digest.ts";
import type { RoutineFactory } from "../disk/storage-threads.ts";

/** The arguments that a simulated process receives when it starts. */
export type Start = {
  readonly host: string;
  /** A random seed that is unique to this host and this incarnation of its process. */
  readonly seed: string;
  readonly now: Now;
  readonly crypto: Crypto;
};

/** A simulated process: a state machine, its storage routines (`programOf`), and optional capabilities. */
export type Process = {
  readonly machine: Machine;
  readonly programOf: RoutineFactory;
  /** True if the process defines its own disk requests and storage routines (see `StorageOptions`). */
  readonly hasOwnDisk?: boolean;
  /** Initial events, which are delivered before all others, as the production entry point does. */
  readonly events: readonly Event[];
  /** Value of the `ciruela-features` handshake header. If it is absent or empty, no header is sent. */
  readonly offer?: string;
  /** The cluster keys and security mode, which defaults to open. `user` holds a client's user keys. */
  readonly security?: Security;
  readonly user?: readonly PublicKey[];
  /**
   * Serves a status page for `http_get`. `proof` is the requester's identity; an operator passes none and sees
   * everything.
   */
  readonly page?: (path: string, proof?: AuthProof) => Uint8Array | null;
  readonly http?: HttpHandler;
  /** Returns the peers that a server names to a new client. */
  readonly peers?: () => readonly Address[];
  /** The server information that a client's connection pool has cached. */
  readonly memory?: ServerMemory;
  /** Returns the process's state for display and hashing. Callers must not modify it. */
  readonly inspect?: () => object;
  /** Names of the state fields whose maps and sets are unordered ("bags"). The default is none. */
  readonly bags?: InspectableState["bags"];
  /** Starts recording the process's next steps. Returns false if a recording is already in progress. */
  readonly record?: () => boolean;
  /** Signs a payload with each of the user's keys. */
  readonly sign?: (payload: Uint8Array) => readonly Uint8Array[];
  /** Returns true while the process is waiting for a directory listing from a peer. */
  readonly isReconciling?: () => boolean;
  /** Whether the process accepts connections immediately, or only after its state machine emits the `ready` effect. */
  readonly listens: "at_once" | "when_ready";
};

export type HostSpec = {
  readonly name: string;
  readonly address: Address;
  /** True if the host accepts connections, which clients do not. */
  readonly listens: boolean;
  /**
   * Which unsynced changes a power cut may lose on this host's disk. The `weak` model allows every outcome that
   * `ordered` allows, and more.
   */
  readonly disk: CrashModel;
  readonly boot: (start: Start) => Process;
  /** Simulates the operator's hook commands on this host. If it is absent, processes cannot run hooks. */
  readonly commandOf?: HookCommandFactory;
  /** The host's services, if it has any. */
  readonly systemd?: SimSystemd;
};

/**
 * How a host crashes. `kept` kills only the process, and a `CrashModel` cuts the power.
 *
 * The object form cuts the power and replaces the disk. Its `name` is `empty`, `old` (an earlier snapshot), or the
 * server that the disk was cloned from.
 */
export type CrashKind = CrashModel | "kept" | { readonly disk: DiskImage | null; readonly name: string };

/** Callbacks that observe the activity of hosts. They must not modify anything. */
export type HostObserver = {
  /** Called when a process starts. */
  readonly started?: (host: Host) => void;
  /** Called just before a process exits or is killed. */
  readonly ending?: (host: Host) => void;
  /** Called after the state machine has handled an event and returned its effects. */
  readonly stepped?: (host: Host, event: Event, effects: readonly Effect[]) => void;
  /** Called after each file-system call. `error` is null if it has succeeded. */
  readonly performed?: (
    host: Host,
    call: FsCall,
    request: DiskRequest["kind"],
    op: OpId,
    error: FsCode | null,
  ) => void;
  /** Called when the host's activity, and therefore its phase, may have changed. */
  readonly changed?: (host: Host) => void;
  /** Called when one event makes the host send several consecutive datagrams to the same address. */
  readonly repeated?: (host: Host) => void;
  readonly traced?: (host: Host, mark: string, fields: TraceFields) => void;
  readonly reported?: (host: Host, report: UploaderReport) => void;
  readonly crashed?: (host: Host) => void;
  /** Called when the disk is replaced. `disk` is `old`, `empty`, or the name of the server that it was cloned from. */
  readonly replaced?: (host: Host, disk: string) => void;
  /** Called when a process has exited of its own accord. */
  readonly stopped?: (host: Host) => void;
};

/**
 * Intercepts the traffic of a Byzantine server. The `Out` methods replace the normal send, so they must transmit the
 * data themselves.
 */
export type TrafficInterceptor = {
  datagramIn(bytes: Uint8Array): void;
  frameIn(conn: ConnId, bytes: Uint8Array): void;
  datagramOut(bytes: Uint8Array, to: Address, sealed: boolean | undefined): void;
  frameOut(bytes: Uint8Array, conn: ConnId, sent: (() => void) | undefined): void;
};

/** A simulated computer. `station` is its network endpoint. */
export type Host = {
  readonly name: string;
  readonly station: NetworkEndpoint;
  readonly disk: SimDisk;
  readonly clock: HostClock;
  state(): "down" | "running" | "paused";
  machine(): Machine | null;
  /** Returns the state of the process, or null if no process is running. */
  inspect(): object | null;
  /**
   * Returns the state of the process as `inspect` does, together with the names of the fields whose iteration order
   * must not matter.
   */
  known(): InspectableState | null;
  start(): void;
  crash(how: CrashKind): void;
  pause(): void;
  resume(): void;
  feed(event: Event): void;
  setTamper(tamper: TrafficInterceptor): void;
  /** Installs a CPU model, so that the process takes simulated time to handle each input. */
  setProcessor(processor: CpuModel): void;
  /**
   * Makes CPU time scarce: messages take `factor` times as long as on an idle core, and compression `codecFactor`
   * times. Each waits in its own queue. With 0, new work takes no time.
   */
  starve(factor: number, codecFactor: number): void;
  /** Sets the factor by which the latency of disk calls is multiplied. */
  setSlowness(factor: number): void;
  /** Delays the next disk call of this kind (`*` for any) by `micros`. `onTriggered` is called when that call occurs. */
  hang(call: FsCall["call"] | "*", micros: number, onTriggered: () => void): void;
  /** Blocks all disk writes until the time `until`, in microseconds. `onTriggered` is called when a write blocks. */
  freeze(until: number, onTriggered: () => void): void;
  isFrozen(): boolean;
  /** Cancels all pending `hang` faults and ends a `freeze`. */
  unhang(): void;
  /** Returns the kinds of all running and queued disk requests. */
  requests(): ReadonlySet<DiskRequest["kind"]>;
  /** Starts a recording. Returns false if no running process supports it, or if one is already in progress. */
  record(): boolean;
  isConnecting(): boolean;
  /** Returns true while a hook command or `systemctl` is running. */
  isHooking(): boolean;
  isReconciling(): boolean;
};
