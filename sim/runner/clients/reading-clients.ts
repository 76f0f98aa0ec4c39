/**
 * Starts and checks the reading clients of a run, each on its own host.
 *
 * A read must end by its deadline. It must succeed if one of its servers had the image throughout and suffered no
 * fault. The client must leave a server that has been silent for a full request timeout.
 */
import { DEFAULT_LIMITS } from "../../../kernel/boundary/config.ts";
import { featuresWithout } from "../../../kernel/core/features/feature.ts";
import type { Address, ConnId } from "../../../kernel/core/model/ids.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { addressOf, DB_ROOT } from "../../world/network/addresses.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import type { NetworkFault } from "../../world/network/network.ts";
import { hasRetainedVersion } from "../../invariants/black-box/retention/retained-versions.ts";
import { IMAGE_CONTENT_ERRORS } from "../../invariants/black-box/clients/read-results.ts";
import { checkReportedMtimes } from "../../invariants/black-box/clients/reported-mtimes.ts";
import { treeAt } from "../../invariants/black-box/storage/published-trees.ts";
import type { Subtree } from "../../world/disk/state/subtree-cache.ts";
import { type ReadVerb, actionsOf } from "../../scenarios/script/script.ts";
import { serversBehindRelay } from "./relayed-servers.ts";
import { COPY_DIRECTORY } from "./reader-process.ts";
import type { ReaderSpec, ReaderNotification } from "../protocols/protocol-interface.ts";
import { checkStatusEndpoints } from "../../invariants/black-box/reporting/status-endpoints.ts";
import { createBlockRequestChecker, containsBlock, type BlockRequestChecker } from "./block-requests.ts";
import { MILLISECOND, SECOND } from "../../world/hosts/timeline.ts";
import { type SimulatedCluster, type ReadingClients, addClientHost } from "../cluster/cluster-state.ts";
import { Violation } from "../../invariants/violation.ts";

const TARGET_ROOT = "/home/target" as RootName;
/** Time allowed after the deadline for the client to delete its partial copy. */
const CLEANUP_MICROS = 5 * SECOND;
/**
 * How long a reading client waits for the first response. If it has only one server, it waits this long for every
 * response.
 */
const FIRST_RESPONSE_MICROS = 30 * SECOND;
/** After this time, every request has either completed or timed out. */
const REQUEST_TIMEOUT_MICROS = DEFAULT_LIMITS.requestMs * MILLISECOND + SECOND;
/** How long a silent server may delay a block before the client requests it elsewhere. */
const BLOCK_FAILOVER_MICROS = 3 * SECOND;
/** After this many failed dials, a long-lived reader no longer waits for a server, and redials it at this interval. */
const DOWN_AFTER_FAILURES = 4;
const REDIAL_MICROS = 3 * SECOND;
/** Faults that leave no lasting effect once the server is reachable again. Any other fault may persist. */
const TRANSIENT_FAULTS =
  /^(crash_weak|crash_ordered|crash_kept|mass_crash|pause|restart|reset|halve|clock|peers|join|keep|upload)$/;
/** Network faults that only add delay. */
const DELAY_ONLY_FAULTS: readonly NetworkFault["kind"][] = ["retransmit", "tail"];

type ReadingClient = {
  readonly spec: ReaderSpec;
  readonly host: Host;
  readonly since: number;
  /**
   * The servers that this client may read from, and that have held an image without suffering a fault since the read
   * began.
   */
  readonly steady: Set<string>;
  /** Servers that the client can reach only through a relay, and that have had no fault since the read began. */
  readonly behindRelay: Set<string>;
  /** The server that the client is connected to, and the time of the last message from it. */
  server: { readonly name: string; readonly conn: ConnId; lastSeenAt: number } | null;
  /** The name of an unresponsive server that the client stayed connected to for too long, or null if there is none. */
  silent: string | null;
  /** The server of each connection, and the times at which its connections have failed since its last message. */
  readonly dials: Map<ConnId, string>;
  readonly failedDials: Map<string, readonly number[]>;
  /** The tree that each of the client's servers had at the path when the read began. */
  readonly trees: ReadonlyMap<string, Subtree | null>;
  /** True if all servers were in closed mode when the read began. */
  readonly isShutOut: boolean;
  /** True if a fault has hit the client's own host. */
  isDisturbed: boolean;
  result: ReaderNotification | null;
  /** The checker for block requests, if the client keeps a version open. */
  blocks: BlockRequestChecker | null;
};

function treeOf(
  { checkedServers, hostile }: SimulatedCluster,
  server: string,
  { path }: ReadVerb,
): Subtree | null {
  const checkedServer = hostile.has(server) ? undefined : checkedServers.get(server);
  return checkedServer === undefined ? null : treeAt(checkedServer, path);
}

