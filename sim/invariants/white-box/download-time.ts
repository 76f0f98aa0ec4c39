/**
 * Checks that a download takes no longer than its links require, plus a fixed allowance for each broken connection.
 *
 * The check applies only to scripts with no other faults. Without it, the only limit would be the convergence deadline,
 * which is loose enough to hide minutes of delay.
 */
import { DEFAULT_LIMITS } from "../../../kernel/boundary/config.ts";
import { contentBytes } from "../../world/disk/content/generated-trees.ts";
import { type Verb, actionsOf } from "../../scenarios/script/script.ts";
import { MILLISECOND, SECOND } from "../../world/hosts/timeline.ts";
import { contentAt, usesOnlyVerbs, type InspectedCluster, type WhiteBoxChecker } from "./checker.ts";
import { Violation } from "../violation.ts";

/**
 * Time allowed per fault: the reconnect delay for `reset`, a request timeout as well for `halve`, and the supervisor
 * delay and a gossip round for `restart`.
 */
const FAULT_ALLOWANCE_MICROS: Readonly<Partial<Record<Verb["kind"], number>>> = {
  reset: 2 * DEFAULT_LIMITS.retryMs * MILLISECOND,
  halve: (DEFAULT_LIMITS.requestMs + 2 * DEFAULT_LIMITS.retryMs) * MILLISECOND,
  restart: 5 * SECOND,
};
/** Fixed allowance for fetching the index, creating the stage and committing. */
const FIXED_COST_MICROS = 1.5 * SECOND;
/**
 * Multiplier on the minimum transfer time. It allows for framing, retransmissions, and blocks in flight when a
 * connection broke.
 */
const OVERHEAD_FACTOR = 1.3;

export function createDownloadTimeChecker(cluster: InspectedCluster): WhiteBoxChecker {
  const { script, world, nodes } = cluster;
  const { hooks, clean, limits = {}, uploadRate = Infinity, downloadRate = Infinity } = script.cluster;
  const actions = actionsOf(script);
  const uploads = actions.filter((action) => action.kind === "upload");
  const isApplicable =
    usesOnlyVerbs(script, ["upload", "rate", "run", "look", "disable", "reset", "halve", "restart", "cut"]) &&
    // The only partitions that this check tolerates are between the client and servers that are not its entry points.
    actions.every(
      (action) =>
        action.kind !== "cut" ||
        (action.from === uploads[0]?.client && !["*", ...uploads[0].to].includes(action.to)),
    ) &&
    [hooks, clean].every((each) => each === undefined) &&
    Object.keys(limits).every((name) => name === "followBlocksMin") &&
    uploads.length === 1 &&
    uploads[0]?.canary === undefined;
  if (!isApplicable) return {};
  const faultAllowance = actions.reduce((sum, { kind }) => sum + (FAULT_ALLOWANCE_MICROS[kind] ?? 0), 0);
  /** The download in progress on each server. */
  const running = new Map<string, { readonly bytes: number; readonly since: number }>();
  /** The lowest upload and download bandwidth of any link so far, in bytes per second. */
  let [up, down] = [uploadRate, downloadRate];

  /** Returns the time limit for a download, assuming that the slowest uplink must send the image to every server. */
  function timeLimitOf(bytes: number): number {
    for (const { station: endpoint } of world.hosts()) {
      up = Math.min(up, endpoint.up.bitsPerSecond / 8);
      down = Math.min(down, endpoint.down.bitsPerSecond / 8);
    }
    return (
      FIXED_COST_MICROS +
      faultAllowance +
      OVERHEAD_FACTOR * SECOND * bytes * Math.max(nodes.size / up, 1 / down)
    );
  }

  function checkDuration(name: string): void {
    const download = running.get(name);
    if (download === undefined) return;
    const [took, limit] = [world.timeline.now() - download.since, timeLimitOf(download.bytes)];
    if (took <= limit) return;
    const seconds = (micros: number): string => (micros / SECOND).toFixed(1);
    throw new Violation(
      "time_lost",
      `${name} took ${seconds(took)} s for a download that should take at most ${seconds(limit)} s`,
    );
  }

  return {
    onStart: ({ name }) => void running.delete(name),
    onTraceEvent({ name }, { mark, path, image }) {
      if (mark === "download_started")
        running.set(name, {
          bytes: contentBytes(contentAt(cluster, path, image)),
          since: world.timeline.now(),
        });
      if (mark !== "download_done") return;
      checkDuration(name);
      running.delete(name);
    },
    onPoll: ({ name }) => checkDuration(name),
  };
}
