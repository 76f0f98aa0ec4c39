/**
 * Deploys a build with `retain`, so that no page ever refers to an asset that a reachable server does not serve.
 *
 *   read the base -> plan -> interim image -> wait until every reachable server serves it -> next image
 *         ^                        |                                                          |
 *         '------------------------'-------------- another change came first ----------------'
 *
 * Both uploads are conditional changes, so a deployment builds on one that started earlier. Each step is decided from what
 * the servers serve, so the same command also completes the work of a client that died between the steps.
 * A running rollout is cancelled first (`replace-rollout.ts`).
 *
 * Both are also dated at the start of the command. Timestamps therefore order deployments as they do without `retain`, and
 * a deployment that finds a later one fails as superseded.
 */
import { ownTreeOf, readManifest } from "../../../core/index/retain-manifest.ts";
import type { IndexBody } from "../../../core/index/builder.ts";
import { isSameTree } from "../../../core/index/trees/same-tree.ts";
import { inheritedExpiryOf } from "../../survey/expiry-plan.ts";
import {
  latestCancellationOf,
  servedImageOf,
  mergeReleaseHistories,
  type ClusterVersion,
  newestReleaseIn,
} from "../../survey/release-history.ts";
import type { SurveyedServer } from "../../survey/survey.ts";
import { isConflict } from "../../upload/replace-outcome.ts";
import {
  type BaseVersion,
  type FailedRead,
  isAbsent,
  isBeingRestored,
  isRollingOut,
  newestTimestampOf,
} from "../../update/read-base.ts";
import { replacedVersionOf, type ReplaceResult } from "../../update/replace.ts";
import { checkSigner } from "../checks.ts";
import { UNKNOWN_SIGNER } from "../history.ts";
import { findPrecedingTimestamp } from "../observe.ts";
import type { RetainResult } from "../outcome.ts";
import { type DeploymentRun, wallTime } from "../request.ts";
import { hasRejectedRelease, planRetainedImages, requiresApproval } from "./retain-base.ts";
import {
  type Deployment,
  isLaterCommand,
  notifyOnce,
  redo,
  retainedNoticeOf,
  switchServers,
  observe,
  type Progress,
  type RetainSettings,
  targetOf,
  upload,
  surveyRequestOf,
} from "./step-io.ts";
import { findRunningRollout } from "../../survey/running-rollout.ts";
import { replaceRollout, watchUntilServed } from "./replace-rollout.ts";
import { type MissingBase, readMissingBase } from "./missing-base.ts";
import { imageIdOf, type RetainPlan } from "./retain-plan.ts";
import { currentTime, sleep, type UpdateRoutine, remainingTime, runTask } from "../../update/routine.ts";
import { buildRefOf } from "../../../core/model/origin.ts";
import { buildIdOfTree, buildIdOf } from "../build-ids.ts";
import { rollbackTimestampOf } from "../../../reconciliation/version-role.ts";
import { lineageOf } from "../lineage.ts";
import { TAKEN_BACK } from "../../outcome/failures.ts";
import { splitServers } from "../../records/commands.ts";
import { awaitReplacedBuild, findContinuedUpload } from "./replaced-build.ts";

