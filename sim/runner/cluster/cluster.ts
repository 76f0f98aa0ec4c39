/**
 * Builds the cluster of one run: creates the simulated world, and connects its events to the oracle and the other
 * checkers.
 */
import { OPEN_SECURITY } from "../../../kernel/boundary/security-mode.ts";
import { DEFAULT_LIMITS } from "../../../kernel/boundary/config.ts";
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";
import type { Features } from "../../../kernel/core/features/feature.ts";
import type { NodeState } from "../../../kernel/server/dispatch/step.ts";
import type { PeerListModel } from "../../invariants/model/peer-list.ts";
import type { PeerList } from "../../../kernel/gossip/peer-list.ts";
import { keyedPrng, nextUint32 } from "../../../kernel/core/base/prng.ts";
import { DB_ROOT } from "../../world/network/addresses.ts";
import { createCrypto } from "../../world/determinism/cached-crypto.ts";
import type { DiskImage } from "../../world/disk/disk.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import type { NameResolution, SecureVerb, SigningKey } from "../../scenarios/script/operator-verbs.ts";
import { createOracle, type Oracle, type CheckedServer } from "../../invariants/black-box/oracle.ts";
import { FUTURE_SIGNATURE_MAX_MS } from "../../invariants/black-box/replication/convergence.ts";
import type { LedgerVersion } from "../../invariants/black-box/upload-ledger.ts";
import {
  createClusterAuthChecker,
  type EventAndEffects,
} from "../../invariants/black-box/network/cluster-auth.ts";
import { hasOnlyClientFaults } from "../checks/fault-free-scripts.ts";
import { recordHistoryAtExit, hasHeldDownload } from "../checks/collect-version-history.ts";
import { checkFailedRollback, checkSupersededClientsExit } from "../clients/exit-checks.ts";
import { createCustomInvariantChecker, type CustomInvariantChecker } from "../protocols/custom-invariants.ts";
import { createReadingClients, type ReadingClients } from "../clients/reading-clients.ts";
import type { RunOptions } from "../run-options.ts";
import { type ChangeVerb, actionOfVerb, type Script } from "../../scenarios/script/script.ts";
import { initialSecureActions } from "./security-config.ts";
import type {
  ProtocolUnderTest,
  ClientSpec,
  SigningKeyRule,
  NodeSpec,
} from "../protocols/protocol-interface.ts";
import { createDeliveryTracker, type DeliveryTracker } from "../../experiments/performance/traffic.ts";
import { createFaultCoverage, type FaultCoverage } from "../faults/fault-coverage.ts";
import { SECOND } from "../../world/hosts/timeline.ts";
import { createTriggers, type PhaseTriggers } from "../faults/phase-triggers.ts";
import { createWhiteBoxCheckers, type WhiteBoxCheckers } from "../../invariants/white-box/all-checkers.ts";
import { createWorld, type World } from "../../world/hosts/world.ts";
import type { InjectedDiskError } from "../faults/disk-errors.ts";
import { createLogObserver } from "./log-observer.ts";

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