/** Returns the maximum duration of a read, including cleanup. */
function maxDurationOf({ deadline, lasts = 0 }: ReadVerb): number {
  return deadline + lasts + CLEANUP_MICROS;
}

export function createReadingClients(): ReadingClients {
  const clients = new Map<string, ReadingClient>();
  const running = new Set<ReadingClient>();
  /** Servers that have suffered a lasting fault. */
  const impairedServers = new Set<string>();
  let isDamaged = false;

  function isHealthy(cluster: SimulatedCluster, client: ReadingClient, name: string): boolean {
    const { world, hostile, nodes, checkedServers } = cluster;
    const server = world.host(name)?.station;
    if (server === undefined || hostile.has(name) || impairedServers.has(name)) return false;
    // A server in closed mode must trust the client's only key.
    const { key } = client.spec.read;
    const isTrusted = key === undefined || checkedServers.get(name)?.lasting.includes(key) === true;
    if (!isTrusted && nodes.get(name)?.security?.mode === "closed") return false;
    return server.state === "up" && world.network.connects(client.host.station, server, "large");
  }

  function dropUnsteadyServers(cluster: SimulatedCluster, client: ReadingClient): void {
    const { steady, spec, since } = client;
    for (const name of steady) {
      const checkedServer = cluster.checkedServers.get(name);
      const isIntact =
        checkedServer !== undefined &&
        cluster.oracle.clientReads.isIntact(checkedServer, spec.read.path, since);
      if (!isIntact || !isHealthy(cluster, client, name)) steady.delete(name);
    }
    if (client.behindRelay.size === 0) return;
    const stillBehind = steady.size === 0 ? [] : serversBehindRelay(cluster, client.host.station, spec.read);
    for (const name of client.behindRelay)
      if (impairedServers.has(name) || !stillBehind.includes(name)) client.behindRelay.delete(name);
  }

  /** Checks the status endpoints of the given servers, whatever they are currently doing. */
  function checkEndpoints({ world, hostile, oracle }: SimulatedCluster, from: readonly string[]): void {
    if (hostile.size > 0) return;
    for (const name of new Set(from)) {
      const server = world.host(name);
      if (server?.station.state === "up")
        checkStatusEndpoints(server, oracle.clientReads.basesOf(name), oracle.ledger, isDamaged);
    }
  }

  function areClosed({ nodes }: SimulatedCluster): boolean {
    return [...nodes.values()].every(({ security }) => security?.mode === "closed");
  }

  function checkResult(cluster: SimulatedCluster, client: ReadingClient): void {
    const { spec, host, since, steady, silent, isDisturbed, result: told } = client;
    if (!isDisturbed) client.blocks?.checkOverdue(Infinity);
    if (told === null || isDisturbed) return;
    const { name, read: verb } = spec;
    const hasByzantineSource = cluster.hostile.size > 0;
    checkEndpoints(cluster, verb.from);
    if (told.kind === "survey") {
      const hostOf = (address: Address): string | null =>
        cluster.world.network.endpointAt(address)?.name ?? null;
      const behindRelay = steady.size === 0 ? [] : [...client.behindRelay];
      return cluster.oracle.clientReads.surveyed(
        { client: name, verb, since, steady, behindRelay, hostOf },
        told.machines,
      );
    }
    if (told.kind !== "reading") return;
    const { reading: result } = told;
    if (verb.key === "stranger") {
      if (result.ok && client.isShutOut && areClosed(cluster) && !hasByzantineSource)
        throw new Violation(
          "read_by_stranger",
          `${name} read ${verb.path}, although no server knows its key`,
        );
      if (!result.ok) return;
    }
    const copy = host.disk.subtree(TARGET_ROOT, COPY_DIRECTORY);
    cluster.oracle.clientReads.read({ client: name, verb, since, copy, hasByzantineSource }, result);
    const leftover = [...host.disk.tree(TARGET_ROOT).keys()].find(
      (entry) => !result.ok || !`${entry}/`.startsWith(`${COPY_DIRECTORY}/`),
    );
    if (leftover !== undefined)
      throw new Violation("part_left", `${name} exited and left ${leftover} behind`);
    if (!result.ok && silent !== null)
      throw new Violation("reading_failed", `${name} waited too long for ${silent}, which sent nothing`);
    const waited = cluster.world.timeline.now() - since;
    const isSilence = !result.ok && result.code === "unreachable" && result.detail.endsWith("no response");
    if (
      isSilence &&
      verb.wanted !== "blocks" &&
      waited < Math.min(FIRST_RESPONSE_MICROS, verb.deadline) - CLEANUP_MICROS
    )
      throw new Violation("reading_failed", `${name} gave up on a slow server too early`);
    const [server] = steady;
    if (result.ok || server === undefined || IMAGE_CONTENT_ERRORS.includes(result.code)) return;
    // Slow or unresponsive servers may legitimately use up the whole deadline.
    const isDeadlineShort = verb.deadline < REQUEST_TIMEOUT_MICROS * verb.from.length - CLEANUP_MICROS;
    if (
      result.code === "deadline" &&
      (isDeadlineShort || verb.from.some((each) => impairedServers.has(each)))
    )
      return;
    // A full listing omits an image that auto-clean is about to remove, so the client cannot get its signatures.
    const getsFullListing = (host: string): boolean =>
      [name, host].some((each) => cluster.disabled.get(each)?.includes("short-listings") === true);
    const mayBeHidden = verb.isSigned && cluster.script.cluster.clean !== undefined;
    if (result.code === "gone" && mayBeHidden && [...steady].every(getsFullListing)) return;
    const why = `${result.code}${result.detail === "" ? "" : `, ${result.detail}`}`;
    throw new Violation(
      "reading_failed",
      `${name} failed to read ${verb.path} (${why}), although ${server} has it`,
    );
  }

  /** Handles a notification from a running client, and checks it immediately where possible. */
  function onNotification(
    cluster: SimulatedCluster,
    client: ReadingClient,
    notification: ReaderNotification,
  ): void {
    const { spec, since, blocks, isDisturbed } = client;
    const { name, read: verb } = spec;
    const { oracle, world, hostile, checkedServers, disabled } = cluster;
    const now = world.timeline.now();
    if (notification.kind === "reading" || notification.kind === "survey") client.result = notification;
    if (notification.kind === "wanted") {
      if (!isDisturbed) blocks?.checkOverdue(now - verb.deadline - CLEANUP_MICROS);
      blocks?.onRequest(notification.block, now);
    }
    if (notification.kind === "given" && !isDisturbed)
      blocks?.onResult(notification.block, notification.given);
    if (notification.kind !== "opened") return;
    const { index, origin, times } = notification.opened;
    const result = { ok: true, file: null, index } as const;
    oracle.clientReads.read(
      { client: name, verb, since, copy: null, hasByzantineSource: hostile.size > 0 },
      result,
    );
    const sender = (origin.address && world.network.endpointAt(origin.address)?.name) ?? "";
    const [server, tree] = [checkedServers.get(sender), treeOf(cluster, sender, verb)];
    const isSame = server !== undefined && tree !== null && tree === client.trees.get(sender);
    const wasClockStepped = actionsOf(cluster.script).some(
      (each) => each.kind === "clock" && each.host === sender,
    );
    if (times !== null && isSame && !isDamaged)
      checkReportedMtimes(name, server, verb.path, { index, times }, wasClockStepped);
    client.blocks = createBlockRequestChecker({
      client: name,
      index,
      content: oracle.ledger.contentOf(verb.path, index.image),
      servers: verb.key === "stranger" ? [] : verb.from,
      canSupply(server, want, wantedAt) {
        const checkedServer = checkedServers.get(server);
        if (checkedServer === undefined || !isHealthy(cluster, client, server)) return false;
        return oracle.clientReads.has(checkedServer, verb.path, wantedAt, (content) =>
          containsBlock(content, want),
        );
      },
      retainsVersion(server) {
        const checkedServer = checkedServers.get(server);
        if (checkedServer === undefined || checkedServer.isLegacy || !isHealthy(cluster, client, server))
          return false;
        const supportsBlockNumbers = [server, verb.client].every(
          (each) => !disabled.get(each)?.includes("many-blocks"),
        );
        const limit = cluster.nodes.get(server)?.settings?.everywhere.keepVersions ?? 0;
        return (
          supportsBlockNumbers && hasRetainedVersion(checkedServer, verb.path, { image: index.image, limit })
        );
      },
      wasInBackoff(server, wantedAt) {
        const failures = client.failedDials.get(server) ?? [];
        return failures.length >= DOWN_AFTER_FAILURES && Math.max(...failures) > wantedAt - REDIAL_MICROS;
      },
      isDeadlineShort: verb.deadline < BLOCK_FAILOVER_MICROS * verb.from.length + 2 * SECOND,
    });
  }

  return {
    names: () => [...clients.keys()],
    start(cluster, verb) {
      const { reader } = cluster.protocol;
      if (reader === undefined) return false;
      const { world } = cluster;
      const { timeline } = world;
      const id = clients.size + 1;
      const name = world.host(verb.client) === undefined ? verb.client : `${verb.client}r${id}`;
      const spec: ReaderSpec = {
        name,
        read: verb,
        to: verb.from.map(addressOf),
        db: DB_ROOT,
        target: TARGET_ROOT,
        keys:
          verb.key === undefined
            ? [cluster.publicKeyOf("known"), cluster.publicKeyOf("second")]
            : [cluster.publicKeyOf(verb.key)],
        features: featuresWithout(cluster.disabled.get(verb.client) ?? []),
        ...lastIndexIn(cluster, verb.from[0], id),
      };
      const host = addClientHost(world, name, `10.97.0.${id}:0` as Address, (start) =>
        reader(spec, start, (notification) => onNotification(cluster, client, notification)),
      );
      host.disk.makeRoot(TARGET_ROOT);
      const steady = new Set(verb.from);
      const client: ReadingClient = {
        spec,
        host,
        since: timeline.now(),
        steady,
        behindRelay: new Set(serversBehindRelay(cluster, host.station, verb)),
        server: null,
        silent: null,
        dials: new Map(),
        failedDials: new Map(),
        trees: new Map(verb.from.map((server) => [server, treeOf(cluster, server, verb)])),
        isShutOut: areClosed(cluster),
        isDisturbed: false,
        result: null,
        blocks: null,
      };
      clients.set(name, client);
      running.add(client);
      host.start();
      dropUnsteadyServers(cluster, client);
      checkEndpoints(cluster, verb.from);
      timeline.after(maxDurationOf(verb), () => {
        if (!running.has(client) || client.isDisturbed || host.state() !== "running") return;
        throw new Violation("reading_hangs", `${name} is still reading ${verb.path} after its deadline`);
      });
      return true;
    },
    disturbed(kind, host) {
      if (host === null) return;
      if (!TRANSIENT_FAULTS.test(kind)) impairedServers.add(host.name);
      for (const client of running) {
        if (client.host === host) client.isDisturbed = true;
        if (kind === "upload") continue;
        client.steady.delete(host.name);
        client.behindRelay.delete(host.name);
        client.blocks?.disturbed(host.name);
      }
    },
    onNetworkFault({ kind, what, from, to }) {
      isDamaged ||= kind === "corrupt" || kind === "flip";
      if (running.size === 0 || what === "datagram" || DELAY_ONLY_FAULTS.includes(kind)) return;
      for (const client of running) {
        const other = client.host.station === to ? from : client.host.station === from ? to : null;
        if (other === null) continue;
        client.steady.delete(other.name);
        client.blocks?.disturbed(other.name);
      }
    },
    stepped(cluster, host, event, effects) {
      const client = running.size === 0 ? undefined : clients.get(host.name);
      if (client === undefined) return;
      const lastSeenAt = cluster.world.timeline.now();
      for (const effect of effects)
        if (effect.kind === "dial")
          client.dials.set(effect.conn, cluster.world.network.endpointAt(effect.address)?.name ?? "");
      const dialled = "conn" in event ? client.dials.get(event.conn) : undefined;
      if (dialled !== undefined && event.kind === "conn_closed")
        client.failedDials.set(dialled, [...(client.failedDials.get(dialled) ?? []), lastSeenAt]);
      if (dialled !== undefined && event.kind === "frame") client.failedDials.delete(dialled);
      if ((event.kind === "frame" || event.kind === "arriving") && client.server?.conn === event.conn)
        client.server.lastSeenAt = lastSeenAt;
      if (event.kind === "conn_closed" && client.server?.conn === event.conn) {
        const timeout =
          client.spec.read.from.length === 1 ? FIRST_RESPONSE_MICROS + SECOND : REQUEST_TIMEOUT_MICROS;
        if (lastSeenAt - client.server.lastSeenAt >= timeout) client.silent = client.server.name;
        client.server = null;
      }
      if (event.kind !== "conn_open") return;
      const server = cluster.world.network.endpointAt(event.address)?.name ?? "";
      client.server = { name: server, conn: event.conn, lastSeenAt };
    },
    changed(cluster) {
      for (const client of running) {
        dropUnsteadyServers(cluster, client);
        client.blocks?.changed();
      }
    },
    stopped(cluster, host) {
      const client = clients.get(host.name);
      if (client !== undefined && running.delete(client)) checkResult(cluster, client);
    },
    endsAt: () =>
      Math.max(
        0,
        ...[...running].map(({ host, since, spec }) =>
          host.state() === "down" ? 0 : since + maxDurationOf(spec.read),
        ),
      ),
  };
}

/**
 * If index deltas are enabled, picks a cached index for the client from a server's disk. It may be of any version, and
 * may be damaged.
 */
function lastIndexIn(
  { script, checkedServers }: SimulatedCluster,
  server: string | undefined,
  nth: number,
): Pick<ReaderSpec, "last"> {
  const checkedServer =
    script.cluster.limits?.differenceBytesMin === undefined ? undefined : checkedServers.get(server ?? "");
  const texts = [...(checkedServer?.disk.tree(DB_ROOT) ?? [])].flatMap(([file, entry]) =>
    file.startsWith("indexes/") && entry.kind === "file" ? [entry.bytes] : [],
  );
  const last = texts[nth % texts.length];
  return last === undefined ? {} : { last };
}
