/**
 * Deploys a build with `retain`, so that no page ever refers to an asset that a reachable server does not serve.
 *
 *   read the base -> plan -> interim image -> wait until every reachable server serves it -> next image
 *         ^                        |                                                          |
 *         '------------------------'-------------- another change came first ----------------'
 *
 * Both uploads are conditional changes, so concurrent deployments build on each other. Each step is decided from what the
 * servers serve, so the same command also completes the work of a client that died between the steps.
 */
import type { IndexBody } from "../../../core/index/builder.ts";
import { ownTreeOf, type RetainPolicy } from "../../../core/index/retain-manifest.ts";
import type { ImageId, MonoMs } from "../../../core/model/ids.ts";
import { annotationsOf, type DeploymentFields } from "../../../core/model/record.ts";
import { inheritedExpiryOf } from "../../survey/expiry-plan.ts";
import { ROLLOUT_SURVEY_TIMEOUT_MS } from "../../survey/release-plan.ts";
import { servedImageOf } from "../../survey/release-history.ts";
import type { SurveyedServer } from "../../survey/survey.ts";
import { isConflict } from "../../upload/replace-outcome.ts";
import type { UploaderConfig, UploadJob } from "../../upload/uploader.ts";
import { type BaseVersion, type FailedRead, isRollingOut, readNextBase } from "../../update/read-base.ts";
import {
  type ReplacedVersion,
  replacedVersionOf,
  type ReplaceResult,
  type ReplaceSettings,
  type ReplaceSource,
  replaceAnyVersion,
  replaceVersion,
} from "../../update/replace.ts";
import { hasRejectedRelease, planRetainedImages, type PlanNotice, requiresApproval } from "./retain-base.ts";
import { imageIdOf, type RetainPlan } from "./retain-plan.ts";
import {
  awaitTask,
  currentTime,
  runTask,
  sleep,
  startTask,
  type UpdateRoutine,
} from "../../update/routine.ts";

/** How many times a deployment starts again because other changes came first. */
const REDOS_MAX = 100;
const POLL_MS = 100;
const POLL_MS_MAX = 2_000;
const WAIT_NOTICE_DELAY_MS = 3_000;
/** The wait for another client's first version is short, because that client may have been interrupted. */
const FIRST_VERSION_WAIT_MS = 5_000;
/** A rollback is an emergency tool, so it waits only this long for an index, or for a server that is behind. */
export const ROLLBACK_WAIT_MS = 5_000;
const ROLLBACK_INTERIM_RULES = {
  confirm: null,
  earlyMs: ROLLBACK_WAIT_MS,
  earlyHosts: 1,
  earlyShare: 0,
  deadlineMs: 60_000,
};

export type RetainSettings = ReplaceSettings &
  Pick<UploaderConfig, "confirm" | "earlyMs"> &
  Pick<UploadJob, "role" | "inheritedExpiry"> & {
    readonly policy: RetainPolicy;
    /** If true, nothing is retained from the current version, and the build is deployed in one step. */
    readonly dropsRetained: boolean;
    /** True if the build comes from a kept version, as in a rollback. */
    readonly isDerived: boolean;
    /** The only image that may be replaced, or null. */
    readonly oldImage: ImageId | null;
    /** With `oldImage`: an equal image that another client has deployed is a conflict, not a success. */
    readonly isExclusive?: boolean;
    /** The steps of a canary rollout, and its fallback if the current version is not used as the base. */
    readonly canary: UploadJob["canary"];
    /** The record of the last step. */
    readonly record?: DeploymentFields;
    /** True if the user accepts success on a minority of the servers. */
    readonly withoutMajority: boolean;
    /** The Unix time in milliseconds at which the routine starts. */
    readonly startedAt: number;
  };

export type RetainStep = "interim" | "next";

export type RetainNotice =
  | PlanNotice
  | { readonly kind: "awaiting_servers" | "servers_skipped"; readonly servers: readonly SurveyedServer[] };

/** The caller's part of a deployment. `Exit` is its own reason for ending without an upload. */
export type RetainStrategy<Exit> = {
  /** Decides whether the user may sign the files of a version. Returns null if so. */
  checkBase(base: BaseVersion): UpdateRoutine<Exit | null>;
  /** Returns the upload of a planned image. It is called just before that upload starts. */
  sourceOf(tree: IndexBody, step: RetainStep): ReplaceSource;
  notify(notice: RetainNotice): void;
};

