/**
 * Starts and checks the reading clients of a run, each on its own host.
 *
 * A read must end by its deadline. It must succeed if one of its servers had the image throughout and suffered no
 * fault. The client must leave a server that has been silent for a full request timeout.
 */
import { DEFAULT_LIMITS } from "../../kernel/config.ts";
import type { PublicKey } from "../../kernel/signature/public-key.ts";
import { type Features, featuresWithout } from "../../kernel/features/feature.ts";
import type { Event } from "../../kernel/event.ts";
import type { Address, ConnId } from "../../kernel/ids.ts";
import type { RootName } from "../../kernel/storage/call.ts";
import { addressOf, DB } from "../network/addresses.ts";
import type { Host } from "../world/host-types.ts";
import type { Mishap } from "../network/network.ts";
import { type Oracle, type Site, Violation } from "../oracle/oracle.ts";
import { keepsVersion } from "../oracle/versions.ts";
import { OF_THE_IMAGE } from "../oracle/readings.ts";
import { judgeTimes } from "../oracle/told-times.ts";
import { insideOf, treeAt } from "../oracle/trees.ts";
import type { Subtree } from "../disk/trees.ts";
import { deedOf, type ReadVerb, type Script } from "../script/script.ts";
import { serversBehindRelay } from "./relayed-servers.ts";
import { COPY } from "./reader.ts";
import type { Cast, NodeSpec, ReaderSpec, Told } from "./participants.ts";
import type { SigningKey } from "../script/life.ts";
import { judgePages } from "../oracle/status-pages.ts";
import { createWantedBlocks, hasBytes, type WantedBlocks } from "./wanted-blocks.ts";
import { MILLISECOND, SECOND } from "../world/timeline.ts";
import type { World } from "../world/world.ts";

const TARGET = "/home/target" as RootName;
/** Time allowed after the deadline for the client to delete its partial copy. */
const END = 5 * SECOND;
/** How long a reader waits for a first response, or for any response if it has only one server. */
const ANSWER = 30 * SECOND;
/** After this time, every request has either completed or timed out. */
const PATIENCE = DEFAULT_LIMITS.requestMs * MILLISECOND + SECOND;
/** How long a silent server may delay a block before the client requests it elsewhere. */
const HELD = 3 * SECOND;
/** Faults that leave no lasting effect once the server is reachable again. Any other fault may persist. */
const PASSING =
  /^(crash_weak|crash_ordered|crash_kept|mass_crash|pause|restart|reset|halve|clock|peers|join|keep|upload)$/;
/** Network faults that only add delay. */
const HARMLESS: readonly Mishap["kind"][] = ["retransmit", "tail"];

/** The parts of the cluster state that reading clients need. */
type Cluster = {
  readonly script: Script;
  readonly world: World;
  readonly nodes: ReadonlyMap<string, Pick<NodeSpec, "security" | "settings">>;
  readonly oracle: Oracle;
  readonly checkedServers: ReadonlyMap<string, Site>;
  readonly hostile: ReadonlySet<string>;
  readonly disabled: ReadonlyMap<string, Features>;
  readonly publicKeyOf: (key: SigningKey) => PublicKey;
};

type Client = {
  readonly spec: ReaderSpec;
  readonly host: Host;
  readonly since: number;
  /** The client's servers that have had an image, and no fault, since the read began. */
  readonly steady: Set<string>;
  /** Servers that the client can reach only through a relay, and that have had no fault since the read began. */
  readonly behindRelay: Set<string>;
  /** The server that the client is connected to, and the time of the last message from it. */
  server: { readonly name: string; readonly conn: ConnId; lastSeenAt: number } | null;
  /** A silent server that the client stayed connected to for too long. */
  silent: string | null;
  /** The tree that each of the client's servers had at the path when the read began. */
  readonly trees: ReadonlyMap<string, Subtree | null>;
  /** True if all servers were in closed mode when the read began. */
  readonly isShutOut: boolean;
  /** True if a fault has hit the client's own host. */
  isDisturbed: boolean;
  result: Told | null;
  /** The checker for block requests, if the client keeps a version open. */
  blocks: WantedBlocks | null;
};

function treeOf({ checkedServers: sites, hostile }: Cluster, server: string, { path }: ReadVerb): Subtree | null {
  const site = hostile.has(server) ? undefined : sites.get(server);
  return site === undefined ? null : treeAt(site, path);
}

