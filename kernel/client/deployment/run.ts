/**
 * The deployment routine: the one place that sequences `sync`, `upload`, `promote`, `rollback` and `release`, for the command
 * line, the library and the simulator.
 *
 *   observe -> plan -> check the guards -> upload, in two steps with `retain` -> finalise a rollout -> test, or undo a failure
 *
 * A command has one deadline, one view of each path and one place in the order, however many versions it signs. It signs
 * nothing until every path has passed its guards. A plain `sync` observes nothing, and is a single upload.
 */
import { assert } from "../../core/base/assert.ts";
import type { IndexBody } from "../../core/index/builder.ts";
import { readManifest, ownTreeOf } from "../../core/index/retain-manifest.ts";
import { isSameTree } from "../../core/index/trees/same-tree.ts";
import type { DeploymentFields } from "../../core/model/record.ts";
import type { ReadResult } from "../read/state.ts";
import { planExpiry } from "../records/commands.ts";
import { findExpiryWarnings } from "../survey/expiry-plan.ts";
import {
  type UpdateRoutine,
  awaitTask,
  currentTime,
  outsideDeadline,
  remainingTime,
  runTask,
  startTask,
  type UploadsResult,
} from "../update/routine.ts";
import type { UploadJob } from "../upload/state.ts";
import { checkEmpty, checkRollout, checkFindings, checkSigner, readCurrent } from "./checks.ts";
import { emptinessOf } from "./empty-tree.ts";
import {
  atPlace,
  observePaths,
  atPlaces,
  observeHistory,
  findPrecedingTimestamp,
  knownServersOf,
} from "./observe.ts";
import {
  type DeploymentOutcome,
  refuse,
  type RefusedOutcome,
  type UploadsOutcome,
  type PathView,
  type Place,
} from "./outcome.ts";
import { planPromotion } from "./plan.ts";
import { prefetchCurrentIndex } from "./prefetch.ts";
import {
  type DirectoryUpload,
  type DeploymentRequest,
  type DeploymentHost,
  type DeploymentRun,
  wallTime,
} from "./request.ts";
import { planRetainedImages } from "./retain/retain-base.ts";
import { readMissingBase, readVerifiedBase } from "./retain/missing-base.ts";
import { preparedTreeOf } from "./retain/retain-plan.ts";
import { deployWithRetention } from "./retain/two-steps.ts";
import { runRelease } from "./release/run-release.ts";
import { concludeDeployment } from "./conclude.ts";
import { checkExposure, omitExcludedFiles } from "./stored-files.ts";
import { uploadJobs, concludeSteps, retainsNothing } from "./upload-steps.ts";
import { COMPLETE_BUILD, type Origin } from "../../core/model/origin.ts";

const SOURCE_READ_TIMEOUT_MS = 60_000;

/** One upload to one cluster. */
type Target = Place & { readonly upload: DirectoryUpload };
type PlannedTargets = { readonly jobs: readonly UploadJob[]; readonly views: ReadonlyMap<Place, PathView> };

export function* runDeployment(
  request: DeploymentRequest,
  host: DeploymentHost,
): UpdateRoutine<DeploymentOutcome> {
  const run = yield* startRun(request, host);
  if (request.intent === "deploy") return yield* deployDirectories(run, request.uploads);
  const [cluster] = request.clusters;
  assert(cluster !== undefined, "a deployment has a cluster");
  const place = { path: request.path, cluster };
  return yield* request.intent === "promote"
    ? promote(run, request, place)
    : atPlace(place, runRelease(run, request, place));
}

function* startRun(request: DeploymentRequest, host: DeploymentHost): UpdateRoutine<DeploymentRun> {
  const start = yield* currentTime();
  return { request, host, start, deadline: start + request.deadlineMs };
}

