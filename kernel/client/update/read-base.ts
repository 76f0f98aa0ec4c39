/** Reads the version on which a change will be based: the newest one, even if the entry point is behind. */
import type { ImageId, VPath } from "../../core/model/ids.ts";
import type { IndexProvenance, ReadResult, ReadTarget } from "../read/reader.ts";
import { mergeReleaseHistories } from "../survey/release-history.ts";
import { chooseRolloutFallback } from "../survey/release-plan.ts";
import type { SurveyedServer } from "../survey/survey.ts";
import { currentTime, notify, runTask, sleep, type UpdateNotice, type UpdateRoutine } from "./routine.ts";
import { findServerWithNewerVersion } from "./stale-base-probe.ts";
import { NOT_ON_DISK } from "../../core/wire/messages/message-types.ts";

const READ_TIMEOUT_MS = 60_000;
/** How long to wait for a newer version before telling the user why the command is waiting. */
const WAIT_NOTICE_DELAY_MS = 3_000;
export const ROLLOUT_SURVEY_MS = 3_000;
const RETRY_DELAY_MS = 100;
const RETRY_DELAY_MAX_MS = 5_000; // Maximum delay between reads. The delay grows because an index can be several megabytes.

/** After this many reads of outdated versions, the change is attempted anyway. The voters refuse a stale base. */
const STALE_READS_MAX = 8;

/** The path that an update changes, and the hosts through which it reaches the cluster. */
export type UpdateTarget = {
  readonly path: VPath;
  readonly entryPoints: readonly string[];
  /** The deadline of each upload, which also limits every other wait. */
  readonly deadlineMs: number;
};

export type BaseReadOptions = {
  /** The default is the index alone. */
  readonly wanted?: ReadTarget;
  /** The timeout for a single read. */
  readonly readMs?: number;
  /** How long to wait for a newer version before returning the current one. The default is the deadline. */
  readonly waitMs?: number;
  /** If false, the read returns at once if the server lists a canary plan. The caller then deals with that rollout. */
  readonly awaitsRollout?: boolean;
  /** When the user made the call, if it has since waited for other changes of the path. */
  readonly calledAt?: number | undefined;
};

/** A version, and the hosts that have it. A change to that version should be uploaded to those hosts. */
export type BaseVersion = Extract<ReadResult, { ok: true }> & { readonly entryPoints: readonly string[] };
export type FailedRead = Extract<ReadResult, { ok: false }>;

/** Returns true if a read failed because the path's files were deleted from a server, which is trying to restore them. */
export function isBeingRestored({ code, detail }: Pick<FailedRead, "code" | "detail">): boolean {
  return code === "unreachable" && detail.endsWith(NOT_ON_DISK);
}

/** Returns true if none of the servers that responded to a read has the path's files. */
export function isAbsent(read: FailedRead): boolean {
  return read.code === "nothing_there" || isBeingRestored(read);
}

/**
 * If the servers are downloading a newer version, this waits for it, because otherwise one version would overwrite the
 * other. It does not wait if no client or server can supply the rest of that version, since servers then accept a
 * change to the current one. It also waits for a canary rollout to end, because a change to the canary version would
 * put that version on every server.
 */
