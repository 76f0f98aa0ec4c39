/**
 * Runs a schedule and checks its outcome: every server must converge on the winner, which is computed independently
 * from the accepted uploads.
 */
import { toHex } from "../../../kernel/core/base/text.ts";
import type { SignedState } from "../../../kernel/core/wire/signed-state.ts";
import { imageOf } from "../../unit/kernel/node-rig.ts";
import { type ConflictCluster, PATH, runSchedule, type ConflictServer } from "./cluster.ts";
import type { PlannedUpload, ConflictSchedule } from "./schedule.ts";
import { describeState, newestTimestampOf } from "./fake-disk.ts";

export type ScheduleVerdict = {
  /** A description of the failure, or null if every server has the winner. */
  readonly wrong: string | null;
  /**
   * Coverage flags: several images were accepted (`conflict`), two had the same timestamp (`equalTimes`), or one was
   * signed more than once (`resigned`).
   */
  readonly conflict: boolean;
  readonly equalTimes: boolean;
  readonly resigned: boolean;
};

/**
 * Time allowed for convergence after the last upload and the partition. It covers more gossip rounds than a cluster of
 * this size needs.
 */
const CONVERGENCE_TIMEOUT_MS = 60_000;
const POLL_INTERVAL_MS = 250;
/** The converged state must remain stable for this long. */
const STABLE_MS = 2_500;

export function checkSchedule(schedule: ConflictSchedule): ScheduleVerdict {
  const cluster = runSchedule(schedule);
  const last = Math.max(schedule.partition?.to ?? 0, ...schedule.uploads.map(({ at }) => at));
  let ms = last;
  let divergence: string | null = "nothing has happened";
  while (divergence !== null && ms < last + CONVERGENCE_TIMEOUT_MS) {
    ms += POLL_INTERVAL_MS;
    cluster.runUntil(ms);
    divergence = cluster.isQuiescent() ? findDivergence(schedule, cluster) : "messages are in flight";
  }
  cluster.runUntil(ms + STABLE_MS);
  const rollbacks = cluster.servers.flatMap(({ disk }, at) =>
    disk.rollbacks.map((description) => `n${at} shows ${description}`),
  );
  const acceptedUploads = schedule.uploads.filter((_, nth) => cluster.accepted.has(nth));
  const images = new Set(acceptedUploads.map(({ image }) => image));
  return {
    wrong:
      rollbacks[0] ??
      findDivergence(schedule, cluster) ??
      (divergence === null ? null : "the cluster never becomes quiescent"),
    conflict: images.size > 1,
    equalTimes: acceptedUploads.some((a) =>
      acceptedUploads.some((b) => a.timestamp === b.timestamp && a.image !== b.image),
    ),
    resigned: acceptedUploads.length > images.size,
  };
}

function findDivergence(schedule: ConflictSchedule, { servers, accepted }: ConflictCluster): string | null {
  const acceptedUploads = schedule.uploads.filter((_, nth) => accepted.has(nth));
  const winner = acceptedUploads.reduce<PlannedUpload | null>(
    (best, each) => (best === null || isGreater(each, best) ? each : best),
    null,
  );
  if (winner === null) return "no upload was accepted";
  for (const [at, { disk }] of servers.entries()) {
    const own = disk.current.get(PATH);
    const description = `image ${winner.image} of ${winner.timestamp} is the winner`;
    if (own === undefined) return `n${at} has nothing, and ${description}`;
    if (own.image !== imageOf(winner.image) || newestTimestampOf(own) !== winner.timestamp)
      return `n${at} has ${describeState(own)}, and ${description}`;
    if (disk.pending.size > 0)
      return `n${at} still promises ${[...disk.pending.values()].map(({ state }) => describeState(state)).join(" ")}`;
  }
  const lists = servers.map(({ disk }: ConflictServer) => formatSignatures(disk.current.get(PATH)));
  const other = lists.findIndex((list) => list !== lists[0]);
  return other < 0 ? null : `n0 has the signatures ${lists[0]}, and n${other} has ${lists[other]}`;
}

/**
 * Orders uploads by timestamp, then by image ID. This deliberately duplicates the kernel's rule instead of importing
 * it.
 */
function isGreater(a: PlannedUpload, b: PlannedUpload): boolean {
  return a.timestamp > b.timestamp || (a.timestamp === b.timestamp && a.image > b.image);
}

function formatSignatures(state: SignedState | undefined): string {
  return (state?.signatures ?? []).map(({ bytes }) => toHex(bytes.subarray(0, 4))).join(" ");
}
