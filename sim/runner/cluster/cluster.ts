/** Builds the cluster of one run: creates the simulated world, and connects its events to the monitor. */
import { OPEN_SECURITY } from "../../../kernel/boundary/security-mode.ts";
import { DEFAULT_LIMITS } from "../../../kernel/boundary/config.ts";
import type { NodeState } from "../../../kernel/server/dispatch/step.ts";
import { createCrypto } from "../../world/determinism/cached-crypto.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { createClusterAuthChecker, type EventAndEffects } from "../../invariants/protocol/cluster-auth.ts";
import { createCustomInvariantChecker } from "../protocols/custom-invariants.ts";
import { createReadingClients } from "../clients/reading-clients.ts";
import type { RunOptions } from "../run-options.ts";
import { type Script, type WhenPhase } from "../../scenarios/script/script.ts";
import type { ProtocolUnderTest, ClientSpec } from "../protocols/protocol-interface.ts";
import { createDeliveryTracker } from "../../experiments/performance/upload-efficiency.ts";
import { createFaultCoverage } from "../faults/fault-coverage.ts";
import { SECOND } from "../../world/hosts/timeline.ts";
import { createTriggers } from "../faults/phase-triggers.ts";
import { createWorld } from "../../world/hosts/world.ts";
import { type SimulatedCluster, secretOf } from "./cluster-state.ts";
import { createChangingClients } from "../clients/changing-clients.ts";
import { createHostHistory } from "../expectations/host-history.ts";
import { sumBy } from "../checking/counters.ts";
import { initialSecureActions } from "../faults/security-changes.ts";
import { Model } from "../../model/model.ts";
import { hasHeldDownload, readRecords } from "../observation/inspect-server.ts";
import { createMonitor } from "../observation/monitor.ts";
import { observeOutput, observeClientEffects } from "../observation/upload-observer.ts";

const RESTART_DELAY_MICROS = 2 * SECOND; // delay before the supervisor restarts a server that has exited