export type RetainResult<Exit> =
  | { readonly kind: "unreadable"; readonly error: FailedRead }
  | { readonly kind: "mismatch"; readonly current: ImageId | null }
  | { readonly kind: "exit"; readonly exit: Exit }
  /** No server has switched. `servers` are those that did not serve the build's assets in time, if that was the cause. */
  | { readonly kind: "deadline"; readonly servers: readonly SurveyedServer[] }
  /** No server has switched, because the `check` hook of these servers has rejected the interim image. */
  | { readonly kind: "rejected"; readonly servers: readonly SurveyedServer[] }
  /**
   * The assets of a derived build could not be deployed first, and no other deployment has won. The caller signs the kept
   * image again instead, without a condition, because some servers may have the interim image by now.
   */
  | { readonly kind: "resign_instead" }
  /** The last upload. If it is the interim image, it has failed, and no server has switched. */
  | { readonly kind: "uploaded"; readonly step: RetainStep; readonly result: ReplaceResult };

/** The state of a running deployment. */
type Deployment<Exit> = {
  readonly settings: RetainSettings;
  readonly build: IndexBody;
  readonly strategy: RetainStrategy<Exit>;
  readonly start: MonoMs;
  /** The images that we have uploaded, or whose signer has been checked. */
  readonly approved: Set<ImageId | null>;
  readonly notified: Set<RetainNotice["kind"]>;
  redosLeft: number;
  /** The expiry of the latest base. The interim image has its build, and a failed rollout returns to that. */
  baseExpiry: number | undefined;
  /** Our latest upload of an interim image. */
  interim: { readonly result: ReplaceResult; readonly endedAt: MonoMs } | null;
  /** A version that is known to have been replaced, so that the next read must not settle for it. */
  superseded: BaseVersion | null;
};

/** The result of one round. `again` reads the base at once, and `wait` after a pause. */
type Progress<Exit> =
  | RetainResult<Exit>
  | { readonly kind: "again" | "wait"; readonly servers: readonly SurveyedServer[] };

export function* deployWithRetention<Exit>(
  settings: RetainSettings,
  scanned: IndexBody,
  strategy: RetainStrategy<Exit>,
): UpdateRoutine<RetainResult<Exit>> {
  const ended = yield* runSteps(settings, scanned, strategy);
  const isFinal =
    ended.kind === "mismatch" ||
    (ended.kind === "uploaded" && (ended.step === "next" || "by" in ended.result.outcome));
  return settings.isDerived && !isFinal ? { kind: "resign_instead" } : ended;
}

function* runSteps<Exit>(
  settings: RetainSettings,
  scanned: IndexBody,
  strategy: RetainStrategy<Exit>,
): UpdateRoutine<RetainResult<Exit>> {
  const run: Deployment<Exit> = {
    settings,
    build: ownTreeOf(scanned), // A directory that `ciruela get` wrote has a manifest of its own.
    strategy,
    start: yield* currentTime(),
    approved: new Set(),
    notified: new Set(),
    redosLeft: settings.oldImage === null ? REDOS_MAX : 0,
    baseExpiry: undefined,
    interim: null,
    superseded: null,
  };
  if (settings.dropsRetained) return yield* replaceEverything(run);
  for (let pollMs = POLL_MS; ; ) {
    const progress = yield* advance(run);
    if (progress.kind !== "again" && progress.kind !== "wait") return progress as RetainResult<Exit>;
    const { servers } = progress;
    const elapsedMs = (yield* currentTime()) - run.start;
    if (elapsedMs >= settings.deadlineMs) return { kind: "deadline", servers };
    if (progress.kind === "again") continue;
    if (elapsedMs >= WAIT_NOTICE_DELAY_MS) notifyOnce(run, { kind: "awaiting_servers", servers });
    yield* sleep(pollMs);
    pollMs = Math.min(2 * pollMs, POLL_MS_MAX);
  }
}

