/**
 * Builds the cluster of one run: creates the simulated world, and connects its events to the oracle and the other
 * checkers.
 */
import { OPEN_SECURITY } from "../../../kernel/boundary/security-mode.ts";
import { DEFAULT_LIMITS } from "../../../kernel/boundary/config.ts";
import type { NodeState } from "../../../kernel/server/dispatch/step.ts";
import { createCrypto } from "../../world/determinism/cached-crypto.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { createOracle } from "../../invariants/black-box/oracle.ts";
import type { LedgerVersion } from "../../invariants/black-box/upload-ledger.ts";
import {
  createClusterAuthChecker,
  type EventAndEffects,
} from "../../invariants/black-box/network/cluster-auth.ts";
import { hasOnlyClientFaults } from "../checks/fault-free-scripts.ts";
import { recordHistoryAtExit, hasHeldDownload } from "../checks/collect-version-history.ts";
import { checkFailedRollback, checkSupersededClientsExit } from "../clients/exit-checks.ts";
import { createCustomInvariantChecker } from "../protocols/custom-invariants.ts";
import { createReadingClients } from "../clients/reading-clients.ts";
import type { RunOptions } from "../run-options.ts";
import { type Script, hasAction, type WhenPhase } from "../../scenarios/script/script.ts";
import type { ProtocolUnderTest, ClientSpec, NodeSpec } from "../protocols/protocol-interface.ts";
import { createDeliveryTracker } from "../../experiments/performance/traffic.ts";
import { createFaultCoverage, type FaultCoverage } from "../faults/fault-coverage.ts";
import { SECOND } from "../../world/hosts/timeline.ts";
import { createTriggers } from "../faults/phase-triggers.ts";
import { createWhiteBoxCheckers } from "../../invariants/white-box/all-checkers.ts";
import { createWorld } from "../../world/hosts/world.ts";
import { createLogObserver } from "./log-observer.ts";
import { type SimulatedCluster, secretOf } from "./cluster-state.ts";
import { createChangingClients } from "../clients/changing-clients.ts";
import type { CheckedServer } from "../../invariants/black-box/storage/published-trees.ts";
import { createStepDecoder } from "../../invariants/dispatch.ts";
import { createHostHistory, type HostHistory } from "../expectations/host-history.ts";
import { sumBy } from "../checking/counters.ts";
import { initialSecureActions } from "../faults/security-changes.ts";

const RESTART_DELAY_MICROS = 2 * SECOND; // delay before the supervisor restarts a server that has exited