export function* readBaseVersion(
  target: UpdateTarget,
  {
    wanted = { kind: "index" },
    readMs = READ_TIMEOUT_MS,
    waitMs = target.deadlineMs,
    awaitsRollout = true,
    calledAt,
  }: BaseReadOptions = {},
): UpdateRoutine<BaseVersion | FailedRead> {
  const deadlineMs = Math.min(readMs, target.deadlineMs);
  const startedAt = yield* currentTime();
  const unreachable = new Set<string>();
  let hasNotified = false;
  let staleReads = 0;
  let { entryPoints } = target;
  for (let retryDelayMs = RETRY_DELAY_MS; ; retryDelayMs = Math.min(retryDelayMs * 1.5, RETRY_DELAY_MAX_MS)) {
    const isRedirected = entryPoints !== target.entryPoints;
    const result = yield* runTask("read", { entryPoints, wanted, deadlineMs, wantsNewest: true, calledAt });
    if (!result.ok) {
      // Behind a bastion, only the entry points can be reached. They will get the version from their peers.
      if (!isRedirected || result.code !== "unreachable") return result;
      for (const each of entryPoints) unreachable.add(each);
      ({ entryPoints } = target);
      continue;
    }
    const { index, provenance } = result;
    const version = { image: index.image, timestamp: provenance.timestamp ?? 0 };
    const newer =
      provenance.newest !== undefined || isRedirected
        ? (provenance.newest?.address ?? null)
        : yield* findServerWithNewerVersion(target.path, version, provenance.address);
    if (newer !== null && ++staleReads <= STALE_READS_MAX) {
      // Voters see a version before it has spread, and it usually reaches the entry point within a moment.
      if (unreachable.has(newer) || (provenance.newest !== undefined && staleReads === 1))
        yield* sleep(retryDelayMs);
      else entryPoints = [newer];
      continue;
    }
    const { arriving } = provenance;
    const waitedMs = (yield* currentTime()) - startedAt;
    const notice: UpdateNotice | null =
      provenance.hasCanaryPlan === true && !awaitsRollout
        ? null
        : arriving?.hasSource === true
          ? { kind: "awaiting_version", image: arriving.image }
          : provenance.hasCanaryPlan === true &&
              isRollingOut(
                yield* runTask("survey", { entryPoints, deadlineMs: ROLLOUT_SURVEY_MS }),
                index.image,
              )
            ? { kind: "awaiting_rollout", image: index.image }
            : null;
    if (notice?.kind === "awaiting_rollout" && waitedMs >= waitMs && waitMs > 0)
      return { ok: false, code: "deadline", detail: `the canary rollout of ${index.image} has not ended` };
    // With voters, any server can take over the change if the one that has the version fails.
    const fallbacks = isRedirected && provenance.newest !== undefined ? target.entryPoints : [];
    if (notice === null || waitedMs >= waitMs)
      return { ...result, entryPoints: [...entryPoints, ...fallbacks] };
    if (!hasNotified && waitedMs >= WAIT_NOTICE_DELAY_MS) {
      hasNotified = true;
      yield* notify(notice);
    }
    yield* sleep(retryDelayMs);
  }
}

/**
 * Returns true if the canaries have not passed the image, or if most servers are downloading it. A minority that is stuck
 * for another reason does not block changes.
 */
export function isRollingOut(servers: readonly SurveyedServer[], image: ImageId): boolean {
  const listed = mergeReleaseHistories(servers).versions.find((each) => each.image === image);
  // A failed rollout that has no fallback never ends, so `examineBase` refuses its version instead.
  if (listed?.isUnverified === true && listed.shownBy > 0 && chooseRolloutFallback(servers) !== null)
    return true;
  const copies = servers.flatMap(({ holdings }) => holdings.filter((each) => each.image === image));
  const pending = copies.filter(({ state }) => state === "downloading");
  return pending.some(({ hold }) => (hold?.waitsFor.length ?? 0) > 0) || 2 * pending.length > copies.length;
}

/**
 * Reads the base for a redo. Voters name a winner as soon as they start to download it, so the entry point may not know
 * of it yet. Repeating the change on the `superseded` version would only use up a redo.
 */
export function* readNextBase(
  settings: UpdateTarget & BaseReadOptions,
  superseded: BaseVersion | null,
): UpdateRoutine<BaseVersion | FailedRead> {
  for (let reads = 1; ; reads++) {
    const base = yield* readBaseVersion(settings, settings);
    const isUnchanged =
      base.ok &&
      base.index.image === superseded?.index.image &&
      base.provenance.timestamp === superseded.provenance.timestamp;
    if (!isUnchanged || base.provenance.arriving !== null || reads === STALE_READS_MAX) return base;
    yield* sleep(reads * RETRY_DELAY_MS);
  }
}

/**
 * Returns the timestamp of the server's newest version, including one that it is still downloading, in Unix
 * milliseconds. A change must be signed with a later timestamp.
 */
export function newestTimestampOf({ timestamp, arriving }: IndexProvenance): number {
  return Math.max(timestamp ?? 0, arriving?.timestamp ?? 0);
}

/**
 * Returns true if a majority of the voters has confirmed that no newer version exists. Only then may a change that leaves the version as it
 * is succeed without an upload.
 */
export function isConfirmedNewest({ provenance }: BaseVersion): boolean {
  return provenance.newest?.address === null;
}
