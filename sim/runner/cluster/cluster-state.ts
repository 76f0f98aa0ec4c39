/** The state of the cluster in one run, which the actions of a script change and the checks read. */
import type { Address } from "../../../kernel/core/model/ids.ts";
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";
import type { Features } from "../../../kernel/core/features/feature.ts";
import type { PeerListModel } from "../../invariants/model/peer-list.ts";
import type { PeerList } from "../../../kernel/gossip/peer-list.ts";
import { keyedPrng, nextUint32 } from "../../../kernel/core/base/prng.ts";
import type { DiskImage } from "../../world/disk/disk.ts";
import type { Host, Process, Start } from "../../world/hosts/host-types.ts";
import type { NameResolution, SecureVerb, SigningKey } from "../../scenarios/script/operator-verbs.ts";
import type { LedgerVersion } from "../../invariants/black-box/upload-ledger.ts";
import type { CustomInvariantChecker } from "../protocols/custom-invariants.ts";
import type { ChangeVerb, Script, ReadVerb } from "../../scenarios/script/script.ts";
import type {
  ProtocolUnderTest,
  ClientSpec,
  SigningKeyRule,
  NodeSpec,
} from "../protocols/protocol-interface.ts";
import type { DeliveryTracker } from "../../experiments/performance/traffic.ts";
import type { FaultCoverage } from "../faults/fault-coverage.ts";
import type { PhaseTriggers } from "../faults/phase-triggers.ts";
import type { WhiteBoxCheckers } from "../../invariants/white-box/all-checkers.ts";
import type { World } from "../../world/hosts/world.ts";
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { Event } from "../../../kernel/boundary/event.ts";
import type { FsCall, FsCode } from "../../../kernel/storage/io/syscall-types.ts";
import type { NetworkFault } from "../../world/network/network.ts";
import type { CheckedServer } from "../../invariants/black-box/storage/published-trees.ts";
import { DB_ROOT } from "../../world/network/addresses.ts";
import type { InspectedCluster } from "../../invariants/white-box/checker.ts";

/** The host names in a peer file, and the addresses that they resolve to. */
export type PeerNames = {
  readonly list: PeerList;
  readonly model: PeerListModel;
  readonly resolutions: Map<string, NameResolution>;
};

/** The clients of the `change` verb (`clients/changing-clients.ts`). */
export type ChangingClients = {
  names(): readonly string[];
  start(cluster: SimulatedCluster, verb: ChangeVerb, secret: Uint8Array): void;
  onTraceEvent(host: string, mark: string): void;
  /** After the faults have ended, runs the world until every change has ended. */
  awaitEnd(cluster: SimulatedCluster, servers: readonly string[]): void;
  /** Checks the changes against the versions that these servers have converged on. */
  check(cluster: SimulatedCluster, servers: readonly string[]): void;
};

export type ReadingClients = {
  names(): readonly string[];
  /** Starts a reading client. Returns false if the protocol under test has no reader. */
  start(cluster: SimulatedCluster, verb: ReadVerb): boolean;
  /** Records that a fault has hit a server or a client. */
  disturbed(kind: string, host: Host | null): void;
  onNetworkFault(fault: NetworkFault): void;
  stepped(cluster: SimulatedCluster, host: Host, event: Event, effects: readonly Effect[]): void;
  /** Re-evaluates the running reads after a server's reachability or contents have changed. */
  changed(cluster: SimulatedCluster): void;
  /** Checks the result of a client whose process has exited normally. */
  stopped(cluster: SimulatedCluster, host: Host): void;
  /** Returns the time (virtual microseconds) by which all running reads must have ended, or 0 if none is running. */
  endsAt(): number;
};

/** An injected disk error. The next `left` matching calls fail with `code`. */
export type InjectedDiskError = {
  readonly call: FsCall["call"] | "*";
  readonly code: FsCode;
  readonly count: number;
  left: number;
};

export type SimulatedCluster = Pick<
  InspectedCluster,
  "script" | "limits" | "world" | "oracle" | "signedBy"
