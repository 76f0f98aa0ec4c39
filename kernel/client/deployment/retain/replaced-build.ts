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
import type { SurveyedServer } from "../../survey/state.ts";
import { hasSucceeded } from "../../survey/release-history.ts";
import { isDown } from "../../survey/survey.ts";
import { releaseIdOf } from "../../../core/model/release.ts";
import { minimumConfirmations } from "../../../core/model/confirm-requirement.ts";

const POLL_MS = 100;
const POLL_MS_MAX = 2_000;

/**
 * Returns our replaced upload as made if enough servers have served it, and now serve a change to its files or another job's
 * interim image. Signing that image again instead could tie with the timestamp of that job's last step.
 */
export function findContinuedUpload(
  run: Deployment,
  servers: readonly SurveyedServer[],
): ReplaceResult | null {
  const { replaced, settings, buildRef, signedAt, command, view } = run;
  if (replaced === null || settings.isDerived || settings.job.canary !== undefined) return null;
  const lineage = lineageOf(servers);
  const live = lineage.releases.versions.find(({ isPresent }) => isPresent);
  if (live === undefined || (live.role !== "assets" && live.origin?.parent === undefined)) return null;
  const hasServed = ({ versions }: SurveyedServer): boolean =>
    (versions ?? []).some(
      (each) => releaseIdOf(each) === buildRef.id && each.timestamp >= signedAt && !each.isTakenBack,
    );
  const [{ confirm }, silent] = [command.request, view?.silent ?? []];
  const unaddressed = replaced.transfers?.[0]?.cluster.surveys.unaddressed ?? null;
  if (unaddressed === null && typeof confirm === "string") return null; // The size of the cluster is unknown.
  const isConfirmed =
    servers.every(hasServed) &&
    silent.every(isDown) &&
    servers.length >=
      minimumConfirmations(confirm ?? "all", servers.length + silent.length + (unaddressed?.length ?? 0));
  return isConfirmed && containsBuild(lineage, live.image, new Set([buildRef.id])) === "yes"
    ? { ...replaced, outcome: { kind: "made" }, winner: live.image }
    : null;
}

export function* awaitReplacedBuild(run: Deployment, result: ReplaceResult): UpdateRoutine<ReplaceResult> {
  const [{ outcome, winner }, { id }] = [result, run.buildRef];
  if (outcome.kind !== "made" || winner === null) return result;
  const request = surveyRequestOf(run, yield* targetOf(run, "next"));
  for (let pollMs = POLL_MS; ; pollMs = Math.min(2 * pollMs, POLL_MS_MAX)) {
    const { responding } = splitServers(yield* runTask("survey", request));
    const [lineage, verdict] = [lineageOf(responding), findHookVerdict(responding, id, run.signedAt)];
    const live = lineage.releases.versions.filter(
      ({ image, shownBy }) => shownBy > 0 && containsBuild(lineage, image, new Set([id])) !== "no",
    );
    // If a server has skipped our hook, that of the later change has tested our build.
    const isDisproved =
      verdict === "none" && live.some(({ afterFailed }) => afterFailed) && !hasSucceeded(responding, id);
    if (verdict === "failed" || isDisproved) return withFailure(result, "hook");
    if (responding.length > 0 && (verdict === "none" || live.length === 0)) return result;
    if ((yield* currentTime()) >= run.command.deadline) return withFailure(result, "deadline");
    yield* sleep(pollMs);
  }
}
