/**
 * The reference model of stall reports: a server that keeps missing a version that a peer has must report a problem,
 * and the reported cause must be real.
 *
 * The rules apply only if the script lowers `stillMs` and nothing but network and disk faults can delay a version.
 */
import type { Address } from "../../../kernel/core/model/ids.ts";
import type { Line } from "../../scenarios/script/script.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";
import { Violation } from "../violation.ts";
import { type InspectedCluster, problemsAt, versionsAt, type WhiteBoxChecker } from "../white-box/checker.ts";
import type { Obligation } from "./expectations.ts";

const SUPPORTED_VERBS = ["cut", "heal", "freeze", "link", "restart", "run", "look"];
/** Time to learn of the version, suspect a connection, and probe it three times. */
const DETECTION_MS = 24_000;
/** A server may blame a fault that ended up to this long ago, because its report lags behind the detection. */
const GRACE_MS = 8_000;

function isSupported({ verb }: Line): boolean {
  if (verb.kind !== "upload") return SUPPORTED_VERBS.includes(verb.kind);
  return verb.mode === "replace" && verb.key === "known" && verb.skew === 0 && verb.canary === undefined;
}

/** Returns the script's `stillMs`, or undefined if the rules do not apply. */
function stillMsOf({ script: { lines, cluster } }: InspectedCluster): number | undefined {
  const isPlain = (cluster.hooks ?? cluster.clean ?? cluster.core) === undefined && !cluster.append;
  return isPlain && lines.every(isSupported) ? cluster.limits?.stillMs : undefined;
}

function serversOf({ nodes, world }: InspectedCluster): readonly Host[] {
  return [...nodes.keys()].flatMap((name) => world.host(name) ?? []);
}

export function stallObligationsOf(cluster: InspectedCluster): readonly Obligation[] {
  const stillMs = stillMsOf(cluster);
  const { network } = cluster.world;
  const exchangesGossip = ({ station: a }: Host, { station: b }: Host): boolean =>
    b.state === "up" && network.connects(a, b, "datagrams");

  function isUnreported(host: Host, path: string): boolean {
    const own = versionsAt(host, path);
    const peers = serversOf(cluster);
    if (
      !peers.some((peer) => exchangesGossip(host, peer) && versionsAt(peer, path).timestamp > own.timestamp)
    )
      return false;
    if (own.promised !== null) return !problemsAt(host).includes(`download ${path}`);
    const isNamedBy = (peer: Host): boolean =>
      problemsAt(peer).includes(`connections of ${host.station.address}`);
    return problemsAt(host).length === 0 && !peers.some(isNamedBy);
  }

  const open: Obligation["open"] = (host, { downloadProgress }) =>
    [...new Set(Array.from(cluster.clients.values(), ({ upload }) => upload.path))]
      .filter((path) => !cluster.isHealed() && isUnreported(host, path))
      .map((path) => `does not report that ${path} has stalled after ${downloadProgress} steps`);
  return stillMs === undefined ? [] : [{ code: "standstill_untold", withinMs: stillMs + DETECTION_MS, open }];
}

export function createStallCauseChecker(cluster: InspectedCluster): WhiteBoxChecker {
  const stillMs = stillMsOf(cluster);
  if (stillMs === undefined) return {};
  const { network, timeline } = cluster.world;
  /** The last time at which each link was cut or each disk was frozen. */
  const faultAt = new Map<string, number>();
  const isRecent = (fault: string): boolean =>
    timeline.now() - (faultAt.get(fault) ?? -Infinity) < (GRACE_MS + stillMs) * MILLISECOND;

  function isRealCause({ name }: Host, about: string, what: string): boolean {
    if (about.startsWith("frozen disk ")) return isRecent(`disk ${name}`);
    if (!about.startsWith("connections of ")) return true;
    const other = network.endpointAt(about.replace("connections of ", "") as Address)?.name ?? "";
    if (what.includes("large packets")) return isRecent(`large ${other} ${name}`);
    return isRecent(`connections ${other} ${name}`) || isRecent(`connections ${name} ${other}`);
  }

  return {
    onPoll() {
      for (const host of serversOf(cluster)) {
        if (host.isFrozen()) faultAt.set(`disk ${host.name}`, timeline.now());
        for (const other of serversOf(cluster))
          for (const kind of ["connections", "large"] as const)
            if (!network.reaches(host.station, other.station, kind))
              faultAt.set(`${kind} ${host.name} ${other.name}`, timeline.now());
      }
    },
    onTraceEvent(host, { mark, fields: { about, what } }) {
      if (mark === "problem" && !isRealCause(host, String(about), String(what)))
        throw new Violation("standstill_untold", `${host.name} reports a problem that has no cause: ${what}`);
    },
  };
}
