/**
 * Checks stall reporting: a server that keeps missing a version that a peer has must report a problem, and the reported
 * cause must be real.
 *
 * The check applies only if the script lowers `stillMs` and nothing but network and disk faults can delay a version.
 */
import type { TraceFields } from "../../../kernel/boundary/log-events.ts";
import type { Address, VPath } from "../../../kernel/core/model/ids.ts";
import type { NodeState } from "../../../kernel/server/dispatch/step.ts";
import type { TrafficKind } from "../../world/network/network.ts";
import type { LedgerVersion } from "../../invariants/black-box/upload-ledger.ts";
import { Violation } from "../../invariants/black-box/oracle.ts";
import type { Line, Script } from "../../scenarios/script/script.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { MILLISECOND, SECOND } from "../../world/hosts/timeline.ts";
import type { World } from "../../world/hosts/world.ts";
import { committedImageAt } from "./collect-version-history.ts";
import type { ClientSpec, NodeSpec } from "../protocols/protocol-interface.ts";

type Cluster = {
  readonly script: Script;
  readonly world: World;
  readonly nodes: ReadonlyMap<string, NodeSpec>;
  readonly clients: ReadonlyMap<string, ClientSpec>;
  readonly signedBy: (client: string) => LedgerVersion | null;
  readonly healed: boolean;
};

export type StallChecker = {
  /** Handles a trace event from a server. */
  said(host: Host, mark: string, fields: TraceFields): void;
  /** Records that a server has started, which clears its problems. */
  started(host: string): void;
  /** Records progress: the server has written part of an image to disk. */
  recordProgress(host: string): void;
};

const SUPPORTED_VERBS = ["cut", "heal", "freeze", "link", "restart", "run", "look"];
/**
 * Time that a server may take to report a stall: it must learn of the version, suspect a connection, and probe it three
 * times.
 */
const DETECTION_MICROS = 25 * SECOND;
/**
 * A server may blame a stall on a fault that ended up to this long ago, because its report lags behind the detection.
 */
const GRACE_MICROS = 8 * SECOND;
const DISABLED_CHECKER: StallChecker = { said: () => {}, started: () => {}, recordProgress: () => {} };

function isSupported({ verb }: Line): boolean {
  if (verb.kind !== "upload") return SUPPORTED_VERBS.includes(verb.kind);
  return verb.mode === "replace" && verb.key === "known" && verb.skew === 0 && verb.canary === undefined;
}

export function createStallChecker(cluster: Cluster): StallChecker {
  const { lines, cluster: options } = cluster.script;
  const { stillMs } = options.limits ?? {};
  const isApplicable =
    options.hooks === undefined &&
    options.clean === undefined &&
    options.core === undefined &&
    !options.append;
  if (stillMs === undefined || !isApplicable || !lines.every(isSupported)) return DISABLED_CHECKER;
  const { world, nodes, clients, signedBy } = cluster;
  const { network, timeline } = world;
  const limit = stillMs * MILLISECOND + DETECTION_MICROS;
  const reported = new Map<string, Set<string>>();
  /**
   * When each server was last up to date at each path (`upToDateAt`), and when it last wrote part of an image
   * (`progressAt`).
   */
  const upToDateAt = new Map<string, number>();
  const progressAt = new Map<string, number>();
  /** The last time at which each link was cut or each disk was frozen. */
  const faultAt = new Map<string, number>();

  function poll(): void {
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
      for (const host of hosts) checkStallReported(host, hosts, path);
    timeline.after(SECOND, poll);
  }

  function checkStallReported(host: Host, hosts: readonly Host[], path: string): void {
    const location = `${host.name} ${path}`;
    const mine = signedAt(host, path);
    const isBehind = hosts.some((other) => exchangesGossip(host, other) && signedAt(other, path) > mine);
    if (!isBehind || host.station.state !== "up") upToDateAt.set(location, timeline.now());
    const since = Math.max(upToDateAt.get(location) ?? 0, progressAt.get(host.name) ?? 0);
    if (timeline.now() - since < limit) return;
    const own = reported.get(host.name) ?? new Set();
    const page = JSON.stringify([...own]);
    const isFetching = isFetchingAt(host, path);
    if (isFetching ? own.has(`download ${path}`) : own.size > 0) return;
    const isNamed = hosts.some((other) =>
      reported.get(other.name)?.has(`connections of ${host.station.address}`),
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

  function exchangesGossip(host: Host, other: Host): boolean {
    const [a, b] = [host.station, other.station];
    return b.state === "up" && network.reaches(a, b, "datagrams") && network.reaches(b, a, "datagrams");
  }

  /** Returns the signature timestamp of the committed image at a path, or 0 if there is none. */
  function signedAt({ name }: Host, path: string): number {
    const image = committedImageAt(cluster, name, path);
    const signed = [...clients.values()].flatMap((client) =>
      client.upload.path === path ? (signedBy(client.name) ?? []) : [],
    );
    return signed.reduce(
      (newest, each) => (each.image === image ? Math.max(newest, each.timestamp) : newest),
      0,
    );
  }

  function isRecent(fault: string): boolean {
    return timeline.now() - (faultAt.get(fault) ?? -Infinity) < GRACE_MICROS + (stillMs ?? 0) * MILLISECOND;
  }

  function isRealCause(host: Host, about: string, what: string): boolean {
    if (about.startsWith("frozen disk ")) return isRecent(`disk ${host.name}`);
    const other = network.endpointAt(about.replace("connections of ", "") as Address)?.name ?? "";
    const isCut = (kind: TrafficKind, from: string, to: string): boolean => isRecent(`${kind} ${from} ${to}`);
    if (what.includes("large packets")) return isCut("large", other, host.name);
    return isCut("connections", other, host.name) || isCut("connections", host.name, other);
  }

  timeline.after(SECOND, poll);
  return {
    said(host, mark, fields) {
      const [about, what] = [String(fields["about"]), String(fields["what"])];
      const own = reported.get(host.name) ?? new Set<string>();
      reported.set(host.name, own);
      if (mark === "download_started") progressAt.set(host.name, timeline.now());
      if (mark === "problem_over") own.delete(about);
      if (mark !== "problem") return;
      own.add(about);
      if (/^(frozen disk|connections of) /.test(about) && !isRealCause(host, about, what))
        throw new Violation("standstill_untold", `${host.name} reports a problem that has no cause: ${what}`);
    },
    started(host) {
      reported.delete(host);
      progressAt.set(host, timeline.now());
    },
    recordProgress(host) {
      progressAt.set(host, timeline.now());
    },
  };
}