/** How many times a deployment starts again because other changes came first. */
const REDOS_MAX = 100;
const REREADS_MAX = 3;
const POLL_MS = 100;
const POLL_MS_MAX = 2_000;
const WAIT_NOTICE_DELAY_MS = 3_000;
/** The wait for another client's first version is short, because that client may have been interrupted. */
const FIRST_VERSION_WAIT_MS = 5_000;
const ROLLBACK_INTERIM_MS = 60_000;
export function* deployWithRetention(
  command: DeploymentRun,
  settings: RetainSettings,
): UpdateRoutine<RetainResult> {
  const view = settings.view?.responding.length === 0 ? undefined : settings.view;
  const run: Deployment = {
    settings,
    command,
    view,
    build: ownTreeOf(settings.build),
    buildRef: buildRefOf(buildIdOfTree(settings.build), settings.job.record),
    precededBy: view === undefined ? null : (findPrecedingTimestamp(command, view) ?? 0),
    // A rollback leaves time to sign its target again instead.
    assetsDeadline: settings.isDerived
      ? (yield* currentTime()) + Math.min(ROLLBACK_INTERIM_MS, (yield* remainingTime(command.deadline)) / 2)
      : command.deadline,
    signedAt: 0,
    original: null,
    approved: new Set(),
    notified: new Set(),
    redosLeft: settings.job.oldImage === null ? REDOS_MAX : 0,
    rereadsLeft: REREADS_MAX,
    baseExpiry: undefined,
    interim: null,
    replaced: null,
    superseded: null,
    damaged: null,
    hasCancelled: false,
  };
  const ended = yield* runSteps(run);
  // The later version may have been made from our build, so the build must not be reported as undeployed.
  if (ended.kind === "overtaken" && run.replaced?.outcome.kind === "redo") {
    const result = { ...run.replaced, outcome: { ...run.replaced.outcome, kind: "superseded" } } as const;
    return { kind: "uploaded", step: "next", result };
  }
  if (ended.kind === "uploaded" && ended.step === "next")
    return { ...ended, result: yield* awaitReplacedBuild(run, ended.result) };
  const isFinal = "current" in ended || (ended.kind === "uploaded" && "by" in ended.result.outcome);
  if (!settings.isDerived || isFinal) return ended;
  return { kind: "resign_instead", newest: Math.max(run.precededBy ?? 0, run.signedAt) };
}

function* runSteps(run: Deployment): UpdateRoutine<RetainResult> {
  const { command, settings } = run;
  let servers: readonly SurveyedServer[] = [];
  for (let pollMs = POLL_MS; ;) {
    if ((yield* currentTime()) >= run.assetsDeadline && run.view !== undefined)
      return { kind: "deadline", servers };
    const progress = yield* settings.dropsRetained ? replaceEverything(run) : advance(run);
    if (progress.kind !== "again" && progress.kind !== "wait") return progress as RetainResult;
    ({ servers } = progress);
    const elapsedMs = (yield* currentTime()) - command.start;
    if (command.start + elapsedMs >= run.assetsDeadline) return { kind: "deadline", servers };
    if (progress.kind === "again") continue;
    if (elapsedMs >= WAIT_NOTICE_DELAY_MS) notifyOnce(run, { kind: "awaiting_servers", servers });
    yield* sleep(pollMs);
    pollMs = Math.min(2 * pollMs, POLL_MS_MAX);
  }
}