function* deployDirectories(
  run: DeploymentRun,
  uploads: readonly DirectoryUpload[],
): UpdateRoutine<DeploymentOutcome> {
  const { clusters, retention, allowEmpty } = run.request;
  const targets = clusters.flatMap((cluster) =>
    uploads.map((upload) => ({ cluster, path: upload.path, upload })),
  );
  const isScanOnly = Boolean(retention) && uploads.some(({ mode }) => mode === "replace");
  const [only] = isScanOnly && targets.length === 1 ? targets : [];
  const prefetch = only && (yield* prefetchCurrentIndex(only, run.request.deadlineMs));
  // The uploader fails before it signs an empty source, so the guard costs nothing unless there is one.
  const guarded = new Set(allowEmpty === true ? [] : uploads.map(({ source }) => source));
  const guard = (job: UploadJob): UploadJob => ({
    ...job,
    isScanOnly,
    mustHaveFiles: job.mode === "replace" && guarded.has(job.source),
  });
  // A scan does not depend on the plan, so it runs while the servers are observed.
  const { deadlineMs } = run.request;
  let scan = isScanOnly
    ? yield* startTask("uploads", { jobs: uploads.map(guard), clusters, deadlineMs })
    : null;
  const planned = yield* planTargets(run, targets, run.request.record);
  if ("kind" in planned) return planned;
  for (; ; scan = null) {
    const uploading: UpdateRoutine<UploadsResult> =
      scan === null
        ? uploadJobs(run, planned.jobs.slice(0, uploads.length).map(guard), clusters)
        : awaitTask(scan);
    const result = yield* isScanOnly ? outsideDeadline(run, uploading) : uploading;
    const { transfers } = result;
    const [empty] = transfers.flatMap(({ job, source: { index } }) => {
      const emptiness = job.mustHaveFiles === true && index !== null ? emptinessOf(index) : null;
      return emptiness === null ? [] : { source: job.source, emptiness };
    });
    if (empty === undefined) {
      const builds = transfers.flatMap(({ source }) => source.index ?? []);
      const isScanned = isScanOnly && !result.sourceFailed && builds.length === targets.length;
      // The prefetch may be waiting for a server that is down.
      if (isScanned && only && prefetch && planned.views.get(only)?.silent.length === 0)
        yield* awaitTask(prefetch);
      const outcome = isScanned ? yield* deployBuilds(run, targets, planned, builds) : result;
      return yield* concludeDeployment(run, planned.views, outcome);
    }
    const { source, emptiness } = empty;
    for (const target of targets.filter(
      ({ upload }) => upload.source === source && upload.mode === "replace",
    )) {
      const refusal = yield* atPlace(target, checkEmpty(run, target, source, emptiness));
      if (refusal !== null) return refuse(target, refusal);
    }
    guarded.delete(source);
  }
}

/** Observes the targets if the request depends on their state, and plans the job of each. */
function* planTargets(
  run: DeploymentRun,
  targets: readonly Target[],
  annotations: DeploymentFields = {},
  origin: Origin = COMPLETE_BUILD,
): UpdateRoutine<PlannedTargets | RefusedOutcome> {
  const {
    canary,
    retention,
    expiresMs = null,
    allowOlderServers = false,
    startedAt,
    now,
    intent,
    withoutMajority,
    rollbackOnFailure,
  } = run.request;
  const views = yield* observePaths(
    run,
    canary || expiresMs !== null || retention || rollbackOnFailure || intent === "promote" ? targets : [],
  );
  const jobs: UploadJob[] = [];
  let expires = 0;
  for (const target of targets) {
    const view = views.get(target);
    // A key that may only deploy cannot see the versions, so it could not roll back.
    if (rollbackOnFailure && view?.responding.length === 0 && view.silent.some(({ hidesPath }) => hidesPath))
      return refuse(target, { kind: "undo_unreadable" });
    if (view !== undefined && expiresMs !== null) {
      const time = planExpiry(view.servers, now, expiresMs, allowOlderServers);
      if (typeof time !== "number") return refuse(target, { kind: "expiry", failure: time, view });
      for (const warning of findExpiryWarnings(view.responding, expiresMs)) run.host.notify(target, warning);
      expires = Math.max(expires, time);
    }
    const rollout = view === undefined ? {} : yield* checkRollout(run, target, view, target.upload);
    if ("kind" in rollout) return refuse(target, rollout);
    // A plain `sync` is dated after its scan, and the steps of `retain` date themselves.
    const isDated =
      intent === "promote" &&
      !retention &&
      target.upload.mode === "replace" &&
      view?.responding[0] !== undefined;
    const newest = isDated ? findPrecedingTimestamp(run, view) : undefined;
    if (newest === null) return refuse(target, { kind: "overtaken" });
    jobs.push({
      ...(newest === undefined ? { scanStartedAt: startedAt } : { startedAt, newest }),
      ...target.upload,
      ...rollout,
      // An appended version follows no other, so it needs no record to tell it from a change.
      ...(target.upload.mode === "replace" && { origin }),
      ...(view && knownServersOf(view)),
      ...(withoutMajority === true && { withoutMajority: "conditional" }),
    });
  }
  const record = expires === 0 ? annotations : { ...annotations, expires };
  return { views, jobs: jobs.map((job) => ({ ...job, record })) };
}

/** Deploys known trees. Each target is separate, because with `retain` its images depend on its current version. */
function* deployBuilds(
  run: DeploymentRun,
  targets: readonly Target[],
  { jobs, views }: PlannedTargets,
  builds: readonly IndexBody[],
): UpdateRoutine<UploadsOutcome> {
  const { retention, intent } = run.request;
  const positions = new Map(targets.map((target, at) => [target, at]));
  const results = yield* atPlaces(targets, function* (place): UpdateRoutine<UploadsOutcome> {
    const at = positions.get(place) ?? 0;
    const [job, build] = [jobs[at], builds[at]];
    assert(job !== undefined && build !== undefined, "every target has a job and a build");
    if (!retention || job.mode !== "replace")
      return yield* uploadJobs(
        run,
        [intent === "deploy" ? job : { ...job, prepared: preparedTreeOf(build, build) }],
        [place.cluster],
        views.get(place),
      );
    const isExcluded = run.host.exclusionsOf(intent === "deploy" ? job.source : null);
    const settings = {
      ...retention,
      place,
      job,
      build,
      isExcluded,
      view: views.get(place),
      isDerived: false,
    };
    const ended = yield* deployWithRetention(run, settings);
    assert(ended.kind !== "resign_instead", "only a kept version can be signed again");
    return yield* concludeSteps(run, place, ended, build);
  });
  return {
    kind: "uploaded",
    succeeded: results.every(({ succeeded }) => succeeded),
    sourceFailed: results.some(({ sourceFailed }) => sourceFailed),
    isUnswitched: results.every(({ isUnswitched }) => isUnswitched === true),
    transfers: results.flatMap(({ transfers }) => transfers),
  };
}

