/**
 * Determines the outcome of a conditional replace by polling which version the servers have.
 *
 * Polling starts while the upload is still running, because a server sends its receipt only after its `after` hook has
 * finished. By then, another change may already have been deployed on top of ours.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { ImageId, VPath } from "../../../../kernel/core/model/ids.ts";
import {
  type ReplaceAttempt,
  createReplaceAttempt,
  containsChange,
  areAllConflicts,
  hasSeenNewerVersion,
  evaluateReplacePoll,
  type ReplaceConvergence,
} from "../../../../kernel/client/upload/replace-outcome.ts";
import type { IndexBody } from "../../../../kernel/core/index/builder.ts";
import { overlay } from "../../../../kernel/core/index/trees/overlay.ts";
import type { ClusterOptions } from "../../args/options.ts";
import { scanDirectoryIndex } from "../local/local-index.ts";
import { readSourceOf, readImage, surveyCluster } from "../read/read-image.ts";
import type { TrustPolicy } from "../trust/trusted-keys.ts";
import type { UploadRunResult } from "../upload/run-upload.ts";

const POLL_INTERVAL_MS = 1_000; // Interval between surveys of the cluster.
const SURVEY_TIMEOUT_MS = 60_000;
const CONVERGENCE_TIMEOUT_MS = 30_000; // How long to wait for the servers to converge after the upload ends.

type ReplaceCommand = ClusterOptions & { readonly path: VPath };

export type ReplaceRace = {
  /**
   * Tracks whether our conditional replace or a competing one is winning. The caller must pass every uploader report to
   * it.
   */
  readonly contest: ReplaceAttempt;
  readonly decided: Promise<ReplaceConvergence>;
  /**
   * Call this when the upload has ended. It waits for the servers to converge only if another change conflicted with
   * ours.
   */
  after(result: UploadRunResult): Promise<ReplaceConvergence>;
  stop(): void;
};

export function watchReplaceRace(
  { path, port, clusters, deadlineMs, confirm }: ReplaceCommand,
  before: ImageId,
): ReplaceRace {
  const entryPoints = clusters[0]?.entryPoints ?? [];
  const done = new AbortController();
  const contest = createReplaceAttempt(before);
  let hasEnded = false;

  async function watch(): Promise<ReplaceConvergence> {
    while (!done.signal.aborted) {
      await sleepUnlessAborted(POLL_INTERVAL_MS, done.signal);
      if (contest.ours === null || done.signal.aborted) continue;
      const pollContext = { isOvertaken: hasSeenNewerVersion(contest), hasEnded, mustSay: confirm !== null };
      const found = evaluateReplacePoll(
        contest,
        await surveyCluster(path, { port, entryPoints, deadlineMs: SURVEY_TIMEOUT_MS }),
        pollContext,
      );
      if (found.kind !== "open") return found;
    }
    return { kind: "open" };
  }

  const decided = watch();
  return {
    contest,
    decided,
    async after({ succeeded, sourceFailed }) {
      hasEnded = true;
      if (succeeded || sourceFailed || contest.isTooEarly || !areAllConflicts(contest.refusals))
        return { kind: "open" };
      const timer = setTimeout(() => done.abort(), Math.min(CONVERGENCE_TIMEOUT_MS, deadlineMs));
      return await decided.finally(() => clearTimeout(timer));
    },
    stop: () => done.abort(),
  };
}

/**
 * Sleeps until the time has passed or the signal aborts. It removes its abort listener, since a slow upload sleeps many
 * times.
 */
export async function sleepUnlessAborted(ms: number, done: AbortSignal): Promise<void> {
  await sleep(ms, undefined, { signal: done }).catch(() => {});
}

/**
 * A staged change to an image. `before` is the old tree. The new tree is `base` plus the files in the staging
 * directory.
 */
export type StagedChange = {
  readonly before: IndexBody;
  readonly base: IndexBody;
  readonly directory: string;
  readonly trust: TrustPolicy;
};

/**
 * Checks whether the winning version already contains our change, which can happen even if no poll saw our version on
 * all servers.
 */
export async function checkWinnerContainsChange(
  command: ReplaceCommand,
  raceResult: ReplaceConvergence,
  { before, base, directory, trust }: StagedChange,
): Promise<ReplaceConvergence> {
  if (raceResult.kind !== "superseded" || raceResult.isIn === true) return raceResult;
  const newest = await readImage(
    command.path,
    { kind: "index" },
    { ...readSourceOf(command, SURVEY_TIMEOUT_MS), keepsIndex: true },
    trust,
  );
  const staged = await scanDirectoryIndex(directory);
  const isIn = newest.ok && staged.ok && containsChange(before, overlay(base, staged.value), newest.index);
  return isIn ? { ...raceResult, isIn } : raceResult;
}
