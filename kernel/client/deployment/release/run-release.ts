/**
 * Runs `rollback`, `release retry` and `release stop`, which make a kept version current again.
 *
 * Normally they only sign it again. If that would drop files that the current version retains, they deploy its build
 * with the current version's `retain` settings instead.
 */
import type { ByteString } from "../../../core/base/text.ts";
import { ownTreeOf } from "../../../core/index/retain-manifest.ts";
import type { RootName } from "../../../storage/io/syscall-types.ts";
import {
  type UpdateRoutine,
  currentTime,
  remainingTime,
  sleep,
  startTask,
  runTask,
  awaitTask,
} from "../../update/routine.ts";
import { checkFindings, checkSigner, checkRollout, readCurrent } from "../checks.ts";
import { emptiesPath, emptinessOf } from "../empty-tree.ts";
import { examineVersion } from "../guards.ts";
import { filterTrustedVersions, type HistoryRefusal, type VersionHistory } from "../history.ts";
import { observeHistory, findPrecedingTimestamp, knownServersOf } from "../observe.ts";
import {
  type DeploymentOutcome,
  refuse,
  type RestoreObstacle,
  type PathView,
  type Place,
  type DeploymentNotice,
} from "../outcome.ts";
import { planRelease } from "../plan.ts";
import { awaitPrefetched, prefetchPreviousIndex } from "../prefetch.ts";
import { type DeploymentRun, wallTime } from "../request.ts";
import { classifyRestore, planRetainedRollback } from "../retain/retain-base.ts";
import { ROLLBACK_WAIT_MS } from "../retain/step-io.ts";
import { deployWithRetention } from "../retain/two-steps.ts";
import { checkExposure } from "../stored-files.ts";
import { uploadJobs, concludeSteps } from "../upload-steps.ts";
import { findAmbiguity, isMinorAmbiguity } from "./ambiguity.ts";
import { cancelsAssetsOfFaultyBuild, isVersionInFlight, runContestedRollback } from "./contested-rollback.ts";
import { identifyFaultyVersion, identifyTarget } from "./faulty-version.ts";
import { haltRollout } from "./halt-rollout.ts";
import type { ReleaseRequest } from "./planned-release.ts";

/** The check of a target's files must not hold up an emergency. */
const CHECK_TIMEOUT_MS = 3_000;
/** A version that the user has not named is refused unless its index arrives, so a large one needs time on a slow link. */
const EXPOSURE_CHECK_TIMEOUT_MS = 30_000;
const ARRIVAL_WAIT_MS = 2_000;
const SLOW_SURVEY_MS = 2_000;
const POLL_MS = 100;
const ROOT = "/" as ByteString;

export function runRelease(
  run: DeploymentRun,
  request: ReleaseRequest,
  place: Place,
): UpdateRoutine<DeploymentOutcome> {
  function* attempt(): UpdateRoutine<DeploymentOutcome> {
    const deferred: DeploymentNotice[] = [];
    const outcome = yield* attemptRelease(run, request, place, deferred);
    const hasWon =
      outcome.kind === "uploaded" &&
      (outcome.succeeded ||
        (outcome.isUnswitched !== true && outcome.transfers.some(({ receipts }) => receipts.size > 0)));
    if (hasWon || outcome.kind === "release_planned")
      for (const notice of deferred) run.host.notify(place, notice);
    return outcome;
  }
  if (!request.faulty) return attempt();
  return runContestedRollback(run, {
    attempt,
    *observe() {
      const { history } = yield* observeHistory(run, place);
      const planned = yield* resolvePlan(run, request, place, history);
      if ("kind" in planned && planned.kind === "not_live") return planned;
      return "kind" in history ? null : history;
    },
  });
}

