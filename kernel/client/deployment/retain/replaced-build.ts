/**
 * Decides a deployment with `retain` whose last step went live, and was replaced before it had all receipts.
 *
 * Such a conditional change counts as made. A deployment must also pass its `after` hook, at least while its build stays live.
 */
import { splitServers } from "../../records/commands.ts";
import type { ReplaceResult } from "../../update/replace.ts";
import { currentTime, runTask, sleep, type UpdateRoutine } from "../../update/routine.ts";
import { findHookVerdict } from "../hook-verdict.ts";
import { containsBuild, lineageOf } from "../lineage.ts";
import { type Deployment, surveyRequestOf, targetOf, withFailure } from "./step-io.ts";

const POLL_MS = 100;
const POLL_MS_MAX = 2_000;

export function* awaitReplacedBuild(run: Deployment, result: ReplaceResult): UpdateRoutine<ReplaceResult> {
  const [{ outcome, winner }, { id }] = [result, run.buildRef];
  if (outcome.kind !== "made" || winner === null) return result;
  const request = surveyRequestOf(run, yield* targetOf(run, "next"));
  for (let pollMs = POLL_MS; ; pollMs = Math.min(2 * pollMs, POLL_MS_MAX)) {
    const { responding } = splitServers(yield* runTask("survey", request));
    const [lineage, verdict] = [lineageOf(responding), findHookVerdict(responding, id, run.signedAt)];
    const isLive = lineage.releases.versions.some(
      ({ image, shownBy }) => shownBy > 0 && containsBuild(lineage, image, new Set([id])) !== "no",
    );
    if (verdict === "none" || (verdict === "pending" && !isLive)) return result;
    if (verdict === "failed") return withFailure(result, "hook");
    if ((yield* currentTime()) >= run.command.deadline) return withFailure(result, "deadline");
    yield* sleep(pollMs);
  }
}
