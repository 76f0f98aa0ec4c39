/** Options for running a script: observer callbacks, and switches for determinism checks and benchmarks. */
import type { TraceFields } from "../../kernel/boundary/log-events.ts";
import type { ExemptionLog } from "../invariants/exemptions.ts";
import type { InvariantFactory } from "../invariants/invariant.ts";
import type { Crypto } from "../world/determinism/cached-crypto.ts";
import type { NetworkFault } from "../world/network/network.ts";
import type { TraceListener } from "../world/determinism/trace.ts";
import type { HostObserver } from "../world/hosts/host-types.ts";
import type { World } from "../world/hosts/world.ts";

export type RunOptions = {
  readonly crypto?: Crypto;
  /** Called with the simulated world before the run starts, so that observers can attach to it. */
  readonly built?: (world: World, exemptions: Pick<ExemptionLog, "names">) => void;
  /** Called for each trace event, after the invariants have checked it. */
  readonly marked?: (host: string, mark: string, fields: TraceFields) => void;
  /** Observes each step, with its datagrams in plaintext, and each file-system call. */
  readonly observer?: Pick<HostObserver, "stepped" | "performed">;
  /** Receives the facts of the run through the handlers of an invariant, and must not throw. */
  readonly witness?: InvariantFactory;
  /** Called after the action of a script line has taken effect. */
  readonly acted?: () => void;
  /** Called just before the runner ends all faults. */
  readonly healing?: () => void;
  readonly reader?: TraceListener;
  /** Called for each message that a network fault affects. `cause` is the ID of the event that sent it. */
  readonly onNetworkFault?: (fault: NetworkFault, cause: number) => void;
  /** A positive seed that shuffles the order of servers and peer files. The shuffle must not change the run. */
  readonly shuffle?: number;
  /**
   * If true, events are counted but not hashed. That speeds up benchmarks, but leaves no trace hash with which to
   * compare runs.
   */
  readonly counted?: boolean;
};