/** Reads the current version, and takes the next step on top of it. */
function* advance(run: Deployment): UpdateRoutine<Progress> {
  const { settings, build, approved } = run;
  const { base, servers } = yield* observe(run);
  const continued = findContinuedUpload(run, servers);
  if (continued !== null) return { kind: "uploaded", step: "next", result: continued };
  // Only a survey can show that no other server has the files that one is restoring.
  if (!base.ok && (!isAbsent(base) || (isBeingRestored(base) && servers.length === 0)))
    return { kind: "unreadable", error: base };
  const current = base.ok ? base.index.image : null;
  const { oldImage } = settings.job;
  if (oldImage !== null && current !== oldImage && !approved.has(current))
    return { kind: "mismatch", current };
  run.precededBy ??= base.ok ? newestTimestampOf(base.provenance) : null;
  if (
    isLaterCommand(run, latestCancellationOf(servers), false) &&
    !isLive(build, base) &&
    !isBaseUndone(run, servers)
  )
    return { kind: "overtaken", current };
  const rollout = findRunningRollout(servers);
  if (rollout !== null) {
    const progress = yield* replaceRollout(run, rollout, base.ok ? base : null, servers);
    if (progress !== null) return progress;
    const missing = yield* readMissingBase(run.command, servers);
    if (missing !== null) return yield* replaceMissingVersion(run, missing);
    notifyOnce(run, { kind: "base_unusable", cause: "unverified", image: rollout.image });
    return yield* replaceEverything(run);
  }
  if (!base.ok) return yield* deployFirstVersion(run, servers, isBeingRestored(base));
  const { image } = base.index;
  const now = yield* wallTime(run.command);
  run.baseExpiry = inheritedExpiryOf("assets", servers, image, now);
  const { plan, notices, cause } = planRetainedImages(settings, build, base, servers, now);
  if (!plan.isSameBuild && isOvertaken(run, base, servers, plan)) {
    // The role of the signature decides, and is unknown if another job has signed between the read and the survey.
    const isListed = listedSignatureOf(base, servers) !== undefined;
    return !isListed && run.rereadsLeft-- > 0
      ? { kind: "wait", servers: [] }
      : { kind: "overtaken", current };
  }
  // The rollout's files are still being uploaded, or its canaries have passed and the other servers are switching.
  const { hasCanaryPlan, arriving } = base.provenance;
  if (hasCanaryPlan && !settings.isDerived && (arriving?.hasSource === true || isRollingOut(servers, image)))
    return { kind: "wait", servers: [] };
  if (cause === null && !approved.has(image)) {
    const version = { ...(yield* run.command.host.identifyBase(settings.place, base)), image };
    const refusal = yield* checkSigner(run.command, settings.place, version);
    if (refusal !== null) return refusal;
  }
  // `deployWithRetention` turns this into `resign_instead` for a rollback.
  if (cause === "block_size") return { kind: "block_size", blockBytes: base.index.blockBytes };
  run.original ??= base.index;
  approved.add(image);
  for (const notice of notices) notifyOnce(run, notice);
  const missing = cause === "unverified" ? yield* readMissingBase(run.command, servers) : null;
  if (missing !== null) return yield* replaceMissingVersion(run, missing);
  if (cause !== null) return yield* replaceEverything(run);
  const replaced = replacedVersionOf(base);
  if (plan.isSameBuild) return yield* switchServers(run, plan.next, base, replaced);
  if (run.damaged === image) {
    notifyOnce(run, { kind: "interim_skipped" });
    return yield* switchServers(run, plan.next, base, replaced);
  }

  const outdated = servers.filter((server) => hasRejectedRelease(server, servers, image));
  if (outdated.length > 0) notifyOnce(run, { kind: "servers_skipped", servers: outdated });
  const hasFiles = (server: SurveyedServer): boolean =>
    servedImageOf(server) !== null || isInstalling(server);
  const serving = servers.filter((server) => hasFiles(server) && !outdated.includes(server));
  const lagging = serving.filter((server) => servedImageOf(server) !== image);
  if (plan.addsAssets || (run.interim === null && (plan.interim !== null || lagging.length > 0)))
    return yield* publishAssets(run, plan, base, serving);
  return (
    (yield* awaitLaggingServers(run, base, lagging)) ?? (yield* switchServers(run, plan.next, base, replaced))
  );
}

function isLive(build: IndexBody, base: BaseVersion | FailedRead): boolean {
  return base.ok && isSameTree(ownTreeOf(base.index), build);
}

/** Returns true if a command that started later than ours has signed the current version. */
function isOvertaken(
  run: Deployment,
  base: BaseVersion,
  servers: readonly SurveyedServer[],
  plan: RetainPlan,
): boolean {
  const [{ index }, timestamp, role] = [
    base,
    base.provenance.timestamp ?? 0,
    listedSignatureOf(base, servers)?.role,
  ];
  if (run.approved.has(index.image) && timestamp <= run.signedAt) return false;
  // The other job may have the same build. If not, it still builds on ours, because our next timestamp is a tie with its own.
  if (role === "assets" && plan.interim === null) return false;
  if (isBaseUndone(run, servers)) return false;
  const mayBeTie = readManifest(index) !== null && role !== "cancel" && role !== "restore";
  return isLaterCommand(run, timestamp, mayBeTie);
}

/**
 * Returns true if `--rollback-on-failure` has cancelled our interim image because of the build in it, so that we start again.
 * Its cancellation restores another build, and belongs to a command that started before ours.
 */
function isBaseUndone(run: Deployment, servers: readonly SurveyedServer[]): boolean {
  const { signedAt, original, approved, precededBy } = run;
  const { releases, builds } = lineageOf(servers);
  const newest = newestReleaseIn(releases);
  // The interim image does not have our latest signature if we have since offered the next image, or the other job has signed it too.
  const ours = releases.versions.filter(
    (each) => approved.has(each.image) && each.timestamp > (precededBy ?? Infinity),
  );
  return (
    newest !== null &&
    [{ timestamp: signedAt }, ...ours].some((each) => newest.timestamp === rollbackTimestampOf(each)) &&
    latestCancellationOf(servers) <= newest.timestamp &&
    original !== null &&
    buildIdOf(builds, newest.image) !== buildIdOfTree(original)
  );
}