export type SimulatedCluster = {
  readonly script: Script;
  readonly world: World;
  readonly oracle: Oracle;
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
  /** Returns the version that a client has signed, or null if it has not signed yet. */
  readonly signedBy: (client: string) => LedgerVersion | null;
  /** Records the signature of an entry that `addSignatureEntry` has created. */
  readonly recordSignature: (entry: ClientSpec, version: LedgerVersion) => void;
  /** Time of the last wall clock step, by server. */
  readonly clockSteppedAt: Map<string, number>;
  /** Time of the last fault, by server or client name. */
  readonly disturbedAt: ReadonlyMap<string, number>;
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

const RESTART_DELAY_MICROS = 2 * SECOND; // delay before the supervisor restarts a server that has exited

export function createCluster(
  script: Script,
  protocol: ProtocolUnderTest,
  options: RunOptions,
  changes: ChangingClients,
): SimulatedCluster {
  const crypto = options.crypto ?? createCrypto();
  const hostile = new Set<string>();
  const corruptedClients = new Set<string>();
  const spuriouslyRejected = new Set<string>();
  const abandonedClients = new Set<string>();
  const refused = new Map<string, string>();
  const peerFiles = new Map<string, NodeSpec["peers"]>();
  const oracle = createOracle({
    db: DB_ROOT,
    runsKernel: protocol.speaks,
    digest: (bytes) => crypto.digest(bytes),
    shared: (bytes) => crypto.shared(bytes),
    time: () => world.timeline.now(),
    isHostile: (host) => hostile.has(host),
    hasLegacyPeer(host) {
      const now = nodes.get(host)?.peers ?? [];
      const isLegacy = ({ name }: { readonly name: string }): boolean => nodes.get(name)?.isOld === true;
      const isAlways = [now, peerFiles.get(host) ?? now].every((peers) => peers.some(isLegacy));
      return isAlways && !script.lines.some(({ verb }) => actionOfVerb(verb).kind === "peers");
    },
    runsSeveralClients: (host) => cluster.changes.names().includes(host),
    isFaultFree: hasOnlyClientFaults(script),
    ratesOf: (host) => nodes.get(host)?.settings,
    versionsOf: (host) => nodes.get(host)?.settings?.everywhere.keepVersions ?? 0,
    limits: { ...DEFAULT_LIMITS, ...script.cluster.limits },
    downloadSlots: {
      perBaseMax: script.cluster.limits?.downloadsPerBaseMax ?? DEFAULT_LIMITS.downloadsPerBaseMax,
      idleMs: script.cluster.limits?.requestMs ?? DEFAULT_LIMITS.requestMs,
    },
  });
  const publicKeys = new Map<SigningKey, PublicKey>();
  const clusterAuth = createClusterAuthChecker({
    isAt(host, address) {
      const hostAtAddress = world.network.endpointAt(address)?.name ?? "";
      return nodes.get(hostAtAddress)?.machine === nodes.get(host)?.machine;
    },
    isHostile: (host) => hostile.has(host),
  });
  const nodes = new Map<string, NodeSpec>();
  const baseCoverage = createFaultCoverage((host) => nodes.has(host));
  const readers = createReadingClients();
  const coverage: FaultCoverage = {
    ...baseCoverage,
    hit(kind, host) {
      baseCoverage.hit(kind, host);
      readers.disturbed(kind, host);
      if (host !== null) disturbedAt.set(host.name, world.timeline.now());
      if (host !== null && clients.has(host.name)) logObserver.disturbed(host.name);
    },
  };
  const clients = new Map<string, ClientSpec>();
  const checkedServers = new Map<string, CheckedServer>();
  const left = new Set<string>();
  const clockSteppedAt = new Map<string, number>();
  const withDeletedImages = new Set<string>();
  const deliveries = createDeliveryTracker();
  const logObserver = createLogObserver(protocol, nodes);
  const disturbedAt = new Map<string, number>();
  const customChecker =
    protocol.own === undefined ? null : createCustomInvariantChecker(protocol.own, () => world, nodes);

  const world = createWorld({
    seed: String(script.seed),
    crypto,
    ...(options.reader === undefined ? {} : { reader: options.reader }),
    ...(options.shuffle === undefined ? {} : { shuffle: options.shuffle }),
    ...(options.counted === undefined ? {} : { counted: options.counted }),
    ...(script.cluster.turn === undefined ? {} : { turn: script.cluster.turn }),
    observer: {
      performed(host, call, request, op) {
        coverage.performed(host.name, call, request, op);
        triggers.performed(host.name, call.call, request);
        const checkedServer = checkedServers.get(host.name);
        if (checkedServer !== undefined) oracle.onFsCall(checkedServer, call, request);
      },
      started(host) {
        whiteBox.onStart(host);
        clusterAuth.started(host.name, nodes.get(host.name)?.security ?? OPEN_SECURITY, world.timeline.now());
        withDeletedImages.delete(host.name); // recovery detects the deleted images
        oracle.onStart(host.name, world.timeline.now(), checkedServers.get(host.name));
      },
      stepped(host, rawEvent, rawEffects) {
        const { event, effects } = unwrapEncrypted(host, { event: rawEvent, effects: rawEffects });
        oracle.onStep(host.name, checkedServers.get(host.name), event, effects);
        whiteBox.onStep(host, event, effects);
        if (nodes.has(host.name)) customChecker?.stepped();
        if (event.kind !== "datagram" || effects.length > 0) readers.stepped(cluster, host, event, effects);
      },
      ending(host) {
        if (protocol.speaks) recordHistoryAtExit(cluster, host);
        whiteBox.onExit(host);
      },
      settled(host, mode) {
        const spec = nodes.get(host.name);
        // If the security mode is already settled, as on a second request in one tick, feed a plain wake-up, because
        // the host expects one step per callback.
        if (spec?.security?.follows !== true) return host.feed({ kind: "wake" });
        const security = { mode, keys: spec.security.keys };
        nodes.set(host.name, { ...spec, security }); // the mode is persisted, so later restarts use it too
        host.station.secrets.security = security;
        host.feed({ kind: "security_changed", security });
      },
      crashed(host) {
        const checkedServer = checkedServers.get(host.name);
        if (checkedServer !== undefined) oracle.crashed(checkedServer);
      },
      replaced(host, disk) {
        const [before, from] = [checkedServers.get(host.name), checkedServers.get(disk)];
        if (before === undefined) return;
        // The cloned disk may hold versions that the other server accepted under an earlier configuration.
        const checkedServer = from?.isChanged === true ? { ...before, isChanged: true } : before;
        checkedServers.set(host.name, checkedServer);
        oracle.replaced(checkedServer, from === undefined ? null : disk);
      },
      traced(host, mark, fields) {
        coverage.onTraceEvent(host.name, mark, String(fields["path"] ?? ""));
        if (mark === "looks_again")
          cluster.unreadableSince = Math.min(cluster.unreadableSince, world.timeline.now());
        triggers.changed(host.name);
        if (protocol.speaks) checkSupersededClientsExit(cluster, host, mark, fields);
        const checkedServer = checkedServers.get(host.name);
        const eventTime = {
          time: world.timeline.now(),
          latest: host.clock.now().wall + FUTURE_SIGNATURE_MAX_MS,
        };
        if (checkedServer !== undefined) oracle.onTraceEvent(checkedServer, mark, fields, eventTime);
        if (mark === "download_superseded" || mark === "download_aborted")
          for (const [client, { image }] of logObserver.signed)
            if (image === fields["image"]) abandonedClients.add(client);
        const client = mark === "upload_ended" ? clients.get(host.name) : undefined;
        if (client !== undefined) oracle.ended(client.id, fields["ok"] === true);
        if (client !== undefined && fields["ok"] !== true) checkFailedRollback(cluster, client);
        cluster.changes.onTraceEvent(host.name, mark);
        logObserver.logged(cluster, host, { kind: "mark", mark, fields });
        options.marked?.(host.name, mark, fields);
      },
      repeated: () => coverage.countRareEvent("news_in_several_packets"),
      changed: (host) => triggers.changed(host.name),
      reported(host, report) {
        logObserver.reported(cluster, host, report);
        const client = clients.get(host.name);
        if (client !== undefined) whiteBox.onClientReport(client, report);
      },
      stopped(host) {
        if (!nodes.has(host.name)) return readers.stopped(cluster, host);
        world.timeline.after(RESTART_DELAY_MICROS, () => {
          if (!left.has(host.name)) host.start();
        });
      },
    },
  });
  coverage.measure(() => world.network.counts.delivered);
  const triggers = createTriggers(world.timeline, (name) => {
    const host = world.host(name);
    if (host === undefined) return new Set();
    const phases = coverage.phasesAt(host);
    const more = [
      ...(host.isHooking() ? ["hooking" as const] : []),
      ...(protocol.speaks && hasHeldDownload(host) ? ["held" as const] : []),
    ];
    return more.length === 0 ? phases : new Set([...phases, ...more]);
  });
  world.network.onFault((fault) => {
    const { kind, from, to } = fault;
    readers.onNetworkFault(fault);
    if (kind === "flip") {
      logObserver.recordCorruptMessage();
      oracle.allowCorruptMessages();
      for (const { name } of [from, to]) if (clients.has(name)) corruptedClients.add(name);
    }
    if (kind !== "silent") baseCoverage.hit(kind, world.host(to.name) ?? null);
    else if (from.state === "paused" || from.stalledUntil > world.timeline.now())
      coverage.countRareEvent("slow_reader_closed");
    options.onNetworkFault?.(fault, world.timeline.cause());
  });

  world.network.onChange(() => readers.changed(cluster));

  /** Unwraps encrypted datagrams, so that the checkers see plaintext. */
  function unwrapEncrypted(host: Host, step: EventAndEffects): EventAndEffects {
    if (cluster.securityChanges.length === 0 || !nodes.has(host.name)) return step;
    const state = host.inspect() as NodeState | null;
    if (!protocol.speaks || state === null) return step;
    const count = Object.values(state.auth.refused).reduce((sum, each) => sum + each, 0);
    const refusals = { count, isRunning: state.runtime.phase === "running" };
    return clusterAuth.stepped(host.name, step, refusals);
  }

  const signedBy = (client: string): LedgerVersion | null => logObserver.signed.get(client) ?? null;
  const whiteBox = createWhiteBoxCheckers(
    {
      script,
      world,
      oracle,
      nodes,
      checkedServers,
      clients,
      hostile,
      signedBy,
      isHealed: () => cluster.healed,
    },
    protocol.speaks,
  );
  const cluster: SimulatedCluster = {
    script,
    world,
    oracle,
    whiteBox,
    customChecker,
    coverage,
    triggers,
    nodes,
    clients,
    readers,
    changes,
    checkedServers,
    deliveries,
    faults: new Map(),
    diskSnapshots: new Map(),
    left,
    clockSteppedAt,
    disturbedAt,
    hostile,
    damaged: corruptedClients,
    spuriouslyRejected,
    abandonedClients,
    refused,
    givenUp: new Set(),
    withDeletedImages,
    peerFiles,
    peerNames: new Map(),
    disabled: new Map(
      script.lines.flatMap(({ at, verb }) =>
        at === 0 && verb.kind === "disable" ? [[verb.host, verb.features] as const] : [],
      ),
    ),
    securityChanges: initialSecureActions(script),
    commonKeys: new Map(),
    publicKeyOf(key) {
      const known = publicKeys.get(key) ?? crypto.publicKeyOf(secretOf(script, key));
      publicKeys.set(key, known);
      return known;
    },
    signedBy,
    recordSignature: (entry, version) => logObserver.recordSignature(cluster, entry, version),
    hasDataLoss: false,
    healed: false,
    hangsUntil: 0,
    hookFailedAt: -Infinity,
    unreadableSince: Infinity,
    bytes: 0,
  };
  return cluster;
}

/** Returns the servers that must converge: the core servers that have not left and are not Byzantine. */
export function coreServers({
  checkedServers,
  left,
  hostile,
  script,
}: SimulatedCluster): readonly CheckedServer[] {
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