/** @param deferred receives the notices that hold only if the attempt wins against a running job */
function* attemptRelease(
  run: DeploymentRun,
  request: ReleaseRequest,
  place: Place,
  deferred: DeploymentNotice[],
): UpdateRoutine<DeploymentOutcome> {
  const { host } = run;
  const timeoutMs = Math.min(CHECK_TIMEOUT_MS, (yield* remainingTime(run.deadline)) / 2);
  const prefetch = yield* prefetchPreviousIndex(place, timeoutMs);
  const { view, planned } = yield* observeAndPlan(run, request, place);
  if ("kind" in planned) return planned.kind === "not_live" ? planned : refuse(place, planned);
  if ("halt" in planned) return yield* haltRollout(run, request, place, planned.halt);
  const { plan } = planned;
  const isPlain = request.intent === "rollback" && request.to === null && !request.faulty;
  const ambiguity = isPlain ? findAmbiguity(plan) : null;
  const refuses = ambiguity && isMinorAmbiguity(ambiguity) ? request.canAsk : request.refusesAmbiguity;
  if (ambiguity !== null && refuses === true) return { kind: "ambiguous", ambiguity };
  const warnings = [
    ...planned.warnings,
    ...(ambiguity ? [{ kind: "ambiguous_rollback", ambiguity } as const] : []),
  ];
  const { target } = plan;
  if (plan.action === "repeat" && plan.outdated.length === 0)
    return { kind: "unchanged", image: target.image };
  if (request.intent !== "stop" && plan.action !== "repeat" && findPrecedingTimestamp(run, view) === null)
    return refuse(place, { kind: "overtaken" });
  const refusal =
    checkFindings(run, place, examineVersion(plan.history, target, request.to)) ??
    (yield* checkSigner(run, place, target, { view, isGuarded: true }));
  if (refusal !== null) return refuse(place, refusal);

  const method = classifyRestore(plan.history, target, plan.job);
  const current = method.kind === "compare" ? method.current : null;
  const checkMs = request.to === null ? EXPOSURE_CHECK_TIMEOUT_MS : CHECK_TIMEOUT_MS;
  const deadlineMs = Math.min(current ? ROLLBACK_WAIT_MS : checkMs, (yield* remainingTime(run.deadline)) / 2);
  const prefetched = yield* awaitPrefetched(prefetch, target);
  const delta = prefetched && { last: prefetched.text };
  const reading = current && (yield* startTask("index", { version: current, deadlineMs, ...delta }));
  const kept =
    prefetched ??
    (target.sources.length === 0 ? null : yield* runTask("index", { version: target, deadlineMs }));
  const tree = kept?.ok === true ? kept.index : null;
  if (request.to === null && kept !== null) {
    const unchecked = {
      guard: "sensitive",
      version: target,
      files: [{ path: ROOT, cause: "unchecked" }],
    } as const;
    const exposure = kept.ok
      ? yield* checkExposure(run, { place, version: target, read: kept, tree: kept.index }, place)
      : checkFindings(run, place, [unchecked]);
    if (exposure !== null) return refuse(place, exposure);
  }
  const emptiness = tree !== null && !target.isPresent ? emptinessOf(ownTreeOf(tree)) : null;
  const replaced = emptiness === "dangling_links" ? yield* readCurrent(run, place) : null;
  const isEmpty = emptiness !== null && (replaced?.ok !== true || emptiesPath(emptiness, replaced.index));
  const loss = checkFindings(
    run,
    place,
    isEmpty ? [{ guard: "empty", source: target.image, emptiness, current: null }] : [],
  );
  if (loss !== null) return refuse(place, loss);
  for (const warning of warnings)
    if (warning.kind === "deployment_superseded") deferred.push(warning);
    else host.notify(place, warning);
  if (request.dryRun !== true) host.notify(place, { kind: "releasing", plan });
  const { mode = "replace" } = plan.job;
  const rollout = yield* checkRollout(run, place, view, { mode, oldImage: request.to });
  if ("kind" in rollout && request.dryRun !== true) return refuse(place, rollout);

  const { path, startedAt, record = {} } = request;
  const common = { path, mode, record, startedAt, source: "" as RootName, ...knownServersOf(view) };
  const job = { ...common, ...plan.job, ...("canary" in rollout && rollout) };
  function* resign(cause: RestoreObstacle | null, overrides = {}): UpdateRoutine<DeploymentOutcome> {
    if (cause !== null) host.notify(place, { kind: "restored_as_kept", cause });
    if (request.dryRun === true) return { kind: "release_planned", plan, trees: null };
    return yield* uploadJobs(run, [{ ...job, known: target.image, ...overrides }], [place.cluster]);
  }
  const isBusy = method.kind === "busy" || (Boolean(request.faulty) && cancelsAssetsOfFaultyBuild(plan));
  if (current === null || reading === null) return yield* resign(isBusy ? "busy" : null);
  const live = yield* awaitTask(reading);
  if (!live.ok || kept?.ok !== true) return yield* resign("unreadable");
  const restore = planRetainedRollback(
    { index: live.index, provenance: current },
    kept.index,
    view.responding,
    yield* wallTime(run),
    {
      isTrusted: filterTrustedVersions([current], request).length > 0,
      isExcluded: host.exclusionsOf(null),
    },
  );
  if (restore === null || restore === "approval") return yield* resign(restore);
  if (restore === "unusable" || restore.dropsRetained) host.notify(place, { kind: "current_unusable" });
  if (restore === "unusable") return yield* resign(null);
  if (request.dryRun === true) return { kind: "release_planned", plan, trees: [live.index, restore.next] };
  const source = yield* host.open(place, target, kept);
  const ended = yield* deployWithRetention(run, {
    ...restore,
    place,
    view,
    build: kept.index,
    job: { ...job, source, oldImage: current.image, record: { ...record, base: target.image } },
  });
  return yield* ended.kind === "resign_instead"
    ? resign("assets_failed", { oldImage: null, newest: ended.newest })
    : concludeSteps(run, place, ended, kept.index);
}