function listedSignatureOf(
  { index, provenance }: BaseVersion,
  servers: readonly SurveyedServer[],
): ClusterVersion | undefined {
  return mergeReleaseHistories(servers).versions.find(
    ({ image, timestamp }) => image === index.image && timestamp === provenance.timestamp,
  );
}

/** A server that is installing a version can have the files in place before it reports them. */
function isInstalling({ holdings }: SurveyedServer): boolean {
  return holdings.some(({ state }) => state === "downloading");
}

/** Deploys the build in one step, unless the path turns out to have a version, or is about to get one. */
function* deployFirstVersion(
  run: Deployment,
  servers: readonly SurveyedServer[],
  isRestoring: boolean,
): UpdateRoutine<Progress> {
  // An entry point that has just joined the cluster does not have the path yet.
  const empty = servers.filter((server) => servedImageOf(server) === null);
  if (empty.length < servers.length) return { kind: "wait", servers: empty };
  const installing = servers.filter(isInstalling);
  const restores = isRestoring ? installing.flatMap(({ holdings }) => holdings) : [];
  const isEarly = (yield* currentTime()) - run.command.start < FIRST_VERSION_WAIT_MS;
  if ((installing.length > 0 && isEarly) || restores.some(({ hasSource }) => hasSource !== false))
    return { kind: "wait", servers: [] };
  const missing = yield* readMissingBase(run.command, servers);
  if (missing !== null) return yield* replaceMissingVersion(run, missing);
  // An older server reveals a missing version only while it tries to restore it.
  const image = restores[0]?.image;
  if (image !== undefined) notifyOnce(run, { kind: "base_unusable", cause: "deleted", image });
  else if (installing.length > 0) notifyOnce(run, { kind: "servers_skipped", servers: installing });
  return yield* replaceEverything(run);
}

/**
 * Uploads the interim image, and switches at once if every server in `serving` has confirmed it. Without new assets, it
 * uploads the base again, which makes a lagging server retry that version or report why it cannot.
 */
function* publishAssets(
  run: Deployment,
  plan: RetainPlan,
  base: BaseVersion,
  serving: readonly SurveyedServer[],
): UpdateRoutine<Progress> {
  const replaced = replacedVersionOf(base);
  const nextImage = requiresApproval(serving) ? { nextImage: imageIdOf(plan.next) } : {};
  const tree = plan.interim ?? base.index;
  const watch = run.hasCancelled ? watchUntilServed(run, imageIdOf(tree)) : null;
  const result = yield* upload(run, "interim", tree, { ...replaced, ...nextImage, watcher: watch?.watcher });
  if (watch?.isServed === true) return { kind: "again", servers: [] };
  const { outcome, image, finished } = result;
  if (outcome.kind === "redo") return redo(run, base);
  const holders = new Set(finished?.holders?.map(({ machine }) => machine));
  // The upload also fails if only some servers refuse it. The next round decides whether they matter.
  const isLive = outcome.kind === "made" || (outcome.kind === "failed" && holders.size > 0);
  if (!isLive && hasNoSource(result) && !run.settings.isDerived) {
    run.damaged = base.index.image;
    return { kind: "again", servers: [] };
  }
  const mayBeCancelled = result.refusals.some((reason) => reason === TAKEN_BACK || isConflict(reason));
  if (!isLive && mayBeCancelled && run.redosLeft > 0) {
    const { responding } = splitServers(yield* runTask("survey", surveyRequestOf(run, yield* targetOf(run))));
    if (isBaseUndone(run, responding)) return redo(run, base);
  }
  if (!isLive || image === null) return { kind: "uploaded", step: "interim", result };
  run.interim = { result, endedAt: yield* currentTime() };
  const unconfirmed = serving.filter(({ machine }) => !holders.has(machine));
  if (serving.length === 0 || unconfirmed.length > 0 || run.interim.endedAt >= run.command.deadline) {
    run.superseded = image === base.index.image ? null : base;
    return { kind: "again", servers: unconfirmed };
  }
  const newest = finished?.offer?.timestamp ?? replaced.newest ?? 0;
  return yield* switchServers(run, plan.next, base, { ...replaced, image, newest });
}