/** Returns true if a volume is mounted on a file of the image, or on one of its parent directories. */
function isCovered({ checkedServers: sites }: Cluster, server: string, { path }: ReadVerb, file: string): boolean {
  const site = sites.get(server);
  if (site === undefined) return false;
  const full = `/${insideOf(site, path)}/${file}/`;
  return site.disk.mountPoints(site.root).some((point) => full.startsWith(`${point}/`));
}

/** Returns the maximum duration of a read, including cleanup. */
function timeOf({ deadline, lasts = 0 }: ReadVerb): number {
  return deadline + lasts + END;
}

export type Readers = {
  names(): readonly string[];
  /** Starts a reading client. Returns false if the protocol under test has no reader. */
  start(cluster: Cluster, cast: Cast, verb: ReadVerb): boolean;
  /** Records that a fault has hit a server or a client. */
  disturbed(kind: string, host: Host | null): void;
  onNetworkFault(mishap: Mishap): void;
  stepped(cluster: Cluster, host: Host, event: Event): void;
  /** Re-evaluates the running reads after a server's reachability or contents have changed. */
  changed(cluster: Cluster): void;
  /** Checks the result of a client whose process has exited normally. */
  stopped(cluster: Cluster, host: Host): void;
  /** Returns the time (virtual microseconds) by which all running reads must have ended, or 0 if none is running. */
  endsAt(): number;
};

