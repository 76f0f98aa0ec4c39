/**
 * Builds the cluster of one run: creates the simulated world, and connects its events to the oracle and the other
 * checkers.
 */
import { OPEN } from "../../kernel/security.ts";
import { DEFAULT_LIMITS } from "../../kernel/config.ts";
import type { PublicKey } from "../../kernel/signature/public-key.ts";
import type { Features } from "../../kernel/features/feature.ts";
import type { NodeState } from "../../kernel/node.ts";
import type { PeerList } from "../../kernel/peer-list.ts";
import { keyed, next } from "../../kernel/prng.ts";
import type { DiskRequest } from "../../kernel/storage/request.ts";
import { DB } from "../network/addresses.ts";
import { createCrypto } from "../digest/crypto.ts";
import type { DiskImage } from "../disk/disk.ts";
import type { Host } from "../world/host-types.ts";
import type { Leads, SecureVerb, SigningKey } from "../script/life.ts";
import { createOracle, type Oracle, type Site } from "../oracle/oracle.ts";
import { FUTURE_MS } from "../oracle/convergence.ts";
import type { Signed } from "../oracle/ledger.ts";
import { createSecrecy, type Said } from "../oracle/secrecy.ts";
import { isUnharmed } from "./unharmed.ts";
import { historyBegins, historyEnds, isHeldAt } from "./histories.ts";
import { gaveUp, gaveWay } from "./client-ends.ts";
import { createOwnJudge, type OwnJudge } from "./own-promises.ts";
import { createReaders, type Readers } from "./readers.ts";
import type { RunOptions } from "./run-options.ts";
import { deedOf, type Script } from "../script/script.ts";
import { securedAtFirst } from "./secured.ts";
import type { Cast, ClientSpec, KeyRule, NodeSpec } from "./participants.ts";
import { createDeliveries, type Deliveries } from "../measure/traffic.ts";
import { watchStandstill } from "./standstill.ts";
import { createTally, type Tally } from "./tally.ts";
import { SECOND } from "../world/timeline.ts";
import { createTriggers, type Triggers } from "./triggers.ts";
import { createWatch, type Watch } from "../watch/watch.ts";
import { createWorld, type World } from "../world/world.ts";
import type { Fault } from "./failing-calls.ts";
import { createWitness } from "./witness.ts";

/** The host names in a peer file, and the addresses that they resolve to. */
export type PeerNames = { readonly list: PeerList; readonly resolutions: Map<string, Leads> };

export type Cluster = {
  readonly script: Script;
  readonly world: World;
  readonly oracle: Oracle;
  /** The invariant checker of a custom protocol, or null when Ciruela is under test. */
  readonly customChecker: OwnJudge | null;
  readonly whiteBox: Watch;
  readonly coverage: Tally;
  readonly deliveries: Deliveries;
  /** Actions that are waiting for a server to enter a protocol phase. */
  readonly triggers: Triggers;
  readonly nodes: Map<string, NodeSpec>;
  readonly clients: Map<string, ClientSpec>;
  readonly readers: Readers;
  readonly checkedServers: Map<string, Site>;
  readonly faults: Map<string, Fault[]>;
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
  readonly commonKeys: Map<SigningKey, KeyRule | null>;
  readonly publicKeyOf: (key: SigningKey) => PublicKey;
  /** Returns the version that a client has signed, or null if it has not signed yet. */
  readonly signedBy: (client: string) => Signed | null;
  /** Time of the last wall clock step, by server. */
  readonly clockSteppedAt: Map<string, number>;
  /** Time of the last fault, by server or client name. */
  readonly disturbedAt: ReadonlyMap<string, number>;
  /** True if a fault has corrupted or destroyed a copy of an image. */
  hasDataLoss: boolean;
  /** True once the fault phase of the run has ended. */
  healed: boolean;
  /** The time until which some disk call hangs. */
  hangsUntil: number;
  /** Time of the last hook timeout, or -Infinity if there was none. */
  hookFailedAt: number;
  /** The first time at which a server could not read a directory, or Infinity if that never happened. */
  unreadableSince: number;
  /** Total size of all uploads, in bytes. */
  bytes: number;
};

/** Disk requests that write downloaded data, and so count as progress. */
const ARRIVING: readonly DiskRequest["kind"][] = ["store_index", "write_block", "write_blocks"];
const SUPERVISOR = 2 * SECOND; // delay before the supervisor restarts a server that has exited