> & {
  readonly protocol: ProtocolUnderTest;
  /** The invariant checker of a custom protocol, or null when Ciruela is under test. */
  readonly customChecker: CustomInvariantChecker | null;
  readonly whiteBox: WhiteBoxCheckers;
  readonly coverage: FaultCoverage;
  readonly deliveries: DeliveryTracker;
  /** Actions that are waiting for a server to enter a protocol phase. */
  readonly triggers: PhaseTriggers;
  readonly nodes: Map<string, NodeSpec>;
  readonly clients: Map<string, ClientSpec>;
  readonly readers: ReadingClients;
  readonly changes: ChangingClients;
  readonly checkedServers: Map<string, CheckedServer>;
  readonly faults: Map<string, InjectedDiskError[]>;
  /** Disk snapshots taken by the `save` verb, by server. */
  readonly diskSnapshots: Map<string, DiskImage>;
  /** Servers that have left the cluster, and servers that are Byzantine. */
  readonly left: Set<string>;
  readonly hostile: Set<string>;
  /**
   * Names of the clients for which an incoming or outgoing message was corrupted, so their information may be wrong.
   */
  readonly damaged: Set<string>;
  /**
   * Clients whose upload was rejected after a message was corrupted. The rejection may be spurious, but they do not
   * retry that server.
   */
  readonly spuriouslyRejected: Set<string>;
  /** The reason for each rejected upload, keyed by client name and server address. */
  readonly refused: Map<string, string>;
  /** Downloads that a server has aborted for a local reason, keyed by server, path and image. */
  readonly givenUp: Set<string>;
  /** Clients whose image a server has aborted or superseded. The server notifies them only once. */
  readonly abandonedClients: Set<string>;
  /** Servers from which another program has deleted an image since they started. */
  readonly withDeletedImages: Set<string>;
  /** The original peer file of each server whose peer file a fault has changed. */
  readonly peerFiles: Map<string, NodeSpec["peers"]>;
  /** By server: the peer file names whose DNS resolution the script has changed. */
  readonly peerNames: Map<string, PeerNames>;
  /** By host name: the protocol features that are disabled from its next process start. */
  readonly disabled: Map<string, Features>;
  /** The security modes and cluster keys that the script has set, oldest first. */
  readonly securityChanges: SecureVerb[];
  /** Changes to signing keys that apply to all servers. The value is null for a removed key. */
  readonly commonKeys: Map<SigningKey, SigningKeyRule | null>;
  readonly publicKeyOf: (key: SigningKey) => PublicKey;
  /** Records the signature of an entry that `addSignatureEntry` has created. */
  readonly recordSignature: (entry: ClientSpec, version: LedgerVersion) => void;
  /** Time of the last wall clock step, by server. */
  readonly clockSteppedAt: Map<string, number>;
  /** Time of the last fault, by server or client name. */
  readonly disturbedAt: Map<string, number>;
  /** True if a fault has corrupted or destroyed a copy of an image. */
  hasDataLoss: boolean;
  /** True once the fault phase of the run has ended. */
  healed: boolean;
  /** The simulated time, in microseconds, until which an injected fault makes some disk call hang. */
  hangsUntil: number;
  /** Time of the last hook timeout, or -Infinity if there was none. */
  hookFailedAt: number;
  /** The first time at which a server could not read a directory, or Infinity if that never happened. */
  unreadableSince: number;
  /** Total size of all uploads, in bytes. */
  bytes: number;
};

/** Returns the servers that must converge: the core servers that have not left and are not Byzantine. */
export function coreServers(cluster: SimulatedCluster): readonly CheckedServer[] {
  const { checkedServers, left, hostile, script } = cluster;
  return [...checkedServers.values()].filter(
    ({ host }) => !left.has(host) && !hostile.has(host) && isCore(script, host),
  );
}

/**
 * Returns true if a server recovers when the faults end. A server that joined later recovers only if the script defines
 * no core.
 */
export function isCore({ cluster: { core } }: Script, name: string): boolean {
  return core === undefined || core.includes(name);
}

export function secretOf(script: Script, name: string): Uint8Array {
  const stream = keyedPrng(String(script.seed), "secret", name);
  return Uint8Array.from({ length: 32 }, () => nextUint32(stream) & 0xff);
}

/** Adds the host of a client, with a database directory. Its process does not start yet. */
export function addClientHost(
  world: World,
  name: string,
  address: Address,
  boot: (start: Start) => Process,
): Host {
  const host = world.addHost({ name, address, listens: false, disk: "weak", boot });
  host.disk.makeRoot(DB_ROOT);
  return host;
}
