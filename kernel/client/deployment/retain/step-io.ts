/** The state of a deployment with `retain` (`two-steps.ts`), and the reads and uploads that its steps consist of. */
import { findLeaf } from "../../../core/index/accessors.ts";
import { readManifest } from "../../../core/index/retain-manifest.ts";
import { excusesDownServers, minimumConfirmations } from "../../../core/model/confirm-requirement.ts";
import { areAllConflicts, isConflict } from "../../upload/replace-outcome.ts";
import type { IndexBody } from "../../../core/index/builder.ts";
import type { ImageId, MonoMs } from "../../../core/model/ids.ts";
import { annotationsOf } from "../../../core/model/record.ts";
import { ORDER_GAP_MS } from "../../../reconciliation/version-role.ts";
import { splitServers } from "../../records/commands.ts";
import { ROLLOUT_SURVEY_TIMEOUT_MS } from "../../survey/release-plan.ts";
import { servedImageOf } from "../../survey/release-history.ts";
import type { SurveyedServer } from "../../survey/survey.ts";
import type { UploadJob } from "../../upload/uploader.ts";
import { type BaseVersion, type FailedRead, isAbsent, readNextBase } from "../../update/read-base.ts";
import {
  type ReplacedVersion,
  type ReplaceOptions,
  type ReplaceResult,
  type ReplaceSettings,
  replaceAnyVersion,
  replaceVersion,
} from "../../update/replace.ts";
import { fallbacksOf, knownServersOf } from "../observe.ts";
import type { PathView, Place, RetainNotice, RetainResult, RetainStep } from "../outcome.ts";
import type { DeploymentRun } from "../request.ts";
import type { ImageSettings } from "./retain-base.ts";
import { preparedTreeOf } from "./retain-plan.ts";
import {
  awaitTask,
  currentTime,
  runTask,
  startTask,
  type UpdateRoutine,
  type UpdateTasks,
  remainingTime,
  type UploadRequest,
} from "../../update/routine.ts";
import { type BuildRef, buildRefOf } from "../../../core/model/origin.ts";
import { buildIdOfTree } from "../build-ids.ts";
import { releaseIdOf } from "../../../core/model/release.ts";
import { acceptedAddresses } from "../../upload/server-records.ts";

/** A rollback is an emergency tool, so it waits only this long for an index, or for a server that is behind. */
export const ROLLBACK_WAIT_MS = 5_000;
const ROLLBACK_INTERIM_RULES = { confirm: null, earlyMs: ROLLBACK_WAIT_MS, earlyHosts: 1, earlyShare: 0 };
/** How long the command's own survey stands in for that of the first round. */
const VIEW_AGE_MS_MAX = 2_000;

export type RetainSettings = ImageSettings & {
  readonly place: Place;
  /** The upload that would deploy the build without `retain`. */
  readonly job: UploadJob;
  /** The files of the job's source. Those that it has retained itself, as a directory from `ciruela get` has, are not deployed. */
  readonly build: IndexBody;
  /** If true, nothing is retained from the current version, and the build is deployed in one step. */
  readonly dropsRetained: boolean;
  readonly view: PathView | undefined;
};

/** The state of a running deployment. */
export type Deployment = {
  readonly settings: RetainSettings;
  readonly build: IndexBody;
  readonly buildRef: BuildRef;
  readonly command: DeploymentRun;
  /** The latest survey that any server has responded to. */
  view: PathView | undefined;
  /** The latest timestamp of the path when the command started, and that of our own signatures. Null until it is known. */
  precededBy: number | null;
  signedAt: number;
  /** The time by which the last step must have started. */
  readonly assetsDeadline: number;
  /** The first version that we have planned on. */
  original: IndexBody | null;
  /** The images that we have uploaded, or whose signer has been checked. */
  readonly approved: Set<ImageId | null>;
  readonly notified: Set<string>;
  redosLeft: number;
  rereadsLeft: number;
  /** The expiry of the latest base. The interim image has its build, and a failed rollout returns to that. */
  baseExpiry: number | undefined;
  /** Our latest upload of an interim image. */
  interim: { readonly result: ReplaceResult; readonly endedAt: MonoMs } | null;
  /** Our upload of the build, if a server accepted it, and it was replaced before it had succeeded. */
  replaced: ReplaceResult | null;
  /** A version that is known to have been replaced, so that the next read must not settle for it. */
  superseded: BaseVersion | null;
  /** A base with a file that no server could supply for the interim image. The next image may not need that file. */
  damaged: ImageId | null;
  /** True once we have cancelled another deployment's rollout. */
  hasCancelled: boolean;
};

/** The result of one round. `again` reads the base at once, and `wait` after a pause. */
export type Progress =
  RetainResult | { readonly kind: "again" | "wait"; readonly servers: readonly SurveyedServer[] };