/**
 * While a version is arriving, a rollback drops the retained files. With `--from`, that version is often the first step of a
 * colleague's rollback, which takes only a moment.
 */
function* observeAndPlan(
  run: DeploymentRun,
  request: ReleaseRequest,
  place: Place,
): UpdateRoutine<{ readonly view: PathView; readonly planned: ReturnType<typeof planRelease> }> {
  for (const until = (yield* currentTime()) + ARRIVAL_WAIT_MS; ; yield* sleep(POLL_MS)) {
    const { view, history } = yield* observeConsistently(run, place);
    const planned = yield* resolvePlan(run, request, place, history);
    const plan = request.faulty && "plan" in planned ? planned.plan : null;
    const isBusy =
      plan !== null &&
      isVersionInFlight(plan.history) &&
      (plan.job.signedAt === undefined
        ? classifyRestore(plan.history, plan.target, plan.job).kind === "busy"
        : cancelsAssetsOfFaultyBuild(plan));
    if (!isBusy || (yield* currentTime()) >= until) return { view, planned };
  }
}

/**
 * A slow survey combines old responses with new ones. A version that seems to be arriving on a late server may then be live on
 * the others, and a cancellation would drop its assets.
 */
function* observeConsistently(run: DeploymentRun, place: Place): ReturnType<typeof observeHistory> {
  const startedAt = yield* currentTime();
  const observed = yield* observeHistory(run, place);
  const { view, history } = observed;
  const arriving = "kind" in history ? null : history.arriving;
  const isDoubtful =
    view.observedAt - startedAt > SLOW_SURVEY_MS &&
    arriving !== null &&
    arriving.servers.length < view.responding.length;
  return isDoubtful ? yield* observeHistory({ ...run, down: knownServersOf(view).down }, place) : observed;
}

function* resolvePlan(
  run: DeploymentRun,
  request: ReleaseRequest,
  place: Place,
  observed: VersionHistory | HistoryRefusal,
): UpdateRoutine<ReturnType<typeof planRelease>> {
  const name = request.faulty ?? null;
  // A path without any version has no faulty one either.
  const isEmpty =
    name !== null &&
    "kind" in observed &&
    observed.kind === "no_history" &&
    observed.history.historyServerCount > 0;
  const history = isEmpty ? observed.history : observed;
  if ("kind" in history) return history;
  const faulty = name === null ? null : yield* identifyFaultyVersion(place, history, name);
  if (faulty !== null && "kind" in faulty) return faulty;
  const target = request.to === null ? null : yield* identifyTarget(place, history, request.to);
  if (target !== null && "kind" in target) return target;
  const planned = planRelease(
    { ...request, to: target?.name ?? null },
    history,
    yield* wallTime(run),
    faulty,
  );
  if (target?.build === undefined || !("plan" in planned)) return planned;
  const notice = { kind: "build_changed", build: target.build, target: planned.plan.target } as const;
  return { ...planned, warnings: [notice, ...planned.warnings] };
}
