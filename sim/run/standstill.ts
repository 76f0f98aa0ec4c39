/**
 * Checks stall reporting: a server that keeps missing a version that a peer has must report a problem, and the reported
 * cause must be real.
 *
 * The check applies only if the script lowers `stillMs` and nothing but network and disk faults can delay a version.
 */
import type { TraceFields } from "../../kernel/log-events.ts";
import type { Address, VPath } from "../../kernel/ids.ts";
import type { NodeState } from "../../kernel/node.ts";
import type { Traffic } from "../network/network.ts";
import type { Signed } from "../oracle/ledger.ts";
import { Violation } from "../oracle/oracle.ts";
import type { Line, Script } from "../script/script.ts";
import type { Host } from "../world/host-types.ts";
import { MILLISECOND, SECOND } from "../world/timeline.ts";
import type { World } from "../world/world.ts";
import { imageAt } from "./histories.ts";
import type { ClientSpec, NodeSpec } from "./participants.ts";

type Cluster = {
  readonly script: Script;
  readonly world: World;
  readonly nodes: ReadonlyMap<string, NodeSpec>;
  readonly clients: ReadonlyMap<string, ClientSpec>;
  readonly signedBy: (client: string) => Signed | null;
  readonly healed: boolean;
};

export type Standstill = {
  /** Handles a trace event from a server. */
  said(host: Host, mark: string, fields: TraceFields): void;
  /** Records that a server has started, which clears its problems. */
  started(host: string): void;
  /** Records progress: the server has written part of an image to disk. */
  recordProgress(host: string): void;
};

const PLAIN = ["cut", "heal", "freeze", "link", "restart", "run", "look"];
/** Time allowed to learn of a version, suspect a connection and probe it three times. */
const DELAY = 25 * SECOND;
/** A reported cause may have ended this long ago, because the report lags behind the detection. */
const GRACE = 8 * SECOND;
const NONE: Standstill = { said: () => {}, started: () => {}, recordProgress: () => {} };

function isPlain({ verb }: Line): boolean {
  if (verb.kind !== "upload") return PLAIN.includes(verb.kind);
  return verb.mode === "replace" && verb.key === "known" && verb.skew === 0 && verb.canary === undefined;
}

export function watchStandstill(cluster: Cluster): Standstill {
  const { lines, cluster: rest } = cluster.script;
  const { stillMs } = rest.limits ?? {};
  const isOpen =
    rest.hooks === undefined && rest.clean === undefined && rest.core === undefined && !rest.append;
  if (stillMs === undefined || !isOpen || !lines.every(isPlain)) return NONE;
  const { world, nodes, clients, signedBy } = cluster;
  const { network, timeline } = world;
  const bound = stillMs * MILLISECOND + DELAY;
  const told = new Map<string, Set<string>>();
  /** The last time at which each server was up to date, by path, and the last time at which it made progress. */
  const wellAt = new Map<string, number>();
  const movedAt = new Map<string, number>();
  /** The last time at which each link was cut or each disk was frozen. */
  const faultAt = new Map<string, number>();

  function look(): void {
    if (cluster.healed) return;
    const hosts = [...nodes.keys()].flatMap((name) => world.host(name) ?? []);
    for (const host of hosts) {
      if (host.isFrozen()) faultAt.set(`disk ${host.name}`, timeline.now());
      for (const other of hosts)
        for (const what of ["connections", "large"] as const)
          if (!network.reaches(host.station, other.station, what))
            faultAt.set(`${what} ${host.name} ${other.name}`, timeline.now());
    }
    for (const path of new Set([...clients.values()].map(({ upload }) => upload.path)))
      for (const host of hosts) judge(host, hosts, path);
    timeline.after(SECOND, look);
  }

  function judge(host: Host, hosts: readonly Host[], path: string): void {
    const place = `${host.name} ${path}`;
    const mine = rankAt(host, path);
    const isBehind = hosts.some((other) => hears(host, other) && rankAt(other, path) > mine);
    if (!isBehind || host.station.state !== "up") wellAt.set(place, timeline.now());
    const since = Math.max(wellAt.get(place) ?? 0, movedAt.get(host.name) ?? 0);
    if (timeline.now() - since < bound) return;
    const own = told.get(host.name) ?? new Set();
    const page = JSON.stringify([...own]);
    const isFetching = isFetchingAt(host, path);
    if (isFetching ? own.has(`download ${path}`) : own.size > 0) return;
    const isNamed = hosts.some((other) =>
      told.get(other.name)?.has(`connections of ${host.station.address}`),
    );
    if (isNamed && !isFetching) return;
    throw new Violation(
      "standstill_untold",
      `${host.name} has been missing ${path} for too long, and reports only these problems: ${page}`,
    );
  }

  function isFetchingAt(host: Host, path: string): boolean {
    const state: Partial<NodeState> | null = host.inspect();
    return state?.downloads?.running.has(path as VPath) ?? false;
  }

  function hears(host: Host, other: Host): boolean {
    const [a, b] = [host.station, other.station];
    return b.state === "up" && network.reaches(a, b, "datagrams") && network.reaches(b, a, "datagrams");
  }

  /** Returns the signature timestamp of the committed image at a path, or 0 if there is none. */
  function rankAt({ name }: Host, path: string): number {
    const image = imageAt(cluster, name, path);
    const signed = [...clients.values()].flatMap((client) =>
      client.upload.path === path ? (signedBy(client.name) ?? []) : [],
    );
    return signed.reduce(
      (newest, each) => (each.image === image ? Math.max(newest, each.timestamp) : newest),
      0,
    );
  }

  function isRecent(fault: string): boolean {
    return timeline.now() - (faultAt.get(fault) ?? -Infinity) < GRACE + (stillMs ?? 0) * MILLISECOND;
  }

  function isTrue(host: Host, about: string, what: string): boolean {
    if (about.startsWith("frozen disk ")) return isRecent(`disk ${host.name}`);
    const other = network.endpointAt(about.replace("connections of ", "") as Address)?.name ?? "";
    const isCut = (kind: Traffic, from: string, to: string): boolean => isRecent(`${kind} ${from} ${to}`);
    if (what.includes("large packets")) return isCut("large", other, host.name);
    return isCut("connections", other, host.name) || isCut("connections", host.name, other);
  }

  timeline.after(SECOND, look);
  return {
    said(host, mark, fields) {
      const [about, what] = [String(fields["about"]), String(fields["what"])];
      const own = told.get(host.name) ?? new Set<string>();
      told.set(host.name, own);
      if (mark === "download_started") movedAt.set(host.name, timeline.now());
      if (mark === "problem_over") own.delete(about);
      if (mark !== "problem") return;
      own.add(about);
      if (/^(frozen disk|connections of) /.test(about) && !isTrue(host, about, what))
        throw new Violation("standstill_untold", `${host.name} reports a problem that has no cause: ${what}`);
    },
    started(host) {
      told.delete(host);
      movedAt.set(host, timeline.now());
    },
    recordProgress(host) {
      movedAt.set(host, timeline.now());
    },
  };
}