/** Decides about the servers that do not serve the build's assets yet. Returns null if the others may switch. */
function* awaitLaggingServers(
  run: Deployment,
  { index, provenance }: BaseVersion,
  lagging: readonly SurveyedServer[],
): UpdateRoutine<Progress | null> {
  if (lagging.length === 0 || run.interim === null) return null;
  const { result, endedAt } = run.interim;
  const refusals = result.finished?.missing?.filter(
    ({ refusal }) => refusal !== null && !isConflict(refusal),
  );
  const awaited = lagging.filter(
    (server) => refusals?.some(({ machine }) => machine === server.machine) !== true,
  );
  // If the upload succeeded despite a refusal, the user's success rules tolerate that server.
  if (awaited.length < lagging.length && result.outcome.kind !== "made")
    return { kind: "uploaded", step: "interim", result };
  // With `--confirm majority`, the upload can end before a slow hook does.
  const rejecting = awaited.filter(
    ({ refused }) => refused?.image === index.image && refused.timestamp === provenance.timestamp,
  );
  if (rejecting.length > 0) return { kind: "rejected", servers: rejecting };
  const isSkipping = (yield* currentTime()) - endedAt >= laggingWaitMsOf(run);
  if (awaited.length > 0 && !isSkipping) return { kind: "wait", servers: awaited };
  notifyOnce(run, { kind: "servers_skipped", servers: lagging });
  return null;
}

/** Returns how long to wait, after the interim upload, for a reachable server before the others switch without it. */
function laggingWaitMsOf({ settings, command }: Deployment): number {
  const { confirm, earlyMs } = command.request;
  if (settings.isDerived) return 0; // The interim upload has already waited.
  // With `--confirm N`, `majority` or `auto`, the user has chosen not to depend on every server.
  return confirm === null || confirm === "all" ? Infinity : earlyMs;
}

function hasNoSource({ refusals }: ReplaceResult): boolean {
  return refusals.length > 0 && refusals.every((each) => each === "cluster_abort_no_file_source");
}

/**
 * Deploys the build in one step over a version whose files are missing, and retains its assets unless they are lost too.
 * The upload is not conditional on that version, because no voter counts it.
 */
function* replaceMissingVersion(run: Deployment, missing: MissingBase): UpdateRoutine<RetainResult> {
  const [{ command, settings, build }, { version, read, servers }] = [run, missing];
  const { image } = version;
  if (read.ok) {
    const { plan, notices, cause } = planRetainedImages(
      settings,
      build,
      read,
      servers,
      yield* wallTime(command),
    );
    for (const notice of notices) notifyOnce(run, notice);
    if (cause !== null) return yield* replaceEverything(run);
    const [signer = UNKNOWN_SIGNER] = yield* command.host.identify(settings.place, [version]);
    const refusal = yield* checkSigner(command, settings.place, { ...signer, image });
    if (refusal !== null) return refusal;
    if (plan.addsAssets) notifyOnce(run, { kind: "interim_skipped" });
    const { entryPoints } = yield* targetOf(run);
    const replaced = { image: settings.job.oldImage, arriving: null, newest: version.timestamp, entryPoints };
    const result = yield* upload(run, "next", plan.next, replaced, {});
    const isMade = result.outcome.kind === "made";
    if (isMade) notifyOnce(run, retainedNoticeOf(read.index, plan.next));
    if (isMade || !hasNoSource(result)) return { kind: "uploaded", step: "next", result };
  }
  notifyOnce(run, { kind: "base_unusable", cause: "deleted", image });
  return yield* replaceEverything(run);
}

/** Deploys the build in one step, and retains nothing. */
function* replaceEverything(run: Deployment): UpdateRoutine<RetainResult> {
  const { settings, build } = run;
  const { entryPoints } = yield* targetOf(run);
  const { plan, notices } = planRetainedImages(settings, build, null, [], 0);
  for (const notice of notices) notifyOnce(run, notice);
  const replaced = { image: settings.job.oldImage, arriving: null, entryPoints };
  return { kind: "uploaded", step: "next", result: yield* upload(run, "next", plan.next, replaced, {}) };
}