/** Returns the current version, and the responding servers that are configured for its path. */
export function* observe(
  run: Deployment,
): UpdateRoutine<{ readonly base: BaseVersion | FailedRead; readonly servers: readonly SurveyedServer[] }> {
  const target = yield* targetOf(run);
  const request = surveyRequestOf(run, target);
  const { entryPoints } = request;
  const isRecent =
    run.view?.isComplete === true && (yield* currentTime()) - run.view.observedAt < VIEW_AGE_MS_MAX;
  // The history pages suffice if every server has one, and serves the base. That halves the requests.
  const survey = isRecent ? null : yield* startTask("survey", { ...request, holdings: false });
  const read = yield* readNextBase(
    {
      ...target,
      entryPoints,
      awaitsRollout: run.settings.isDerived,
      ...(run.settings.isDerived && { waitMs: Math.min(ROLLBACK_WAIT_MS, target.deadlineMs) }),
    },
    run.superseded,
  );
  const base =
    read.ok && read.entryPoints.join() === entryPoints.join()
      ? { ...read, entryPoints: target.entryPoints }
      : read;
  run.superseded = null;
  function relevant(all: readonly SurveyedServer[]): readonly SurveyedServer[] {
    const view = { servers: all, ...splitServers(all), observedAt: run.command.start, isComplete: false };
    if (view.responding.length > 0) run.view = view;
    return view.responding;
  }
  const servers = relevant(survey === null ? (run.view?.servers ?? []) : yield* awaitTask(survey));
  // The read may have waited for a download or a rollout, and the survey then describes an earlier state.
  const isCurrent = (server: SurveyedServer): boolean =>
    base.ok && servedImageOf(server) === base.index.image && server.versions?.[0]?.isUnverified !== true;
  const isHeld = base.ok && base.provenance.hasCanaryPlan === true && base.provenance.arriving !== null;
  const isFresh = base.ok ? servers.length > 0 && servers.every(isCurrent) && !isHeld : !isAbsent(base);
  return { base, servers: isFresh ? servers : relevant(yield* runTask("survey", request)) };
}

export function surveyRequestOf(
  { view, command }: Deployment,
  target: ReplaceSettings,
): UpdateTasks["survey"]["request"] {
  const { peers = [], down = [] } = view ? knownServersOf(view) : {};
  const entryPoints = [...new Set([...target.entryPoints, ...peers])];
  const skipsUnheard = excusesDownServers(command.request.confirm);
  return {
    entryPoints,
    down,
    skipsUnheard,
    deadlineMs: Math.min(ROLLOUT_SURVEY_TIMEOUT_MS, target.deadlineMs),
  };
}

/** Returns the hosts and the time for the next step. It avoids the hosts that the user has named if one may be down. */
export function* targetOf(
  { command, settings: { place }, view, assetsDeadline }: Deployment,
  step: RetainStep = "interim",
): UpdateRoutine<ReplaceSettings> {
  return {
    path: place.path,
    entryPoints: view !== undefined && view.silent.length > 0 ? fallbacksOf(view) : place.cluster.entryPoints,
    deadlineMs: yield* remainingTime(step === "next" ? command.deadline : assetsDeadline),
    mustConfirm: command.request.confirm !== null,
    hasOtherClusters: false,
  };
}

/** The interim image waits only for reachable servers. The user's own rules still decide whether the command succeeds. */
export function interimRulesOf({ command, settings, view }: Deployment): NonNullable<UploadRequest["rules"]> {
  if (settings.isDerived) return ROLLBACK_INTERIM_RULES;
  if (view === undefined || view.silent.length === 0) return {};
  const { confirm, earlyHosts, earlyShare } = command.request;
  const [reachable, total] = [view.responding.length, view.responding.length + view.silent.length];
  const needed =
    confirm === null
      ? Math.max(earlyHosts, (total * earlyShare) / 1_000)
      : minimumConfirmations(confirm, total);
  return reachable < needed ? { confirm: reachable } : {};
}

/** Uploads the next image. `fallback` is as in `upload`. */
export function* switchServers(
  run: Deployment,
  next: IndexBody,
  base: BaseVersion,
  replaced: ReplacedVersion,
  fallback?: Fallback,
): UpdateRoutine<Progress> {
  const result = yield* upload(run, "next", next, replaced, fallback);
  // A later job's interim image may contain our build. Signing that again would only repeat the failure, and obstruct that job.
  if (result.outcome.kind === "redo" && result.transfers?.some(({ hasHookFailed }) => hasHookFailed))
    return { kind: "uploaded", step: "next", result: withFailure(result, "hook") };
  // A version that was rolled back has not lost a race, and must not be deployed again.
  const hasLostRace = result.outcome.kind === "redo" && result.refusals.every(isConflict);
  if (hasLostRace && result.transfers?.some((each) => acceptedAddresses(each).length > 0))
    run.replaced = result;
  // The rival had the same build. The next round signs it again, which gets the confirmations that `--confirm` needs.
  const isTied = result.isUnconfirmed === true && run.redosLeft > 0 && areAllConflicts(result.refusals);
  if (result.outcome.kind === "made") notifyOnce(run, retainedNoticeOf(run.original ?? base.index, next));
  return hasLostRace || isTied ? redo(run, base) : { kind: "uploaded", step: "next", result };
}

