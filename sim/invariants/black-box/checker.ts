/**
 * The interface of a black-box checker.
 *
 * A checker implements the handlers that it needs, may throw `Violation` from any of them, and is registered once in
 * `oracle.ts`. Handlers are dispatched by name. All times are virtual microseconds.
 */
import type { FsCall } from "../../../kernel/storage/io/syscall-types.ts";
import type { DiskRequest } from "../../../kernel/storage/disk-requests.ts";
import type { LoggedTraceEvent, DecodedStep } from "../dispatch.ts";
import type { CheckedServer } from "./storage/published-trees.ts";

export type CheckerHandlers = {
  /** Called when a process starts. `server` is undefined for a client. */
  onStart(host: string, time: number, server?: CheckedServer): void;
  /** Called after a server or client has handled an event and returned its effects. */
  onStep(step: ObservedStep): void;
  /** Called instead of `onStep` for a datagram that produced no effects. */
  onIdleDatagram(step: ObservedStep): void;
  /** Called for each trace event that any server logs, including Byzantine servers. */
  onAnyTraceEvent(event: ObservedTraceEvent): void;
  /** Called for each trace event that an honest (non-Byzantine) server logs. */
  onTraceEvent(event: ObservedTraceEvent): void;
  /** Called after each file-system call of a storage routine. */
  onFsCall(server: CheckedServer, call: FsCall, request: DiskRequest["kind"]): void;
  /**
   * Called when the tree at a path changes to match the uploads `ids`. `afterPowerCut` is true after a power cut, which
   * may restore an older version.
   */
  onTreeChange(
    server: CheckedServer,
    path: string,
    ids: readonly number[],
    afterPowerCut: boolean,
    time: number,
  ): void;
  /** Called when the addresses in a server's peer file change. */
  onPeerListChange(host: string, addresses: readonly string[], time: number): void;
  /** Called when a server's wall clock is stepped by `step` milliseconds. */
  onClockStep(host: string, step: number, time: number): void;
  /** Called when an injected fault makes a disk call fail. */
  onDiskFault(host: string): void;
  /** Called when a fault destroys a server's images and pending uploads, either all of them or those at `path`. */
  onDataLoss(host: string, path?: string): void;
  /** Called when the disk of server `to` is replaced with a clone of the disk of server `from`. */
  onDiskClone(from: string, to: string): void;
};

/** A checker that implements the named handlers. */
export type Checker<Name extends keyof CheckerHandlers> = Pick<CheckerHandlers, Name>;

export type ObservedStep = DecodedStep & {
  readonly host: string;
  readonly server: CheckedServer | undefined;
  readonly time: number;
  /** True if messages may have been corrupted, or may come from a Byzantine server. */
  readonly mayBeCorrupt: boolean;
  readonly isHostile: boolean;
};

export type ObservedTraceEvent = LoggedTraceEvent & {
  readonly host: string;
  readonly server: CheckedServer;
  readonly time: number;
  /** The latest signature timestamp that this server currently accepts, in Unix milliseconds. */
  readonly latest: number;
  readonly mayBeCorrupt: boolean;
};
