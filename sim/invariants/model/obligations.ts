/**
 * The reference model's rules about time: what a server owes because of something that happened in the scenario.
 *
 *   cause in the scenario -> obligation open -> met, or the cause ends
 *                                           `-> still open at its deadline: violation
 *
 * A deadline counts only the time in which the server process runs, so pauses and restarts need no exemption. A rule
 * takes its causes from the script, the simulated world and a server's inputs, never from that server's state.
 */
import { DEFAULT_LIMITS } from "../../../kernel/boundary/config.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";
import { Violation } from "../violation.ts";
import {
  FALSE_MESSAGE_CAUSES,
  type HasFault,
  type InspectedCluster,
  problemsAt,
  versionsAt,
  type WhiteBoxChecker,
} from "../white-box/checker.ts";
import { clientObligationsOf } from "./client-obligations.ts";
import { overfullBasesOf } from "./history.ts";
import { stallObligationsOf } from "./stalls.ts";
import type { Obligation, Observations } from "./expectations.ts";

const FROZEN_DISK_MS = 60_000;
const DOWNLOAD_WRITE_REQUESTS: readonly string[] = [
  "store_index",
  "write_block",
  "write_blocks",
  "rebuild_blocks",
];

function obligationsOf(cluster: InspectedCluster, has: HasFault): readonly Obligation[] {
  const { script, world, nodes } = cluster;
  const { stillMs, retryMsMax, requestMs, gossipIntervalMs } = cluster.limits;
  const { append, clean, core, hooks } = script.cluster;
  const mayIgnoreVersions =
    has("*", "config", "reload", "keys", "clock", "clone", "speak", "secure", ...FALSE_MESSAGE_CAUSES) ||
    append ||
    [clean, core, hooks?.check].some((each) => each != null);
  return [
    ...stallObligationsOf(cluster),
    ...clientObligationsOf(cluster, has),
    {
      // A connection ends with the last key that it has proved.
      code: "removed_key_opens",
      withinMs: 0,
      open({ name, clock }, { userKeys }) {
        const { security, keys = [] } = nodes.get(name) ?? {};
        if (security?.mode !== "closed") return [];
        const isValid = (proved: string): boolean =>
          keys.some(
            ({ publicKey, until }) => publicKey === proved && (until ?? Infinity) >= clock.now().wall,
          );
        return [...userKeys].flatMap(([conn, proved]) =>
          proved.some(isValid) ? [] : [`kept connection ${conn} open after its user key expired`],
        );
      },
    },
    {
      // A disk that makes no progress is reported.
      code: "standstill_untold",
      withinMs: Math.min(FROZEN_DISK_MS, stillMs) + 2 * gossipIntervalMs,
      open: (host, { diskProgress }) =>
        host.requests().size === 0
          ? []
          : [`does not report that its disk hangs after ${diskProgress} results`],
      isMet: (host) => problemsAt(host).some((about) => about.startsWith("frozen disk ")),
    },
    {
      // Retained versions are dropped to make space for live images.
      code: "kept_too_long",
      withinMs: gossipIntervalMs,
      open: (host) =>
        has(host.name, "reload")
          ? []
          : overfullBasesOf(cluster, host).map((base) => `retains more in ${base} than auto-clean allows`),
    },
    {
      // The backoff after an aborted download does not apply to a newer signature.
      code: "not_converged",
      withinMs: retryMsMax + 2 * requestMs,
      open({ name }, { downloads }) {
        if (mayIgnoreVersions || !cluster.isHealed()) return [];
        return [...downloads].flatMap(([path, { image, timestamp, isAborted }]) => {
          const own = versionsAt(world.host(name), path);
          const hasNewer = ({ name: peer }: { readonly name: string }): boolean => {
            const other = versionsAt(world.host(peer), path);
            return other.committed === image && other.timestamp > Math.max(timestamp, own.timestamp);
          };
          const isOwed = isAborted && own.promised === null && nodes.get(name)?.peers.some(hasNewer) === true;
          return isOwed ? [`ignores a newer signature of the image that it aborted at ${path}`] : [];
        });
      },
    },
  ];
}

export function createObligationChecker(cluster: InspectedCluster, has: HasFault): WhiteBoxChecker {
  const { timeline } = cluster.world;
  const roundMs = Math.max(cluster.limits.gossipIntervalMs, DEFAULT_LIMITS.gossipIntervalMs);
  const obligations = obligationsOf(cluster, has);
  const processes = new Map<string, Observations>();

  return {
    onStart({ name }) {
      const tables = { userKeys: new Map(), downloads: new Map(), openMs: new Map() };
      processes.set(name, { ...tables, diskProgress: 0, downloadProgress: 0, polledAt: timeline.now() });
    },
    onTraceEvent({ name }, { mark, path, image, fields }) {
      const downloads = processes.get(name)?.downloads;
      if (mark === "download_started")
        downloads?.set(path, { image, timestamp: Number(fields["timestamp"]), isAborted: false });
      const last = downloads?.get(path);
      if (mark === "download_aborted" && last?.image === image) last.isAborted = true;
    },
    onStep({ name }, { event, effects }) {
      const observed = processes.get(name);
      if (observed === undefined) return;
      if (event.kind === "disk_done" || event.kind === "disk_moves") observed.diskProgress += 1;
      if (event.kind === "conn_open" && event.proof?.by === "user")
        observed.userKeys.set(event.conn, event.proof.keys);
      if (event.kind === "conn_closed") observed.userKeys.delete(event.conn);
      for (const effect of effects) {
        if (effect.kind === "close") observed.userKeys.delete(effect.conn);
        const isWrite = effect.kind === "disk" && DOWNLOAD_WRITE_REQUESTS.includes(effect.request.kind);
        if (isWrite || (effect.kind === "trace" && effect.mark === "download_started"))
          observed.downloadProgress += 1;
      }
    },
    onPoll(host) {
      const observed = processes.get(host.name);
      if (observed === undefined) return;
      // A longer gap between two polls means that the process was paused.
      const elapsedMs = Math.min((timeline.now() - observed.polledAt) / MILLISECOND, roundMs);
      const openMs = new Map<string, number>();
      for (const { code, withinMs, open, isMet } of obligations)
        for (const description of open(host, observed)) {
          const ms = (observed.openMs.get(description) ?? -elapsedMs) + elapsedMs;
          if (ms >= withinMs + roundMs && isMet?.(host) !== true)
            throw new Violation(code, `${host.name} ${description}`);
          openMs.set(description, ms);
        }
      Object.assign(observed, { openMs, polledAt: timeline.now() });
    },
  };
}