/** Turns the result of an upload that another version has replaced into a failure of its own. */
export function withFailure(result: ReplaceResult, why: "hook" | "deadline"): ReplaceResult {
  const [{ finished, transfers = [] }, failure] = [result, { ok: false, why } as const];
  return {
    ...result,
    outcome: { kind: "failed" },
    finished: finished && { ...finished, ...failure },
    transfers: transfers.map((each) => ({ ...each, finished: failure })),
  };
}

export function retainedNoticeOf(original: IndexBody, next: IndexBody): RetainNotice {
  const [before, after] = [readManifest(original)?.files, [...(readManifest(next)?.files.keys() ?? [])]];
  const added = after.filter((path) => before?.has(path) !== true);
  const dropped = [...(before?.keys() ?? [])].filter((path) => findLeaf(next, path) < 0);
  return { kind: "retained", added, dropped, total: after.length };
}

export function redo(run: Deployment, superseded: BaseVersion): Progress {
  run.redosLeft -= 1;
  run.interim = null;
  run.superseded = superseded;
  return { kind: "again", servers: [] };
}

type Fallback = Partial<Omit<NonNullable<UploadJob["canary"]>, "steps">>;

/** @param fallback overrides the version that a failed rollout restores. By default it is `replaced`, which has the build's assets. */
export function* upload(
  run: Deployment,
  step: RetainStep,
  tree: IndexBody,
  replaced: Omit<ReplacedVersion, "image"> &
    Pick<UploadJob, "nextImage"> &
    Pick<ReplaceOptions, "watcher"> & { readonly image: ImageId | null },
  fallback: Fallback = { before: replaced.image, beforeExpires: run.baseExpiry },
): UpdateRoutine<ReplaceResult> {
  const { settings, redosLeft } = run;
  const { job } = settings;
  const { canary, record = {} } = job;
  const { withoutMajority, startedAt } = run.command.request;
  const target = yield* targetOf(run, step);
  // The index lists every retained file, so it is sent once, and the servers pass it on.
  const rules = { connections: 1, ...(step === "interim" && interimRulesOf(run)) };
  const { image, nextImage } = replaced;
  const source = { source: job.source, prepared: preparedTreeOf(tree, settings.build) };
  // A plain `sync` deploys without a majority of the voters, so neither step may wait for one.
  const options =
    step === "interim"
      ? ({
          withoutMajority: "conditional",
          role: "assets",
          inheritedExpiry: run.baseExpiry,
          // The interim image has the build of its base, so it does not get the new build's message or expiry.
          record: {
            ...annotationsOf({ environment: record.environment }),
            ...(image && {
              base: image,
              step: { live: liveBuildOf(run, image, tree), coming: run.buildRef },
            }),
          },
          ...(nextImage && { nextImage }),
        } as const)
      : ({
          withoutMajority: withoutMajority ? "conditional" : "conditional_on_most",
          record: { ...record, step: { live: run.buildRef } },
          origin: job.origin,
          role: job.role ?? (settings.isDerived ? "restore" : "deploy"),
          inheritedExpiry: job.inheritedExpiry,
          isExclusive: job.oldImage !== null && job.isExclusive === true,
          ...(canary && { canary: { ...canary, ...fallback } }),
        } as const);
  const order =
    run.precededBy === null
      ? {}
      : { startedAt, newest: Math.max(replaced.newest ?? 0, run.signedAt, run.precededBy + ORDER_GAP_MS) };
  const fields = { ...options, ...order, ...(run.view && knownServersOf(run.view)) };
  const mustConfirm = target.mustConfirm || typeof rules.confirm === "number";
  const result =
    image === null
      ? yield* replaceAnyVersion(target, { ...source, ...fields })
      : yield* replaceVersion(
          { ...target, mustConfirm },
          source,
          { ...replaced, ...order, image },
          { ...fields, rules, redosLeft, watcher: replaced.watcher },
        );
  run.signedAt = Math.max(run.signedAt, result.transfers?.[0]?.signed?.timestamp ?? 0);
  run.approved.add(result.image);
  return result;
}

function liveBuildOf({ view }: Deployment, base: ImageId, interim: IndexBody): BuildRef {
  const live = view?.responding.flatMap(({ versions }) => versions ?? []).find(({ image }) => image === base);
  return buildRefOf(live ? releaseIdOf(live) : buildIdOfTree(interim), live?.annotations);
}

/**
 * Returns true if a timestamp belongs to a command that started later than ours.
 *
 * @param mayBeTie true if that command also has several signatures, each of which adds a few milliseconds
 */
export function isLaterCommand(
  { command, precededBy }: Deployment,
  timestamp: number,
  mayBeTie: boolean,
): boolean {
  const place = Math.max(command.request.startedAt, (precededBy ?? 0) + ORDER_GAP_MS);
  return timestamp > place + (mayBeTie ? ORDER_GAP_MS / 2 : 0);
}

export function notifyOnce({ notified, command, settings }: Deployment, notice: RetainNotice): void {
  const topic = notice.kind === "base_unusable" ? notice.cause : notice.kind;
  if (!notified.has(topic)) command.host.notify(settings.place, notice);
  notified.add(topic);
}