/** Reads the current version, and takes the next step on top of it. */
function* advance<Exit>(run: Deployment<Exit>): UpdateRoutine<Progress<Exit>> {
  const { settings, build, approved } = run;
  const { base, servers } = yield* observe(run);
  if (!base.ok && base.code !== "nothing_there") return { kind: "unreadable", error: base };
  const current = base.ok ? base.index.image : null;
  if (settings.oldImage !== null && current !== settings.oldImage && !approved.has(current))
    return { kind: "mismatch", current };
  if (!base.ok) return yield* deployFirstVersion(run, servers);
  const { image } = base.index;
  const now = settings.startedAt + (yield* currentTime()) - run.start;
  run.baseExpiry = inheritedExpiryOf("assets", servers, image, now);
  const { plan, notices, cause } = planRetainedImages(settings, build, base, servers, now);
  if (cause === "unverified" && isRollingOut(servers, image)) return { kind: "wait", servers: [] };
  const exit = cause !== null || approved.has(image) ? null : yield* run.strategy.checkBase(base);
  if (exit !== null) return { kind: "exit", exit };
  approved.add(image);
  for (const notice of notices) notifyOnce(run, notice);
  if (cause !== null) return yield* replaceEverything(run);
  const replaced = replacedVersionOf(base);
  if (plan.isSameBuild) return yield* switchServers(run, plan, base, replaced);

  const outdated = servers.filter((server) => hasRejectedRelease(server, servers, image));
  if (outdated.length > 0) notifyOnce(run, { kind: "servers_skipped", servers: outdated });
  const hasFiles = (server: SurveyedServer): boolean =>
    servedImageOf(server) !== null || isInstalling(server);
  const serving = servers.filter((server) => hasFiles(server) && !outdated.includes(server));
  const lagging = serving.filter((server) => servedImageOf(server) !== image);
  if (plan.addsAssets || (run.interim === null && (plan.interim !== null || lagging.length > 0)))
    return yield* publishAssets(run, plan, base, serving);
  return (
    (yield* awaitLaggingServers(run, base, lagging)) ?? (yield* switchServers(run, plan, base, replaced))
  );
}

/** A server that is installing a version can have the files in place before it reports them. */
function isInstalling({ holdings }: SurveyedServer): boolean {
  return holdings.some(({ state }) => state === "downloading");
}

/** Deploys the build in one step, unless the path turns out to have a version, or is about to get one. */
function* deployFirstVersion<Exit>(
  run: Deployment<Exit>,
  servers: readonly SurveyedServer[],
): UpdateRoutine<Progress<Exit>> {
  // An entry point that has just joined the cluster does not have the path yet.
  const empty = servers.filter((server) => servedImageOf(server) === null);
  if (empty.length < servers.length) return { kind: "wait", servers: empty };
  const installing = servers.filter(isInstalling);
  if (installing.length > 0) {
    if ((yield* currentTime()) - run.start < FIRST_VERSION_WAIT_MS) return { kind: "wait", servers: [] };
    notifyOnce(run, { kind: "servers_skipped", servers: installing });
  }
  return yield* replaceEverything(run);
}

/** Returns the current version, and the responding servers that are configured for its path. */
function* observe<Exit>(
  run: Deployment<Exit>,
): UpdateRoutine<{ readonly base: BaseVersion | FailedRead; readonly servers: readonly SurveyedServer[] }> {
  const request = { entryPoints: run.settings.entryPoints, deadlineMs: ROLLOUT_SURVEY_TIMEOUT_MS };
  // The history pages suffice if every server has one, and serves the base. That halves the requests.
  const survey = yield* startTask("survey", { ...request, holdings: false });
  const base = yield* readNextBase(run.settings, run.superseded);
  run.superseded = null;
  const relevant = (all: readonly SurveyedServer[]): readonly SurveyedServer[] =>
    all.filter(({ answered, isConfigured }) => answered && isConfigured !== false);
  const servers = relevant(yield* awaitTask(survey));
  // The read may have waited for a download or a rollout, and the survey then describes an earlier state.
  const isCurrent = (server: SurveyedServer): boolean =>
    base.ok && servedImageOf(server) === base.index.image && server.versions?.[0]?.isUnverified !== true;
  const isFresh = base.ok ? servers.length > 0 && servers.every(isCurrent) : base.code !== "nothing_there";
  return { base, servers: isFresh ? servers : relevant(yield* runTask("survey", request)) };
}

/**
 * Uploads the interim image, and switches at once if every server in `serving` has confirmed it. Without new assets, it
 * uploads the base again, which makes a lagging server retry that version or report why it cannot.
 */
function* publishAssets<Exit>(
  run: Deployment<Exit>,
  plan: RetainPlan,
  base: BaseVersion,
  serving: readonly SurveyedServer[],
): UpdateRoutine<Progress<Exit>> {
  const replaced = replacedVersionOf(base);
  const nextImage = requiresApproval(serving) ? { nextImage: imageIdOf(plan.next) } : {};
  const result = yield* upload(run, "interim", plan.interim ?? base.index, { ...replaced, ...nextImage });
  const { outcome, image, finished } = result;
  if (outcome.kind === "redo") return redo(run, base);
  const holders = new Set(finished?.holders?.map(({ machine }) => machine));
  // The upload also fails if only some servers refuse it. The next round decides whether they matter.
  const isLive = outcome.kind === "made" || (outcome.kind === "failed" && holders.size > 0);
  if (!isLive || image === null) return { kind: "uploaded", step: "interim", result };
  run.interim = { result, endedAt: yield* currentTime() };
  const unconfirmed = serving.filter(({ machine }) => !holders.has(machine));
  if (serving.length === 0 || unconfirmed.length > 0) {
    run.superseded = image === base.index.image ? null : base;
    return { kind: "again", servers: unconfirmed };
  }
  const newest = finished?.offer?.timestamp ?? replaced.newest ?? 0;
  return yield* switchServers(run, plan, base, { ...replaced, image, newest });
}

