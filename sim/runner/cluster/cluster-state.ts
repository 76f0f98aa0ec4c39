/** The state of the cluster in one run, which the actions of a script change and the checks read. */
import type { WatchComparison } from "../../invariants/protocol/watch-comparison.ts";
import type { HookFailure } from "../../model/commands/sequence-driver.ts";
import type { HookEvent } from "../../../kernel/core/model/hook-events.ts";
import type { Address } from "../../../kernel/core/model/ids.ts";
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";
import type { Features } from "../../../kernel/core/features/feature.ts";
import type { AddressExpiryMap, PeerList } from "../../../kernel/gossip/peer-list.ts";
import { keyedPrng, nextUint32 } from "../../../kernel/core/base/prng.ts";
import type { DiskImage } from "../../world/disk/disk.ts";
import type { Host, Process, Start } from "../../world/hosts/host-types.ts";
import type { NameResolution, SecureVerb, SigningKey } from "../../scenarios/script/operator-verbs.ts";
import type { CustomInvariantChecker } from "../protocols/custom-invariants.ts";
import type { ChangeVerb, Script, ReadVerb } from "../../scenarios/script/script.ts";
import type {
  ProtocolUnderTest,
  ClientSpec,
  SigningKeyRule,
  NodeSpec,
} from "../protocols/protocol-interface.ts";
import type { DeliveryTracker } from "../../experiments/performance/upload-efficiency.ts";
import type { FaultCoverage } from "../faults/fault-coverage.ts";
import type { PhaseTriggers } from "../faults/phase-triggers.ts";
import type { SimSystemd } from "../../world/hosts/systemd.ts";
import type { World } from "../../world/hosts/world.ts";
import type { FsCall, FsCode } from "../../../kernel/storage/io/syscall-types.ts";
import { addressOf, DB_ROOT } from "../../world/network/addresses.ts";
import type { CheckedRun, Pending } from "../../invariants/invariant.ts";
import type { Version } from "../../model/facts.ts";
import type { Content } from "../../world/disk/content/generated-trees.ts";
import type { HostHistory } from "../expectations/host-history.ts";
import type { Monitor } from "../observation/monitor.ts";

/** The host names in a peer file, and the addresses that they resolve to. */
export type PeerNames = {
  readonly list: PeerList;
  readonly resolutions: Map<string, NameResolution>;
};

/** The clients of the `change` and `voters` verbs (`clients/changing-clients.ts`). */
export type ChangingClients = {
  names(): readonly string[];
  /** Reserves a unique host name and address for a client, whose process must end before the run does. */
  register(world: World, client: string): { readonly name: string; readonly address: Address };
  start(cluster: SimulatedCluster, verb: ChangeVerb, secret: Uint8Array): void;
  /** Describes a change that has not ended. */
  findPending(cluster: SimulatedCluster): Pending | null;
};

export type ReadingClients = {
  names(): readonly string[];
  /** Starts a reading client. Returns false if the protocol under test has no reader. */
  start(cluster: SimulatedCluster, verb: ReadVerb): boolean;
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

export type WatchingClient = {
  readonly host: string;
  /** Starts new clients for each path. The result returns null until they have all finished. */
  readonly compare: () => () => readonly WatchComparison[] | null;
};

export type SimulatedCluster = Omit<CheckedRun, "clients"> & {
  readonly script: Script;
  readonly monitor: Monitor;
  /** The observations for the script's `expect` lines, or null if it has none. */
  readonly hostHistory: HostHistory | null;
  readonly protocol: ProtocolUnderTest;
  /** The invariant checker of a custom protocol, or null when Ciruela is under test. */
  readonly customChecker: CustomInvariantChecker | null;
  readonly coverage: FaultCoverage;
  readonly deliveries: DeliveryTracker;
  /** Actions that are waiting for a server to enter a protocol phase. */
  readonly triggers: PhaseTriggers;
  /** The configuration of each server. Change it with `configure`. */
  readonly nodes: ReadonlyMap<string, NodeSpec>;
  readonly clients: Map<string, ClientSpec>;
  /** By uploading client, the files that it is going to sign, and its latest signature of them. */
  readonly sources: Map<string, Content>;
  readonly signed: Map<string, Version>;
  /** The key of each client that runs a whole command. */
  readonly commandKeys: Map<string, SigningKey>;
  /** Lets a `commands` line delay the hooks of one kind, or fail them for some content numbers. */
  readonly hookControl: {
    hold: {
      readonly event: HookEvent;
      readonly build: string | undefined;
      readonly micros: number;
      hasStarted: boolean;
    } | null;
    failures: readonly HookFailure[];
  };
  /** By server or `*`, the time until which an `outage` line fails the `after` hook. */
  readonly outages: Map<string, number>;
  /** The clients whose deployment has failed, and whose `--rollback-on-failure` has yet to report its result. */
  readonly undoing: Set<string>;
  /** By server, its services, if the script has any. */
  readonly systemd: Map<string, SimSystemd>;
  readonly readers: ReadingClients;
  readonly changes: ChangingClients;
  /** The clients of the `watch` lines. */
  readonly watchers: WatchingClient[];
  readonly faults: Map<string, InjectedDiskError[]>;
  /** Disk snapshots taken by the `save` verb, by server. */
  readonly diskSnapshots: Map<string, DiskImage>;
  /** Servers that have left the cluster. */
  readonly left: Set<string>;
  /** Servers that the supervisor does not restart, because of a `stop` line. */
  readonly stopped: Set<string>;
  /** The original peer file of each server whose peer file a fault has changed. */
  readonly peerFiles: Map<string, NodeSpec["peers"]>;
  /** By server: the peer file names whose DNS resolution the script has changed. */
  readonly peerNames: Map<string, PeerNames>;
  /** By server: the addresses that its process has received for the name of `dns=yes`. */
  readonly dnsCaches: Map<string, AddressExpiryMap>;
  /** By host name: the protocol features that are disabled from its next process start. */
  readonly disabled: Map<string, Features>;
  /** The security modes and cluster keys that the script has set, oldest first. */
  readonly securityChanges: SecureVerb[];
  /** Changes to signing keys that apply to all servers. The value is null for a removed key. */
  readonly commonKeys: Map<SigningKey, SigningKeyRule | null>;
  readonly publicKeyOf: (key: SigningKey) => PublicKey;
  /** True once the fault phase of the run has ended. */
  healed: boolean;
  /** The simulated time until which a disk call or a hook that has already started may keep running. */
  busyUntil: number;
  /** Total size of all uploads, in bytes. */
  bytes: number;
};

/** Returns the servers that must converge: the core servers that have not left and are not Byzantine. */
export function healthyServers({ nodes, left, model, script, world }: SimulatedCluster): readonly Host[] {
  return [...nodes.keys()]
    .filter((name) => !left.has(name) && !model.isImpaired(name, "byzantine") && isCore(script, name))
    .flatMap((name) => world.host(name) ?? []);
}

/** Returns the address of a server, which need not exist yet. */
export function currentAddressOf({ nodes }: SimulatedCluster, name: string): Address {
  return nodes.get(name)?.address ?? addressOf(name);
}

/** Sets the configuration with which a server starts. It does not notify a running process. */
export function configure({ monitor }: SimulatedCluster, config: NodeSpec): void {
  monitor.record({ kind: "configured", host: config.name, config });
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