export function createReaders(): Readers {
  const clients = new Map<string, Client>();
  const running = new Set<Client>();
  /** Servers that have suffered a lasting fault. */
  const harmed = new Set<string>();
  let isDamaged = false;

  function isWell(cluster: Cluster, client: Client, name: string): boolean {
    const { world, hostile } = cluster;
    const { station } = client.host;
    const server = world.host(name)?.station;
    if (server === undefined || hostile.has(name) || harmed.has(name)) return false;
    if (isClosedTo(cluster, client, name)) return false;
    return (
      server.state === "up" &&
      world.network.reaches(station, server, "large") &&
      world.network.reaches(server, station, "large")
    );
  }

  /** Returns true if the server is in closed mode and does not trust the client's only key. */
  function isClosedTo({ nodes, checkedServers: sites }: Cluster, { spec }: Client, name: string): boolean {
    const { key } = spec.read;
    const isClosed = nodes.get(name)?.security?.mode === "closed";
    return isClosed && key !== undefined && sites.get(name)?.lasting.some((each) => each === key) !== true;
  }

  function check(cluster: Cluster, client: Client): void {
    const { steady, spec, since } = client;
    for (const name of steady) {
      const site = cluster.checkedServers.get(name);
      const isWhole = site !== undefined && cluster.oracle.clientReads.isIntact(site, spec.read.path, since);
      if (!isWhole || !isWell(cluster, client, name)) steady.delete(name);
    }
    if (client.behindRelay.size === 0) return;
    const stillBehind = steady.size === 0 ? [] : serversBehindRelay(cluster, client.host.station, spec.read);
    for (const name of client.behindRelay)
      if (harmed.has(name) || !stillBehind.includes(name)) client.behindRelay.delete(name);
  }

  /** Checks the status endpoints of the given servers, whatever they are currently doing. */
  function readPages({ world, hostile, oracle }: Cluster, from: readonly string[]): void {
    if (hostile.size > 0) return;
    for (const name of new Set(from)) {
      const server = world.host(name);
      if (server?.station.state === "up")
        judgePages(server, oracle.clientReads.basesOf(name), oracle, isDamaged);
    }
  }

  function areClosed({ nodes }: Cluster): boolean {
    return [...nodes.values()].every(({ security }) => security?.mode === "closed");
  }

  function judge(cluster: Cluster, client: Client): void {
    const { spec, host, since, steady, silent, isDisturbed, result: told } = client;
    if (!isDisturbed) client.blocks?.checkOverdue(Infinity);
    if (told === null || isDisturbed) return;
    const { name, read: verb } = spec;
    const isLiedTo = cluster.hostile.size > 0;
    readPages(cluster, verb.from);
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
    const { reading } = told;
    if (verb.key === "stranger") {
      if (reading.ok && client.isShutOut && areClosed(cluster) && !isLiedTo)
        throw new Violation(
          "read_by_stranger",
          `${name} read ${verb.path}, although no server knows its key`,
        );
      if (!reading.ok) return;
    }
    const copy = host.disk.subtree(TARGET, COPY);
    cluster.oracle.clientReads.read({ client: name, verb, since, copy, hasByzantineSource: isLiedTo }, reading);
    const left = [...host.disk.tree(TARGET).keys()].find(
      (entry) => !reading.ok || !`${entry}/`.startsWith(`${COPY}/`),
    );
    if (left !== undefined) throw new Violation("part_left", `${name} exited and left ${left} behind`);
    if (!reading.ok && silent !== null)
      throw new Violation("reading_failed", `${name} waited too long for ${silent}, which sent nothing`);
    const waited = cluster.world.timeline.now() - since;
    const isSilence = !reading.ok && reading.code === "unreachable" && reading.detail.endsWith("no response");
    if (isSilence && verb.wanted !== "blocks" && waited < Math.min(ANSWER, verb.deadline) - END)
      throw new Violation("reading_failed", `${name} gave up on a slow server too early`);
    const [server] = steady;
    if (reading.ok || server === undefined || OF_THE_IMAGE.includes(reading.code)) return;
    // Slow or unresponsive servers may legitimately use up the whole deadline.
    const isShort = verb.deadline < PATIENCE * verb.from.length - END;
    if (reading.code === "deadline" && (isShort || verb.from.some((each) => harmed.has(each)))) return;
    const why = `${reading.code}${reading.detail === "" ? "" : `, ${reading.detail}`}`;
    throw new Violation(
      "reading_failed",
      `${name} failed to read ${verb.path} (${why}), although ${server} has it`,
    );
  }

  /** Handles a notification from a running client, and checks it immediately where possible. */
  function hear(cluster: Cluster, client: Client, told: Told): void {
    const { spec, since, blocks, isDisturbed } = client;
    const { name, read: verb } = spec;
    const { oracle, world, hostile, checkedServers: sites, disabled } = cluster;
    const now = world.timeline.now();
    if (told.kind === "reading" || told.kind === "survey") client.result = told;
    if (told.kind === "wanted") {
      if (!isDisturbed) blocks?.checkOverdue(now - verb.deadline - END);
      blocks?.onRequest(told.block, now);
    }
    if (told.kind === "given" && !isDisturbed) blocks?.onResult(told.block, told.given);
    if (told.kind !== "opened") return;
    const { index, origin, times } = told.opened;
    const reading = { ok: true, file: null, index } as const;
    oracle.clientReads.read({ client: name, verb, since, copy: null, hasByzantineSource: hostile.size > 0 }, reading);
    const sender = origin.address === null ? undefined : world.network.endpointAt(origin.address)?.name;
    const tree = sender === undefined ? undefined : client.trees.get(sender);
    const isSame = tree !== undefined && sender !== undefined && treeOf(cluster, sender, verb) === tree;
    const isClockSet = cluster.script.lines.some((line) => {
      const deed = deedOf(line.verb);
      return deed.kind === "clock" && deed.host === sender;
    });
    if (times !== null && isSame && tree !== null && !isDamaged)
      judgeTimes(name, sender, index, times, tree, isClockSet, (file) =>
        isCovered(cluster, sender, verb, file),
      );
    client.blocks = createWantedBlocks({
      client: name,
      index,
      content: oracle.clientReads.contentOf(verb.path, index.image),
      servers: verb.key === "stranger" ? [] : verb.from,
      canSupply(server, want, wantedAt) {
        const site = sites.get(server);
        if (site === undefined || !isWell(cluster, client, server)) return false;
        return oracle.clientReads.has(site, verb.path, wantedAt, (content) => hasBytes(content, want));
      },
      retainsVersion(server) {
        const site = sites.get(server);
        if (site === undefined || site.isLegacy || !isWell(cluster, client, server)) return false;
        const isAsked = [server, verb.client].every((each) => !disabled.get(each)?.includes("many-blocks"));
        const most = cluster.nodes.get(server)?.settings?.everywhere.keepVersions ?? 0;
        return isAsked && keepsVersion(site, DB, verb.path, { image: index.image, limit: most });
      },
      isDeadlineShort: verb.deadline < HELD * verb.from.length + 2 * SECOND,
    });
  }

  return {
    names: () => [...clients.keys()],
    start(cluster, cast, verb) {
      const { reader } = cast;
      if (reader === undefined) return false;
      const { world } = cluster;
      const { timeline } = world;
      const id = clients.size + 1;
      const name = world.host(verb.client) === undefined ? verb.client : `${verb.client}r${id}`;
      const spec: ReaderSpec = {
        name,
        read: verb,
        to: verb.from.map(addressOf),
        db: DB,
        target: TARGET,
        keys:
          verb.key === undefined
            ? [cluster.publicKeyOf("known"), cluster.publicKeyOf("second")]
            : [cluster.publicKeyOf(verb.key)],
        features: featuresWithout(cluster.disabled.get(verb.client) ?? []),
        ...lastIndexIn(cluster, verb.from[0], id),
      };
      const host = world.addHost({
        name,
        address: `10.97.0.${id}:0` as Address,
        listens: false,
        disk: "weak",
        boot: (start) => reader(spec, start, (told) => hear(cluster, client, told)),
      });
      host.disk.makeRoot(DB);
      host.disk.makeRoot(TARGET);
      const steady = new Set(verb.from);
      const client: Client = {
        spec,
        host,
        since: timeline.now(),
        steady,
        behindRelay: new Set(serversBehindRelay(cluster, host.station, verb)),
        server: null,
        silent: null,
        trees: new Map(verb.from.map((server) => [server, treeOf(cluster, server, verb)])),
        isShutOut: areClosed(cluster),
        isDisturbed: false,
        result: null,
        blocks: null,
      };
      clients.set(name, client);
      running.add(client);
      host.start();
      check(cluster, client);
      readPages(cluster, verb.from);
      timeline.after(timeOf(verb), () => {
        if (!running.has(client) || client.isDisturbed || host.state() !== "running") return;
        throw new Violation("reading_hangs", `${name} is still reading ${verb.path} after its deadline`);
      });
      return true;
    },
    disturbed(kind, host) {
      if (host === null) return;
      if (!PASSING.test(kind)) harmed.add(host.name);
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
      if (running.size === 0 || what === "datagram" || HARMLESS.includes(kind)) return;
      for (const client of running) {
        const other = client.host.station === to ? from : client.host.station === from ? to : null;
        if (other === null) continue;
        client.steady.delete(other.name);
        client.blocks?.disturbed(other.name);
      }
    },
    stepped(cluster, host, event) {
      const client = running.size === 0 ? undefined : clients.get(host.name);
      if (client === undefined) return;
      const heardAt = cluster.world.timeline.now();
      if ((event.kind === "frame" || event.kind === "arriving") && client.server?.conn === event.conn)
        client.server.lastSeenAt = heardAt;
      if (event.kind === "conn_closed" && client.server?.conn === event.conn) {
        const patience = client.spec.read.from.length === 1 ? ANSWER + SECOND : PATIENCE;
        if (heardAt - client.server.lastSeenAt >= patience) client.silent = client.server.name;
        client.server = null;
      }
      if (event.kind !== "conn_open") return;
      const server = cluster.world.network.endpointAt(event.address)?.name ?? "";
      client.server = { name: server, conn: event.conn, lastSeenAt: heardAt };
    },
    changed(cluster) {
      for (const client of running) {
        check(cluster, client);
        client.blocks?.changed();
      }
    },
    stopped(cluster, host) {
      const client = clients.get(host.name);
      if (client !== undefined && running.delete(client)) judge(cluster, client);
    },
    endsAt: () =>
      Math.max(
        0,
        ...[...running].map(({ host, since, spec }) =>
          host.state() === "down" ? 0 : since + timeOf(spec.read),
        ),
      ),
  };
}

/**
 * If index deltas are enabled, picks a cached index for the client from a server's disk. It may be of any version, and
 * may be damaged.
 */
function lastIndexIn(
  { script, checkedServers: sites }: Cluster,
  server: string | undefined,
  nth: number,
): Pick<ReaderSpec, "last"> {
  const site = script.cluster.limits?.differenceBytesMin === undefined ? undefined : sites.get(server ?? "");
  const texts = [...(site?.disk.tree(DB) ?? [])].flatMap(([file, entry]) =>
    file.startsWith("indexes/") && entry.kind === "file" ? [entry.bytes] : [],
  );
  const last = texts[nth % texts.length];
  return last === undefined ? {} : { last };
}