/** Decides about the servers that do not serve the build's assets yet. Returns null if the others may switch. */
function* awaitLaggingServers<Exit>(
  run: Deployment<Exit>,
  { index, origin }: BaseVersion,
  lagging: readonly SurveyedServer[],
): UpdateRoutine<Progress<Exit> | null> {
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
    ({ refused }) => refused?.image === index.image && refused.timestamp === origin.timestamp,
  );
  if (rejecting.length > 0) return { kind: "rejected", servers: rejecting };
  const isSkipping = (yield* currentTime()) - endedAt >= laggingWaitMsOf(run.settings);
  if (awaited.length > 0 && !isSkipping) return { kind: "wait", servers: awaited };
  notifyOnce(run, { kind: "servers_skipped", servers: lagging });
  return null;
}

/** Returns how long to wait, after the interim upload, for a reachable server before the others switch without it. */
function laggingWaitMsOf({ isDerived, confirm, earlyMs }: RetainSettings): number {
  if (isDerived) return 0; // The interim upload has already waited.
  // With `--confirm N` or `majority`, the user has chosen not to depend on every server.
  return confirm === null || confirm === "all" ? Infinity : earlyMs;
}

function* switchServers<Exit>(
  run: Deployment<Exit>,
  plan: RetainPlan,
  base: BaseVersion,
  replaced: ReplacedVersion,
): UpdateRoutine<Progress<Exit>> {
  const result = yield* upload(run, "next", plan.next, replaced);
  // A version that was rolled back has not lost a race, and must not be deployed again.
  const hasLostRace = result.outcome.kind === "redo" && result.refusals.every(isConflict);
  return hasLostRace ? redo(run, base) : { kind: "uploaded", step: "next", result };
}

/** Deploys the build in one step, and retains nothing. */
function* replaceEverything<Exit>(run: Deployment<Exit>): UpdateRoutine<RetainResult<Exit>> {
  const { settings, build } = run;
  const { oldImage, entryPoints } = settings;
  const { plan, notices } = planRetainedImages(settings, build, null, [], settings.startedAt);
  for (const notice of notices) notifyOnce(run, notice);
  const replaced = { image: oldImage, arriving: null, entryPoints };
  return { kind: "uploaded", step: "next", result: yield* upload(run, "next", plan.next, replaced, false) };
}

function redo<Exit>(run: Deployment<Exit>, superseded: BaseVersion): Progress<Exit> {
  run.redosLeft -= 1;
  run.interim = null;
  run.superseded = superseded;
  return { kind: "again", servers: [] };
}

/** @param isFallback true if `replaced` has the build's assets, so that a failed canary rollout must restore it */
function* upload<Exit>(
  run: Deployment<Exit>,
  step: RetainStep,
  tree: IndexBody,
  replaced: Omit<ReplacedVersion, "image"> &
    Pick<UploadJob, "nextImage"> & { readonly image: ImageId | null },
  isFallback = true,
): UpdateRoutine<ReplaceResult> {
  const { settings, redosLeft } = run;
  const { canary, withoutMajority, record = {} } = settings;
  const { image, nextImage } = replaced;
  const source = run.strategy.sourceOf(tree, step);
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
            ...(image && { base: image }),
          },
          ...(nextImage && { nextImage }),
          ...(settings.isDerived && { rules: ROLLBACK_INTERIM_RULES }),
        } as const)
      : ({
          withoutMajority: withoutMajority ? "conditional" : "conditional_on_most",
          record,
          role: settings.role ?? (settings.isDerived ? "restore" : "deploy"),
          inheritedExpiry: settings.inheritedExpiry,
          isExclusive: settings.oldImage !== null && settings.isExclusive === true,
          ...(canary && {
            canary: isFallback ? { ...canary, before: image, beforeExpires: run.baseExpiry } : canary,
          }),
        } as const);
  const result =
    image === null
      ? yield* replaceAnyVersion(settings, { ...source, ...options })
      : yield* replaceVersion(settings, source, { ...replaced, image }, { ...options, redosLeft });
  run.approved.add(result.image);
  return result;
}

function notifyOnce<Exit>({ notified, strategy }: Deployment<Exit>, notice: RetainNotice): void {
  if (!notified.has(notice.kind)) strategy.notify(notice);
  notified.add(notice.kind);
}