export function createCluster(
  script: Script,
  protocol: ProtocolUnderTest,
  options: RunOptions,
): SimulatedCluster {
  const crypto = options.crypto ?? createCrypto();
  const limits = { ...DEFAULT_LIMITS, ...script.cluster.limits };
  const hostOf = (name: string): Host => world.host(name) as Host;
  const model: Model = new Model({
    now: () => world.timeline.now(),
    wall: (name) => hostOf(name).clock.now().wall,
    records: (name, path) => readRecords(hostOf(name), path),
  });
  const nodes = model.servers;
  const clusterAuth = createClusterAuthChecker({
    isAt(host, address) {
      const hostAtAddress = world.network.endpointAt(address)?.name ?? "";
      // The sender names the machine that it last saw at the address, which may have moved since.
      return (
        nodes.has(hostAtAddress) &&
        model.configsSince(hostAtAddress, 0).some(({ machine }) => machine === nodes.get(host)?.machine)
      );
    },
    isHostile: (host) => model.isImpaired(host, "byzantine"),
    exemptions: model.exemptions,
  });
  const coverage = createFaultCoverage(
    (host) => nodes.has(host),
    () => world.network.counts.delivered,
  );
  const readers = createReadingClients();
  const clients = new Map<string, ClientSpec>();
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
      performed(host, call, request, op, error) {
        options.observer?.performed?.(host, call, request, op, error);
        hostHistory?.performed(host, call, request, op, error);
        coverage.performed(host.name, call, request, op);
        triggers.performed(host.name, call.call, request);
        monitor.onFsCall(host, call, request);
      },
      started({ name }) {
        clusterAuth.started(name, nodes.get(name)?.security ?? OPEN_SECURITY, world.timeline.now());
        monitor.record({ kind: "started", host: name });
      },
      stepped(host, rawEvent, rawEffects) {
        hostHistory?.stepped(host, rawEvent, rawEffects);
        const { event, effects } = unwrapEncrypted(host, { event: rawEvent, effects: rawEffects });
        observeClientEffects(cluster, host, effects);
        monitor.onStep(host, event, effects);
        options.observer?.stepped?.(host, event, effects);
        if (nodes.has(host.name)) customChecker?.stepped();
      },
      ending: ({ name }) => monitor.record({ kind: "exited", host: name }),
      crashed(host) {
        if (nodes.has(host.name)) monitor.reviewTrees(host, "power_cut");
      },
      replaced(host, disk) {
        monitor.record({ kind: "disk_replaced", host: host.name, origin: nodes.has(disk) ? disk : null });
        monitor.reviewTrees(host, "fault");
      },
      traced(host, mark, fields) {
        coverage.onTraceEvent(host.name, mark, String(fields["path"] ?? ""));
        triggers.changed(host.name);
        observeOutput(cluster, host, { kind: "mark", mark, fields });
        options.marked?.(host.name, mark, fields);
      },
      repeated: () => coverage.countRareEvent("news_in_several_packets"),
      changed: (host) => triggers.changed(host.name),
      reported(host, report) {
        observeOutput(cluster, host, { kind: "report", report });
        const client = clients.get(host.name);
        if (client !== undefined) monitor.onReport(client, report);
      },
      stopped(host) {
        if (!nodes.has(host.name)) return readers.stopped(cluster, host);
        world.timeline.after(RESTART_DELAY_MICROS, () => {
          if (!cluster.left.has(host.name) && !cluster.stopped.has(host.name)) host.start();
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
    if (cluster.systemd.get(name)?.isResetting() === true) more.push("resetting");
    const requests = host.requests();
    if (requests.has("scrub_shape") || requests.has("scrub_blocks")) more.push("scrubbing");
    if (requests.has("recover_path")) more.push("resolving");
    if (cluster.undoing.size > 0) more.push("undoing");
    return more.length === 0 ? phases : new Set([...phases, ...more]);
  });
  world.network.onFault((fault) => {
    const { kind, from, to } = fault;
    if (kind === "flip" || kind === "corrupt")
      for (const { name } of [from, to]) monitor.impair(name, "corrupt_message", 0);
    if (kind === "flip") monitor.impair(to.name, "corrupt_stream");
    if (kind !== "silent") coverage.hit(kind, world.host(to.name) ?? null);
    else if (from.state === "paused" || from.stalledUntil > world.timeline.now())
      coverage.countRareEvent("slow_reader_closed");
    options.onNetworkFault?.(fault, world.timeline.cause());
  });

  /** Unwraps encrypted datagrams, so that the invariants see plaintext. */
  function unwrapEncrypted(host: Host, step: EventAndEffects): EventAndEffects {
    if (cluster.securityChanges.length === 0 || !nodes.has(host.name)) return step;
    const state = host.inspect() as NodeState | null;
    if (!protocol.speaks || state === null) return step;
    const count = sumBy(Object.values(state.auth.refused), Number);
    const refusals = { count, isRunning: state.runtime.phase === "running" };
    return clusterAuth.stepped(host.name, step, refusals);
  }

  const run = { model, world, crypto, limits, clients };
  const monitor = createMonitor(run, protocol, options.witness);
  const cluster: SimulatedCluster = {
    ...run,
    script,
    protocol,
    monitor,
    hostHistory,
    nodes,
    sources: new Map(),
    signed: new Map(),
    commandKeys: new Map(),
    hookControl: { hold: null, failures: [] },
    outages: new Map(),
    undoing: new Set(),
    systemd: new Map(),
    customChecker,
    coverage,
    triggers,

    readers,
    changes: createChangingClients(),
    watchers: [],
    deliveries: createDeliveryTracker(() => world.hosts()),
    faults: new Map(),
    diskSnapshots: new Map(),
    left: new Set(),
    stopped: new Set(),
    peerFiles: new Map(),
    dnsCaches: new Map(),
    peerNames: new Map(),
    disabled: new Map(
      script.lines.flatMap(({ at, verb }) =>
        at === 0 && verb.kind === "disable" ? [[verb.host, verb.features] as const] : [],
      ),
    ),
    securityChanges: initialSecureActions(script),
    commonKeys: new Map(),
    publicKeyOf: (key) => crypto.publicKeyOf(secretOf(script, key)),

    healed: false,
    busyUntil: 0,
    bytes: 0,
  };
  return cluster;
}