export function createCluster(
  script: Script,
  protocol: ProtocolUnderTest,
  options: RunOptions,
): SimulatedCluster & { readonly hostHistory: HostHistory | null } {
  const crypto = options.crypto ?? createCrypto();
  const hostile = new Set<string>();
  const limits = { ...DEFAULT_LIMITS, ...script.cluster.limits };
  const oracle = createOracle({
    runsKernel: protocol.speaks,
    crypto,
    time: () => world.timeline.now(),
    isHostile: (host) => hostile.has(host),
    hasLegacyPeer(host) {
      const now = nodes.get(host)?.peers ?? [];
      const isLegacy = ({ name }: { readonly name: string }): boolean => nodes.get(name)?.isOld === true;
      const isAlways = [now, cluster.peerFiles.get(host) ?? now].every((peers) => peers.some(isLegacy));
      return isAlways && !hasAction(script, "peers");
    },
    runsSeveralClients: (host) => cluster.changes.names().includes(host),
    isFaultFree: hasOnlyClientFaults(script),
    settingsOf: (host) => nodes.get(host)?.settings,
    limits,
  });
  const clusterAuth = createClusterAuthChecker({
    isAt(host, address) {
      const hostAtAddress = world.network.endpointAt(address)?.name ?? "";
      return nodes.get(hostAtAddress)?.machine === nodes.get(host)?.machine;
    },
    isHostile: (host) => hostile.has(host),
  });
  const nodes = new Map<string, NodeSpec>();
  const baseCoverage = createFaultCoverage(
    (host) => nodes.has(host),
    () => world.network.counts.delivered,
  );
  const readers = createReadingClients();
  const coverage: FaultCoverage = {
    ...baseCoverage,
    hit(kind, host) {
      baseCoverage.hit(kind, host);
      readers.disturbed(kind, host);
      if (host !== null) cluster.disturbedAt.set(host.name, world.timeline.now());
    },
  };
  const clients = new Map<string, ClientSpec>();
  const checkedServers = new Map<string, CheckedServer>();
  const decodeStep = createStepDecoder();
  const logObserver = createLogObserver(protocol, nodes);
  const customChecker =
    protocol.own === undefined ? null : createCustomInvariantChecker(protocol.own, () => world, nodes);
  const hostHistory =
    script.expectations === undefined ? null : createHostHistory(script, () => world.timeline.now());

  const world = createWorld({
    ...options,
    seed: String(script.seed),
    crypto,
    ...(script.cluster.turn === undefined ? {} : { turn: script.cluster.turn }),
    observer: {
      performed(host, call, request, op) {
        hostHistory?.performed(host, call, request, op);
        coverage.performed(host.name, call, request, op);
        triggers.performed(host.name, call.call, request);
        const checkedServer = checkedServers.get(host.name);
        if (checkedServer !== undefined) oracle.onFsCall(checkedServer, call, request);
        whiteBox.onFsCall(host, call, request);
      },
      started(host) {
        whiteBox.onStart(host);
        clusterAuth.started(host.name, nodes.get(host.name)?.security ?? OPEN_SECURITY, world.timeline.now());
        cluster.withDeletedImages.delete(host.name); // recovery detects the deleted images
        oracle.onStart(host.name, world.timeline.now(), checkedServers.get(host.name));
      },
      stepped(host, rawEvent, rawEffects) {
        hostHistory?.stepped(host, rawEvent, rawEffects);
        const { event, effects } = unwrapEncrypted(host, { event: rawEvent, effects: rawEffects });
        if (protocol.speaks) {
          const step = decodeStep(host.name, event, effects);
          oracle.onStep(host.name, checkedServers.get(host.name), step);
          whiteBox.onStep(host, step);
        }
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
        if (checkedServer !== undefined) oracle.onTraceEvent(checkedServer, mark, fields);
        if (mark === "download_superseded" || mark === "download_aborted")
          for (const [client, { image }] of logObserver.signed)
            if (image === fields["image"]) cluster.abandonedClients.add(client);
        const client = mark === "upload_ended" ? clients.get(host.name) : undefined;
        if (client !== undefined) oracle.uploadResults.ended(client.id, fields["ok"] === true);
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
          if (!cluster.left.has(host.name)) host.start();
        });
      },
    },
  });
  const triggers = createTriggers(world.timeline, (name) => {
    const host = world.host(name);
    if (host === undefined) return new Set();
    const phases = coverage.phasesAt(host);
    const more: WhenPhase[] = host.isHooking() ? ["hooking"] : [];
    if (protocol.speaks && hasHeldDownload(host)) more.push("held");
    return more.length === 0 ? phases : new Set([...phases, ...more]);
  });
  world.network.onFault((fault) => {
    const { kind, from, to } = fault;
    readers.onNetworkFault(fault);
    if (kind === "flip") {
      oracle.allowCorruptMessages();
      for (const { name } of [from, to]) if (clients.has(name)) cluster.damaged.add(name);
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
    const count = sumBy(Object.values(state.auth.refused), Number);
    const refusals = { count, isRunning: state.runtime.phase === "running" };
    return clusterAuth.stepped(host.name, step, refusals);
  }

  const signedBy = (client: string): LedgerVersion | null => logObserver.signed.get(client) ?? null;
  const shared = { script, limits, world, oracle, nodes, checkedServers, clients, hostile, signedBy };
  const whiteBox = createWhiteBoxCheckers({ ...shared, isHealed: () => cluster.healed }, protocol.speaks);
  const cluster: SimulatedCluster = {
    ...shared,
    protocol,
    whiteBox,
    customChecker,
    coverage,
    triggers,

    readers,
    changes: createChangingClients(),
    deliveries: createDeliveryTracker(),
    faults: new Map(),
    diskSnapshots: new Map(),
    left: new Set(),
    clockSteppedAt: new Map(),
    disturbedAt: new Map(),

    damaged: new Set(),
    spuriouslyRejected: new Set(),
    abandonedClients: new Set(),
    refused: new Map(),
    givenUp: new Set(),
    withDeletedImages: new Set(),
    peerFiles: new Map(),
    peerNames: new Map(),
    disabled: new Map(
      script.lines.flatMap(({ at, verb }) =>
        at === 0 && verb.kind === "disable" ? [[verb.host, verb.features] as const] : [],
      ),
    ),
    securityChanges: initialSecureActions(script),
    commonKeys: new Map(),
    publicKeyOf: (key) => crypto.publicKeyOf(secretOf(script, key)),

    recordSignature: (entry, version) => logObserver.recordSignature(cluster, entry, version),
    hasDataLoss: false,
    healed: false,
    hangsUntil: 0,
    hookFailedAt: -Infinity,
    unreadableSince: Infinity,
    bytes: 0,
  };
  return Object.assign(cluster, { hostHistory });
}