export function createCluster(script: Script, cast: Cast, options: RunOptions): Cluster {
  const crypto = options.crypto ?? createCrypto();
  const hostile = new Set<string>();
  const damaged = new Set<string>();
  const misheard = new Set<string>();
  const deserted = new Set<string>();
  const refused = new Map<string, string>();
  const peerFiles = new Map<string, NodeSpec["peers"]>();
  const oracle = createOracle({
    db: DB,
    runsKernel: cast.speaks,
    digest: (bytes) => crypto.digest(bytes),
    shared: (bytes) => crypto.shared(bytes),
    time: () => world.timeline.now(),
    isHostile: (host) => hostile.has(host),
    hasLegacyPeer(host) {
      const now = nodes.get(host)?.peers ?? [];
      const isOld = ({ name }: { readonly name: string }): boolean => nodes.get(name)?.isOld === true;
      const isAlways = [now, peerFiles.get(host) ?? now].every((peers) => peers.some(isOld));
      return isAlways && !script.lines.some(({ verb }) => deedOf(verb).kind === "peers");
    },
    isFaultFree: isUnharmed(script),
    ratesOf: (host) => nodes.get(host)?.settings,
    versionsOf: (host) => nodes.get(host)?.settings?.everywhere.keepVersions ?? 0,
    limits: { ...DEFAULT_LIMITS, ...script.cluster.limits },
    downloadSlots: {
      perBaseMax: script.cluster.limits?.downloadsPerBaseMax ?? DEFAULT_LIMITS.downloadsPerBaseMax,
      idleMs: script.cluster.limits?.requestMs ?? DEFAULT_LIMITS.requestMs,
    },
  });
  const publicKeys = new Map<SigningKey, PublicKey>();
  const secrecy = createSecrecy({
    isAt(host, address) {
      const there = world.network.endpointAt(address)?.name ?? "";
      return nodes.get(there)?.machine === nodes.get(host)?.machine;
    },
    isHostile: (host) => hostile.has(host),
  });
  const nodes = new Map<string, NodeSpec>();
  const counts = createTally((host) => nodes.has(host));
  const readers = createReaders();
  const tally: Tally = {
    ...counts,
    hit(kind, host) {
      counts.hit(kind, host);
      readers.disturbed(kind, host);
      if (host !== null) disturbedAt.set(host.name, world.timeline.now());
      if (host !== null && clients.has(host.name)) witness.disturbed(host.name);
    },
  };
  const clients = new Map<string, ClientSpec>();
  const sites = new Map<string, Site>();
  const left = new Set<string>();
  const steps = new Map<string, number>();
  const robbed = new Set<string>();
  const deliveries = createDeliveries();
  const witness = createWitness(cast, nodes);
  const disturbedAt = new Map<string, number>();
  const own = cast.own === undefined ? null : createOwnJudge(cast.own, () => world, nodes);

  const world = createWorld({
    seed: String(script.seed),
    crypto,
    ...(options.reader === undefined ? {} : { reader: options.reader }),
    ...(options.shuffle === undefined ? {} : { shuffle: options.shuffle }),
    ...(options.counted === undefined ? {} : { counted: options.counted }),
    ...(script.cluster.turn === undefined ? {} : { turn: script.cluster.turn }),
    observer: {
      performed(host, call, request, op) {
        tally.performed(host.name, call, request, op);
        triggers.performed(host.name, call.call, request);
        const site = sites.get(host.name);
        if (site !== undefined) oracle.performed(site, call, request);
        if (call.call === "write" && ARRIVING.includes(request)) standstill.recordProgress(host.name);
      },
      started(host) {
        standstill.started(host.name);
        watch.started(host);
        secrecy.started(host.name, nodes.get(host.name)?.security ?? OPEN, world.timeline.now());
        robbed.delete(host.name); // recovery detects the deleted images
        oracle.started(host.name, world.timeline.now(), sites.get(host.name));
      },
      stepped(host, told, wanted) {
        const { event, effects } = inPlain(host, { event: told, effects: wanted });
        oracle.stepped(host.name, sites.get(host.name), event, effects);
        watch.stepped(host, event, effects);
        if (nodes.has(host.name)) own?.stepped();
        if (event.kind !== "datagram" || effects.length > 0) readers.stepped(cluster, host, event);
      },
      ending(host) {
        if (cast.speaks) historyEnds(cluster, host);
        watch.ending(host);
      },
      settled(host, mode) {
        const spec = nodes.get(host.name);
        // A second request in the same tick finds the mode already settled. The host still expects a step for each
        // callback.
        if (spec?.security?.follows !== true) return host.feed({ kind: "wake" });
        const security = { mode, keys: spec.security.keys };
        nodes.set(host.name, { ...spec, security }); // the mode is persisted, so later restarts use it too
        host.station.secrets.security = security;
        host.feed({ kind: "security_changed", security });
      },
      crashed(host) {
        const site = sites.get(host.name);
        if (site !== undefined) oracle.crashed(site);
      },
      replaced(host, disk) {
        const [before, from] = [sites.get(host.name), sites.get(disk)];
        if (before === undefined) return;
        // The cloned disk may hold versions that the other server accepted under an earlier configuration.
        const site = from?.isChanged === true ? { ...before, isChanged: true } : before;
        sites.set(host.name, site);
        oracle.replaced(site, from === undefined ? null : disk);
      },
      traced(host, mark, fields) {
        tally.onTraceEvent(host.name, mark, String(fields["path"] ?? ""));
        if (mark === "looks_again") cluster.unreadableSince = Math.min(cluster.unreadableSince, world.timeline.now());
        triggers.changed(host.name);
        if (cast.speaks) gaveWay(cluster, host, mark, fields);
        if (cast.speaks && mark === "recovered") historyBegins(cluster, host);
        const site = sites.get(host.name);
        const moment = { time: world.timeline.now(), latest: host.clock.now().wall + FUTURE_MS };
        if (site !== undefined) oracle.said(site, mark, fields, moment);
        if (mark === "download_superseded" || mark === "download_aborted")
          for (const [client, { image }] of witness.signed)
            if (image === fields["image"]) deserted.add(client);
        const client = mark === "upload_ended" ? clients.get(host.name) : undefined;
        if (client !== undefined) oracle.ended(client.id, fields["ok"] === true);
        if (client !== undefined && fields["ok"] !== true) gaveUp(cluster, client);
        standstill.said(host, mark, fields);
        witness.logged(cluster, host, { kind: "mark", mark, fields });
        options.marked?.(host.name, mark, fields);
      },
      repeated: () => tally.countRareEvent("news_in_several_packets"),
      changed: (host) => triggers.changed(host.name),
      reported(host, report) {
        witness.reported(cluster, host, report);
        const client = clients.get(host.name);
        if (client !== undefined) watch.reported(client, report);
      },
      stopped(host) {
        if (!nodes.has(host.name)) return readers.stopped(cluster, host);
        world.timeline.after(SUPERVISOR, () => {
          if (!left.has(host.name)) host.start();
        });
      },
    },
  });
  tally.measure(() => world.network.counts.delivered);
  const triggers = createTriggers(world.timeline, (name) => {
    const host = world.host(name);
    if (host === undefined) return new Set();
    const phases = tally.phasesAt(host);
    const more = [
      ...(host.isHooking() ? ["hooking" as const] : []),
      ...(cast.speaks && isHeldAt(host) ? ["held" as const] : []),
    ];
    return more.length === 0 ? phases : new Set([...phases, ...more]);
  });
  world.network.onFault((mishap) => {
    const { kind, from, to } = mishap;
    readers.onNetworkFault(mishap);
    if (kind === "flip") {
      witness.recordCorruptMessage();
      oracle.allowCorruptMessages();
      for (const { name } of [from, to]) if (clients.has(name)) damaged.add(name);
    }
    if (kind !== "silent") counts.hit(kind, world.host(to.name) ?? null);
    else if (from.state === "paused" || from.stalledUntil > world.timeline.now()) tally.countRareEvent("slow_reader_closed");
    options.mishap?.(mishap, world.timeline.cause());
  });

  world.network.onChange(() => readers.changed(cluster));

  /** Unwraps encrypted datagrams, so that the checkers see plaintext. */
  function inPlain(host: Host, said: Said): Said {
    if (cluster.securityChanges.length === 0 || !nodes.has(host.name)) return said;
    const state = host.inspect() as NodeState | null;
    if (!cast.speaks || state === null) return said;
    const count = Object.values(state.auth.refused).reduce((sum, each) => sum + each, 0);
    const refusals = { count, isRunning: state.runtime.phase === "running" };
    return secrecy.stepped(host.name, said, refusals);
  }

  const signedBy = (client: string): Signed | null => witness.signed.get(client) ?? null;
  const watch = createWatch({ script, world, oracle, nodes, checkedServers: sites, clients, hostile, signedBy }, cast.speaks);
  const cluster: Cluster = {
    script,
    world,
    oracle,
    whiteBox: watch,
    customChecker: own,
    coverage: tally,
    triggers,
    nodes,
    clients,
    readers,
    checkedServers: sites,
    deliveries,
    faults: new Map(),
    diskSnapshots: new Map(),
    left,
    clockSteppedAt: steps,
    disturbedAt,
    hostile,
    damaged,
    spuriouslyRejected: misheard,
    abandonedClients: deserted,
    refused,
    givenUp: new Set(),
    withDeletedImages: robbed,
    peerFiles,
    peerNames: new Map(),
    disabled: new Map(
      script.lines.flatMap(({ at, verb }) =>
        at === 0 && verb.kind === "disable" ? [[verb.host, verb.features] as const] : [],
      ),
    ),
    securityChanges: securedAtFirst(script),
    commonKeys: new Map(),
    publicKeyOf(key) {
      const known = publicKeys.get(key) ?? crypto.publicKeyOf(secretOf(script, key));
      publicKeys.set(key, known);
      return known;
    },
    signedBy,
    hasDataLoss: false,
    healed: false,
    hangsUntil: 0,
    hookFailedAt: -Infinity,
    unreadableSince: Infinity,
    bytes: 0,
  };
  const standstill = watchStandstill(cluster);
  return cluster;
}

/** Returns the servers that must converge: the core servers that have not left and are not Byzantine. */
export function coreSites({ checkedServers: sites, left, hostile, script }: Cluster): readonly Site[] {
  return [...sites.values()].filter(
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
  const stream = keyed(String(script.seed), "secret", name);
  return Uint8Array.from({ length: 32 }, () => next(stream) & 0xff);
}
