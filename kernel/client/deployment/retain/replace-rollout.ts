/**
 * Lets a deployment with `retain` replace a canary rollout that is running or stuck, as a plain deployment does.
 *
 *   another build -> cancel it as `release stop` does -> both steps, on top of the last verified version
 *   the same build -> sign its image again, so that our steps apply and both commands report the result
 *
 * The interim image skips the canaries, so it must never be built on the rollout's version. The version that the
 * cancellation restores is that rollout's own interim image, so pages from its canaries keep their assets.
 */
import type { IndexBody } from "../../../core/index/builder.ts";
import { ownTreeOf, readManifest } from "../../../core/index/retain-manifest.ts";
import { isSameTree } from "../../../core/index/trees/same-tree.ts";
import type { ImageId } from "../../../core/model/ids.ts";
import { splitServers } from "../../records/commands.ts";
import { annotationsOf } from "../../../core/model/record.ts";
import type { VersionRank } from "../../../reconciliation/version.ts";
import type { RootName } from "../../../storage/io/syscall-types.ts";
import { mergeReleaseHistories, servedImageOf } from "../../survey/release-history.ts";
import { planCancellation, planRolloutFallback } from "../../survey/release-plan.ts";
import type { SurveyedServer } from "../../survey/survey.ts";
import type { BaseVersion } from "../../update/read-base.ts";
import { replaceAnyVersion, replacedVersionOf, type UploadWatcher } from "../../update/replace.ts";
import { currentTime, runTask, type UpdateRoutine, waitUntil } from "../../update/routine.ts";
import { isConflict } from "../../upload/replace-outcome.ts";
import { checkSigner } from "../checks.ts";
import { UNKNOWN_SIGNER } from "../history.ts";
import { knownServersOf } from "../observe.ts";
import { wallTime } from "../request.ts";
import { planRetainedImages } from "./retain-base.ts";
import { imageIdOf } from "./retain-plan.ts";
import {
  type Deployment,
  interimRulesOf,
  isLaterCommand,
  notifyOnce,
  type Progress,
  surveyRequestOf,
  switchServers,
  targetOf,
} from "./step-io.ts";

const POLL_MS = 250;
const POLL_MS_MAX = 5_000;

/** Takes the next step against a running rollout. Returns null if there is no verified version that we may sign again. */
export function* replaceRollout(
  run: Deployment,
  rollout: VersionRank,
  base: BaseVersion | null,
  servers: readonly SurveyedServer[],
): UpdateRoutine<Progress | null> {
  const { command, settings } = run;
  const now = yield* wallTime(command);
  const same = base && findOwnImage(run, rollout, base, servers, now);
  const isLater = isLaterCommand(run, rollout.timestamp, true);
  if (isLater && same === null) return { kind: "overtaken", current: rollout.image };
  // A rollback cancels a rollout itself, and a user who has named another version expects that one to stay.
  if (isLater || settings.isDerived || (settings.job.oldImage ?? rollout.image) !== rollout.image)
    return { kind: "wait", servers: [] };

  const releases = mergeReleaseHistories(servers);
  const fallback = planRolloutFallback(servers, now);
  const listed = releases.versions.find(({ image }) => image === fallback.before);
  if (listed === undefined || listed.isRevoked) return null;
  const { image } = listed;
  if (!run.approved.has(image)) {
    const [signer = UNKNOWN_SIGNER] = yield* command.host.identify(settings.place, [listed]);
    const version = { ...signer, image };
    const refusal = yield* checkSigner(command, settings.place, version);
    if (refusal !== null) return refusal;
    run.approved.add(image);
  }
  if (base !== null && same !== null) {
    const replaced = { ...replacedVersionOf(base), image: rollout.image, arriving: null, isStuck: false };
    return yield* switchServers(run, same, base, replaced, fallback);
  }

  notifyOnce(run, { kind: "rollout_cancelled", image: rollout.image });
  const job = {
    ...planCancellation(releases, rollout, image, now),
    ...(run.view && knownServersOf(run.view)),
    source: "" as RootName,
    known: image,
    startedAt: command.request.startedAt,
    record: annotationsOf({ environment: settings.job.record?.environment }),
  };
  const watch = watchUntilServed(run, image);
  const options = { rules: interimRulesOf(run), watcher: watch.watcher };
  const result = yield* replaceAnyVersion(yield* targetOf(run), job, options);
  run.hasCancelled = true;
  run.signedAt = Math.max(run.signedAt, job.signedAt ?? 0);
  if (watch.isServed || result.outcome.kind === "made" || (result.finished?.holders?.length ?? 0) > 0)
    return { kind: "again", servers: [] };
  // The rollout may have finished or been replaced in the meantime.
  const hasLostRace = result.refusals.length > 0 && result.refusals.every(isConflict);
  return hasLostRace ? { kind: "wait", servers: [] } : { kind: "uploaded", step: "interim", result };
}

/**
 * Ends an upload once every reachable server serves its image. A canary sends no receipt until the `after` hook of the
 * replaced rollout has ended, and that hook may be the reason for which the rollout was stuck.
 */
export function watchUntilServed(
  run: Deployment,
  image: ImageId,
): { readonly watcher: UploadWatcher; readonly isServed: boolean } {
  const watch = { watcher, isServed: false };
  function* watcher(isOver: () => boolean): UpdateRoutine<boolean> {
    for (let pollMs = POLL_MS; !watch.isServed; pollMs = Math.min(1.5 * pollMs, POLL_MS_MAX)) {
      yield* waitUntil(isOver, (yield* currentTime()) + pollMs);
      if (isOver()) break;
      const { responding } = splitServers(
        yield* runTask("survey", surveyRequestOf(run, yield* targetOf(run))),
      );
      watch.isServed =
        responding.length > 0 &&
        responding.every((server) => servedImageOf(server) === image) &&
        mergeReleaseHistories(responding).arriving === null;
    }
    return watch.isServed;
  }
  return watch;
}

/** Returns the rollout's image if it has our build, and its first step has therefore deployed our assets. */
function findOwnImage(
  { settings, build }: Deployment,
  rollout: VersionRank,
  base: BaseVersion,
  servers: readonly SurveyedServer[],
  now: number,
): IndexBody | null {
  const { index } = base;
  if (index.image === rollout.image)
    return readManifest(index) !== null && isSameTree(ownTreeOf(index), build) ? index : null;
  const { plan } = planRetainedImages(settings, build, base, servers, now);
  return !plan.addsAssets && imageIdOf(plan.next) === rollout.image ? plan.next : null;
}
