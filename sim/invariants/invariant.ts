/**
 * The interface of an invariant. An invariant implements the handlers that it needs, and throws `Violation` from them.
 *
 * It cannot see the script. A fault matters only through the state of the model, from the moment at which it happens.
 */
import type { Limits } from "../../kernel/boundary/config.ts";
import type { UploaderReport } from "../../kernel/boundary/upload-events.ts";
import type { DiskRequest } from "../../kernel/storage/disk-requests.ts";
import type { DiskResult } from "../../kernel/storage/disk-results.ts";
import type { FsCall } from "../../kernel/storage/io/syscall-types.ts";
import type { Fact } from "../model/facts.ts";
import type { Model } from "../model/model.ts";
import type { ClientSpec } from "../runner/protocols/protocol-interface.ts";
import type { Crypto } from "../world/determinism/cached-crypto.ts";
import type { Host } from "../world/hosts/host-types.ts";
import type { World } from "../world/hosts/world.ts";
import type { DecodedStep, LoggedTraceEvent } from "./dispatch.ts";
import type { Violation } from "./violation.ts";
import { getOrCreate } from "./tables.ts";

export type CheckedRun = {
  readonly model: Model;
  readonly world: World;
  readonly crypto: Crypto;
  /** The kernel limits, which are the same on all servers. */
  readonly limits: Limits;
  /** The clients of the `upload` lines, by host name. */
  readonly clients: ReadonlyMap<string, ClientSpec>;
};

export type Invariant = {
  /** Called before the model applies the fact. */
  readonly onFact?: (fact: Fact) => void;
  /** Called after a server or client has handled an event. Datagrams are already decrypted. */
  readonly onStep?: (host: Host, step: DecodedStep) => void;
  /** Called with the result of a disk request, before the facts of the step that handles it. */
  readonly onDiskResult?: (host: Host, result: DiskResult) => void;
  /** Called for each event that a server or client logs, before `onStep` is called for the same step. */
  readonly onLog?: (host: Host, event: LoggedTraceEvent) => void;
  /** Called after each file-system call of a server or client. */
  readonly onFsCall?: (host: Host, call: FsCall, request: DiskRequest["kind"]) => void;
  /** Called for each report that an uploading client makes to its user. */
  readonly onReport?: (client: ClientSpec, report: UploaderReport) => void;
  /** Called once, when the faults have ended. */
  readonly onHealed?: (healthy: readonly Host[]) => void;
  /**
   * Describes something that has yet to happen on the `healthy` servers. The liveness check polls this after the faults
   * have ended, and fails the run if a result remains at its deadline.
   */
  readonly findPending?: (healthy: readonly Host[]) => Pending | null;
  /** The same for something that may have to wait for a server's periodic poll. Called only if nothing else is pending. */
  readonly findDelayed?: (healthy: readonly Host[]) => Pending | null;
  /** Called once, when nothing is pending any more. */
  readonly onConverged?: (healthy: readonly Host[]) => void;
};

/** The arguments of the violation to report at the deadline. */
export type Pending = Readonly<ConstructorParameters<typeof Violation>>;

export type InvariantFactory = (run: CheckedRun) => Invariant;

/** Returns a table with one value for each process. A restart discards the value. */
export function perProcess<Value>(create: (host: Host) => Value): (host: Host) => Value {
  const values = new WeakMap<object, Value>();
  return (host) => getOrCreate(values, host.machine() ?? host, () => create(host));
}