function* promote(
  run: DeploymentRun,
  request: Extract<DeploymentRequest, { intent: "promote" }>,
  place: Place,
): UpdateRoutine<DeploymentOutcome> {
  const [{ host }, { from, path, mode }] = [run, request];
  const { view: source, history } = yield* atPlace(from, observeHistory(run, from));
  const chosen = "kind" in history ? history : planPromotion(from.path, history, request.version);
  if ("kind" in chosen) return refuse(from, chosen);
  const { version, findings } = chosen;
  const refusal =
    checkFindings(run, from, findings) ??
    (version.key === null
      ? ({ kind: "unsigned", version } as const)
      : yield* checkSigner(run, from, version, { view: source, isGuarded: true }));
  if (refusal !== null) return refuse(from, refusal);
  const record = yield* host.inheritRecord(version);
  if (!record.ok) return refuse(from, { kind: "record", error: record });
  const deadlineMs = Math.min(SOURCE_READ_TIMEOUT_MS, yield* remainingTime(run.deadline));
  const read = yield* atPlace(from, runTask("index", { version, deadlineMs }));
  if (!read.ok) return refuse(from, { kind: "unreadable", error: read });
  const build = omitExcludedFiles(run, from, read);
  const stored = { place: from, version, read, tree: build };
  const exposure = request.version === null ? yield* checkExposure(run, stored, place) : null;
  if (exposure !== null) return refuse(place, exposure);
  if (request.dryRun === true) return { kind: "build_planned", build };

  const emptiness = mode === "replace" && request.allowEmpty !== true ? emptinessOf(build) : null;
  const loss = emptiness && (yield* atPlace(place, checkEmpty(run, place, from.path, emptiness)));
  if (loss !== null) return refuse(place, loss);
  const targets = [
    { ...place, upload: { source: yield* host.open(from, version, read), path, mode, oldImage: null } },
  ];
  const { root } = version.origin ?? {};
  const planned = yield* planTargets(run, targets, record.value, root && { root });
  if ("kind" in planned) return planned;
  host.notify(place, {
    kind: "promoting",
    version,
    omitted: [...(readManifest(read.index)?.files.keys() ?? [])],
  });
  return yield* concludeDeployment(run, planned.views, yield* deployBuilds(run, targets, planned, [build]));
}

/** The plan for deploying a build: the images that it would sign, in order, and the job of the last one or its refusal. */
export type BuildPreview = {
  readonly current: ReadResult;
  readonly interim: IndexBody | null;
  readonly next: IndexBody;
  readonly job: UploadJob | RefusedOutcome;
  /** The current version's block size, if `retain` would fail because the build has another one. */
  readonly conflictingBlockBytes?: number;
};

/** Plans the deployment of a build as `runDeployment` does, and signs nothing. */
export function* previewBuild(
  request: DeploymentRequest,
  host: DeploymentHost,
  target: Target,
  build: IndexBody,
): UpdateRoutine<BuildPreview> {
  const run = yield* startRun(request, host);
  const [{ retention, intent }, { upload }] = [request, target];
  const planned = yield* planTargets(run, [target]);
  const [job = upload, view] = "kind" in planned ? [planned] : [planned.jobs[0], planned.views.get(target)];
  const missing = yield* atPlace(target, readMissingBase(run, view?.responding ?? []));
  const current = missing?.read.ok ? missing.read : yield* atPlace(target, readCurrent(run, target));
  if (!retention || upload.mode !== "replace") {
    const replacesRetained = current.ok && readManifest(current.index) && !isSameTree(current.index, build);
    if (upload.mode === "replace" && replacesRetained && retainsNothing(request, build))
      host.notify(target, { kind: "retained_files_removed" });
    return { current, job, interim: null, next: build };
  }
  const settings = {
    ...retention,
    isDerived: false,
    isExcluded: host.exclusionsOf(intent === "deploy" ? upload.source : null),
  };
  const verified = (yield* atPlace(target, readVerifiedBase(run, view?.responding ?? []))) ?? current;
  const base = verified.ok && !retention.dropsRetained ? verified : null;
  const { plan, notices, cause } = planRetainedImages(
    settings,
    ownTreeOf(build),
    base,
    missing?.servers ?? view?.responding ?? [],
    yield* wallTime(run),
  );
  if (base !== null && cause === "block_size")
    return { current, job, interim: null, next: build, conflictingBlockBytes: base.index.blockBytes };
  for (const notice of notices) host.notify(target, notice);
  return { current, job, interim: plan.interim, next: plan.next };
}
