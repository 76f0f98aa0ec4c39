/**
 * A model of one path, as the manual describes it to a user: docs/versions.md, docs/reference/retain.md and
 * docs/reference/records.md. It knows builds and commands, and no timestamps, image IDs or messages.
 */
import type { ExemptionLog, ReportedExemption } from "../../invariants/exemptions.ts";
import { type CommandOperation, isInterruption } from "./operations.ts";

/** The content of each file, by its name. */
export type Files = Readonly<Record<string, string>>;

/**
 * A retained file is `due` until its period ends, and `expired` until the next deployment with `retain` removes it. Under a
 * policy, it is first `overdue` for one such deployment. An `unspecified` one may stay or go.
 */
type Retention = "due" | "overdue" | "expired" | "unspecified";

type PathEvent = "deployed" | "assets" | "rejected" | "rollback" | "cancelled" | "removed";

type Release = {
  readonly files: Files;
  /** The number of its commit, or null after `patch`. */
  readonly commit: number | null;
  /** After `patch`, the build that was changed. */
  readonly root?: Release;
  /** Its position among the deployments. A rollback does not change it. */
  readonly order: number;
  /** The number of changes to the path before it last went live. */
  liveSince?: number;
  /** Null unless the version was deployed with `retain`. */
  retained: Map<string, Retention> | null;
  /** The assets of the build that this one replaced. Their period has only just started, so they need no first step. */
  outgoing?: readonly string[];
  expires: boolean;
  /** The number of deployments before the deletion that followed its last time live. */
  deletedAfter?: number | undefined;
  /** The latest earlier deployment of the build without an expiry. */
  permanent?: Release | undefined;
  /** True if the build was deployed without `retain`. Deploying it with `retain` is then a new upload. */
  readonly isPlain?: boolean;
  /** True if the client has not confirmed the version, because it was killed or has failed. */
  isUnconfirmed?: boolean;
  isByColleague: boolean;
  hasRevokedApproval?: boolean;
  /** The state to which a revocation returns, if the colleague has added assets. */
  withoutColleague?: Pick<Release, "retained" | "health"> | undefined;
  /** An `unverified` version has failed or was stopped on its canary, which had nothing to return to. */
  health: "healthy" | "unhealthy" | "unverified";
};

/** `statuses` are the exit statuses that the manual allows. */
export type Prediction = {
  readonly statuses: readonly number[];
  readonly warning?: string;
  /** Whether the command warns that it is ambiguous. */
  readonly isAmbiguous?: boolean;
  /** The exemptions that the prediction relies on, whose warnings the command must print. */
  readonly reported?: readonly ReportedExemption[];
};
/** `resume` predicts the end of a command that is interrupted. */
export type DeploymentPrediction = Prediction & { readonly resume?: () => Prediction };
/** A server has exactly these files, and may have the `optional` ones. */
export type ServedFiles = { readonly files: Files; readonly optional: readonly string[] };
export type ClusterConditions = {
  /** The number of servers, including one that is down. */
  readonly servers: number;
  readonly hasServerDown: boolean;
  readonly needsApproval: boolean;
};

const [OK, FAILED, EITHER] = [{ statuses: [0] }, { statuses: [3] }, { statuses: [0, 3] }];

/** Each asset has its own name as its content. */
export function buildOf(number: number): Files {
  const assets = [`assets/${number}.js`, `assets/${number}.map`].map((name) => [name, name]);
  return { "index.html": `page ${number}`, number: `${number}`, ...Object.fromEntries(assets) };
}

const COMMIT_DIGITS = 40;

export function commitOfBuild(number: number): string {
  return `${number}`.padEnd(COMMIT_DIGITS, "c");
}

const assetsOf = (files: Files): readonly string[] =>
  Object.keys(files).filter((name) => name.startsWith("assets/"));
const isSameBuild = (a: Files, b: Files): boolean =>
  Object.keys({ ...a, ...b }).every((name) => a[name] === b[name]);

const unspecified = (retained: Release["retained"]): readonly (readonly [string, Retention])[] =>
  Array.from(retained?.keys() ?? [], (name) => [name, "unspecified"]);

export class PathModel {
  readonly #conditions: ClusterConditions;
  readonly #exemptions: ExemptionLog;
  #live: Release | null = null;
  /** The earlier versions that `rollback` considers, newest first. */
  #kept: Release[] = [];
  /** The version that `release retry` deploys. */
  #failed: Release | null = null;
  /** The last thing that happened to the path, and a count of those events. */
  #latest: PathEvent = "deployed";
  #changes = 0;
  #changesBeforeRemoval = -1;
  #isRejectionLast = false;
  /** The kept versions that `rollback` skips once the path is used again. */
  #deleted: readonly Release[] = [];
  /** The versions that `rollback` skips for that reason, newest first, until one from before their deletion is restored. */
  #hidden: readonly Release[] = [];
  #isColleagueRevoked = false;
  /** The version whose expiry has last removed the path. */
  #expired: Release | null = null;
  /** Every build that the servers know by name, and the number of deployments that have started. */
  readonly #deployed: Release[] = [];
  #deployments = 0;
  /** The build whose assets were added last. */
  #coming: Release | null = null;

  constructor(conditions: ClusterConditions, exemptions: ExemptionLog) {
    this.#exemptions = exemptions;
    this.#conditions = conditions;
  }

  /** Returns null if the server does not have the path. */
  servedBy(isCanary: boolean): ServedFiles | null {
    const live = this.#live;
    if (live === null || (live.health === "unverified" && !isCanary)) return null;
    this.#exemptions.excuse("first_canary_stays", live.health === "unverified");
    const retained = [...(live.retained ?? [])];
    const due = retained.flatMap(([name, state]) => (state === "due" ? [[name, name]] : []));
    return { files: { ...Object.fromEntries(due), ...live.files }, optional: retained.map(([name]) => name) };
  }

  /** Returns the files that `rollback` would restore, or null if it would fail. */
  rollbackTarget(): Files | null {
    return this.#chooseRollback()?.files ?? null;
  }

  liveCommit(): number | null {
    return this.#live?.commit ?? null;
  }

  /** Returns true if a cancellation has a version to return to. */
  hasHealthyVersion(): boolean {
    return this.#live?.health === "healthy" && !this.#isRevoked(this.#live);
  }

  isExpiring(): boolean {
    return this.#live?.expires === true;
  }

  /** Returns a retained script, which `patch` can write again. */
  retainedScript(): string | undefined {
    return [...(this.#live?.retained?.keys() ?? [])].findLast((name) => name.endsWith(".js"));
  }

  /** Returns false if a server that has missed the live version cannot get it, or one that has missed an expiry keeps its files. */
  canCatchUp(): boolean {
    const [log, served] = [this.#exemptions, this.servedBy(false) && this.#live];
    const missed = served === null && this.#conditions.hasServerDown ? this.#expired : null;
    return !(
      log.excuse("expiry_of_missed_version", missed?.isUnconfirmed === true) ||
      log.excuse("deletion_not_permitted", this.#isRevoked(missed)) ||
      log.excuse("revoked_version_not_fetched", this.#isRevoked(served)) ||
      log.excuse("revoked_approval_not_fetched", served?.hasRevokedApproval === true)
    );
  }

  /** Returns true if the live version was deployed with `retain`, but has no retained files. */
  hasOnlyManifest(): boolean {
    return this.#live?.retained?.size === 0;
  }

  /** @param hasManifest true if the source is such a version, which a promotion deploys unchanged */
  deploy(
    { command, options, variant }: CommandOperation,
    source: Files,
    commit: number | null,
    hasManifest = false,
  ): DeploymentPrediction {
    const isExcluded = (name: string): boolean => options.includes("exclude") && name.endsWith(".map");
    const files = Object.fromEntries(Object.entries(source).filter(([name]) => !isExcluded(name)));
    const [live, isRollout, isByColleague] = [
      this.#live,
      options.includes("canary"),
      variant === "colleague",
    ];
    if (variant === "untested" || (isRollout && this.#isRevoked(live))) return FAILED;
    if (variant === "empty" && Object.keys(this.servedBy(true)?.files ?? {}).length > 0)
      return { statuses: [command === "sync" ? 1 : 3] };
    if (isByColleague && this.#isColleagueRevoked) return FAILED;
    const isRetaining = options.includes("retain");
    const keepsManifest = hasManifest && isSameBuild(files, source);
    const retained = isRetaining || keepsManifest ? new Map<string, Retention>() : null;
    const release: Release = {
      files,
      commit,
      order: ++this.#deployments,
      retained,
      isByColleague,
      expires: options.includes("expires"),
      health: "healthy",
      isPlain: retained === null,
    };
    if (variant === "withdrawn") return this.#withdraw(release, isRollout, isRetaining);
    const hasTwoSteps = isRetaining && this.#addAssets(release, isExcluded);
    const finish = (): DeploymentPrediction => this.#activate(release, isRollout, variant);
    if (variant === "doubted") return { ...FAILED, resume: finish };
    if (variant !== "killed" && variant !== "paused") {
      const deletesAssets = keepsManifest && !isRetaining && (live?.retained?.size ?? 0) > 0;
      const result = {
        ...(deletesAssets && variant === undefined && { warning: "assets_deleted" }),
        ...finish(),
      };
      const isNew = live !== null && !isSameBuild(live.files, files);
      if (options.includes("undo") && isNew && this.#live === release && release.health === "unhealthy")
        this.#cancelUnhealthy(
          release,
          this.#keptSinceRemoval().filter((each) => !this.#isRevoked(each)),
        );
      return result;
    }
    if (!hasTwoSteps) finish();
    const [changes, failed] = [this.#changes, this.#failed];
    const resume = (): Prediction => {
      if (changes !== this.#changes) release.isUnconfirmed = true;
      // A job that started earlier never replaces a later release, and a later rejected one can still be retried.
      if (changes !== this.#changes)
        return this.#exemptions.excuse("loser_has_finished", !hasTwoSteps) ? EITHER : FAILED;
      const [rejected, result] = [this.#failed, hasTwoSteps ? finish() : OK];
      if (rejected === failed) return result;
      this.#failed = rejected;
      this.#record("rejected"); // The job that started last is the last deployment.
      return result;
    };
    return { ...OK, resume };
  }

  /**
   * Starts the stuck rollout that an operation needs, and predicts its end: the operation replaces or cancels it. Returns
   * false if the operation runs alone instead.
   */
  startStuckRollout({ options, variant }: CommandOperation, files: Files): boolean {
    const [live, isRetaining] = [this.#live, options.includes("retain")];
    // No rollout starts without a fallback that may be signed.
    if (this.#isRevoked(live)) return false;
    const canReturn = live !== null && live.health !== "unverified";
    // A job that needs an approval first leaves time for the hook to end.
    if (variant === "overtaken" && !canReturn) return false;
    if (variant === "replacing" && this.#conditions.needsApproval && !(isRetaining && canReturn))
      return false;
    this.deploy({ command: "sync", options: ["retain", "canary"], variant: "stopped" }, files, null);
    return true;
  }

  /** Cancels a deployment before it has changed anything. */
  #withdraw(release: Release, isRollout: boolean, isRetaining: boolean): DeploymentPrediction {
    const hasTwoSteps =
      isRetaining && assetsOf(release.files).some((name) => !(name in (this.servedBy(true)?.files ?? {})));
    this.#deployed.push(release);
    // No server keeps a tree that its `check` hook may be modifying, so only one that waits for the canary has it.
    const { servers, hasServerDown } = this.#conditions;
    if (!hasTwoSteps && isRollout && servers - Number(hasServerDown) > 1) this.#failed = release;
    this.#record("cancelled");
    return { ...OK, resume: () => FAILED };
  }

  /** The first step of `retain`. Returns true if it changes the live version. */
  #addAssets(release: Release, isExcluded: (name: string) => boolean): boolean {
    const live = this.#live;
    if (live === null || live.health === "unverified" || this.#isRevoked(live)) return false;
    const staying = [...(live.retained ?? [])].filter(
      ([name, state]) => state !== "expired" && !isExcluded(name),
    );
    const retainedBeside = (own: Files, other: Files): Map<string, Retention> => {
      const assets = assetsOf(other).flatMap((name) => (isExcluded(name) ? [] : [[name, "due"] as const]));
      return new Map([...staying, ...assets].filter(([name]) => !(name in own)));
    };
    release.retained = retainedBeside(release.files, live.files);
    for (const [name, state] of isSameBuild(live.files, release.files) ? [] : release.retained)
      if (state === "overdue") release.retained.set(name, "expired");
    release.outgoing = assetsOf(live.files);
    if (assetsOf(release.files).every((name) => name in live.files)) return false;
    const { retained, health } = live;
    live.withoutColleague = release.isByColleague
      ? (live.withoutColleague ?? { retained, health })
      : undefined;
    // If the assets are all retained already, the client may skip this step, which then drops nothing.
    const isOptional = assetsOf(release.files).every((name) => name in live.files || retained?.has(name));
    // Without that step, the failed `after` hook does not run again.
    const isSkipped =
      isOptional &&
      assetsOf(release.files).every((name) => name in live.files || live.outgoing?.includes(name));
    if (isSkipped && health === "unhealthy") return false;
    live.retained = new Map([
      ...(this.#exemptions.excuse("interim_image_skipped", isOptional) ? unspecified(retained) : []),
      ...retainedBeside(live.files, release.files),
    ]);
    live.health = "healthy"; // A failed `after` hook runs again.
    live.hasRevokedApproval = false;
    this.#coming = release;
    this.#deployed.push(release);
    this.#record("assets");
    return true;
  }

  #activate(
    release: Release,
    isRollout: boolean,
    variant: CommandOperation["variant"],
  ): DeploymentPrediction {
    const previous = this.#live;
    this.#deployed.push(release);
    const isInterrupted = isInterruption(variant);
    const canReturn = isRollout && previous !== null && previous.health !== "unverified";
    // A plain `rollback` does not choose a version whose hook has failed, so without another one the rollout continues.
    const isUnhealthy = ({ health }: Release): boolean => health !== "healthy";
    if (variant === "reverted" && canReturn && [previous, ...this.#kept].every(isUnhealthy)) {
      this.#switchTo(release, "deployed");
      return { ...FAILED, resume: () => OK };
    }
    if (variant === "rejected" || (canReturn && (isInterrupted || variant === "unhealthy"))) {
      this.#record(variant === "rejected" && !canReturn ? "rejected" : "cancelled");
      const candidates = variant === "stopped" ? this.#keptSinceRemoval() : this.#kept;
      const healthy = candidates.find(({ health }) => health === "healthy");
      const skipsPrevious = isInterrupted && previous?.health === "unhealthy" && healthy !== undefined;
      if (skipsPrevious && !this.#keptSinceRemoval().includes(healthy)) return this.#overtakeRollout(healthy);
      if (skipsPrevious) this.#switchTo(healthy, "cancelled");
      // The cancellation signs the previous version again, so its failed `after` hook runs again.
      else if (canReturn) previous.health = "healthy";
      if (canReturn) this.#restartPeriods(previous);
      this.#failed = release;
      return isInterrupted ? { ...OK, resume: () => FAILED } : FAILED;
    }
    const hasFailed = variant === "unhealthy" || variant === "stopped";
    release.health = !hasFailed ? "healthy" : isRollout ? "unverified" : "unhealthy";
    release.isUnconfirmed = variant === "killed" || hasFailed;
    this.#switchTo(release, "deployed");
    // Only `rollback` returns to the permanent versions of an expired path.
    const permanent = variant === "reverted" ? this.#chooseRollback() : null;
    if (permanent !== null) {
      this.#live = null;
      return this.#overtakeRollout(permanent);
    }
    if (variant === "stopped") return { ...OK, resume: () => FAILED };
    // Deleted content stays deleted, so a plain `rollback` has nothing to return to, and the rollout continues.
    if (this.#exemptions.excuse("first_rollout_has_no_fallback", isInterrupted))
      return { ...FAILED, resume: () => OK };
    const isDropping = previous?.retained && release.retained === null && previous.health !== "unverified";
    return variant === "unhealthy" ? FAILED : { ...OK, ...(isDropping && { warning: "assets_deleted" }) };
  }

  /** A rollback across a removal cancels nothing. It waits for the hook, which completes the rollout of a single server. */
  #overtakeRollout(target: Release): DeploymentPrediction {
    this.#switchTo({ ...target, expires: false }, "rollback");
    const isComplete = this.#conditions.servers - Number(this.#conditions.hasServerDown) === 1;
    return {
      ...OK,
      resume: () => (this.#exemptions.excuse("loser_has_finished", isComplete) ? EITHER : FAILED),
    };
  }

  patch(written: Files): Prediction {
    const live = this.#live;
    if (live === null) return { statuses: [66] };
    if (live.health === "unverified" || this.#isRevoked(live)) return { statuses: [65] };
    const retained = live.retained && new Map([...live.retained].filter(([name]) => !(name in written)));
    const files = { ...live.files, ...written };
    const origin = {
      commit: null,
      root: live.root ?? live,
      order: ++this.#deployments,
      isByColleague: false,
    };
    const release: Release = { ...origin, files, retained, expires: false, health: "healthy" };
    this.#deployed.push(release);
    this.#switchTo(release, "deployed");
    this.#restartPeriods(release);
    return { ...OK, reported: live.expires ? ["preview_made_permanent"] : [] };
  }

  rollBack(refusesAmbiguity: boolean): Prediction {
    const target = this.#chooseRollback();
    if (target === null) return FAILED;
    if (target === this.#live) return { ...OK, reported: ["second_rollback_repeats"], isAmbiguous: false };
    const isAmbiguous = this.#latest !== "deployed" && this.#latest !== "removed";
    return isAmbiguous && refusesAmbiguity ? FAILED : { ...this.#restore(target), isAmbiguous };
  }

  /** `rollback --from`. A commit stands for its files, also if another commit has deployed them again. */
  rollBackFrom(commit: number): Prediction {
    const [live, named] = [this.#live, this.#deployed.filter((each) => each.commit === commit)];
    const isFaulty = ({ files }: Release): boolean => named.some((each) => isSameBuild(each.files, files));
    const isHalfOfPair = this.#conditions.servers === 2 && this.#conditions.hasServerDown;
    if (named.length === 0 && ((live?.root ?? live)?.commit === null || isHalfOfPair)) return FAILED;
    if (live === null) return OK;
    const recent = live.health === "unverified" ? this.#kept : [live, ...this.#kept];
    const isRolledBack = (release: Release): boolean =>
      recent.slice(0, recent.indexOf(release)).some(({ order }) => order < release.order);
    const isChange = ({ root }: Release): boolean => root !== undefined && isFaulty(root);
    if (!isFaulty(live)) {
      if (isChange(live)) return FAILED;
      if (this.#latest === "assets" && this.#coming !== null && isFaulty(this.#coming)) return this.stop();
      // The server that is down may have a version that the others have rejected.
      const isRejected = this.#isRejectionLast && this.#failed !== null && isFaulty(this.#failed);
      if (!isRejected || !this.#conditions.hasServerDown || live.health === "unverified") return OK;
      if (this.#isRevoked(live)) return FAILED;
      live.health = "healthy";
      this.#record("cancelled");
      return OK;
    }
    const target = this.#chooseAmong(
      this.#kept.filter((each) => !isFaulty(each) && !isRolledBack(each) && !isChange(each)),
    );
    return target === null ? FAILED : this.#restore(target);
  }

  #restore(target: Release): Prediction {
    const reported = this.#restoreAssets(target);
    if (target.expires) reported.push("preview_made_permanent");
    this.#switchTo({ ...target, expires: false, health: "healthy" }, "rollback");
    return { ...OK, reported };
  }

  #chooseRollback(): Release | null {
    const live = this.#live;
    if (this.#latest === "rollback" && this.#conditions.hasServerDown && !this.#isRevoked(live)) return live;
    return this.#chooseAmong(this.#kept);
  }

  #chooseAmong(kept: readonly Release[]): Release | null {
    const [live, eligible] = [this.#live, kept.filter((each) => !this.#isRevoked(each))];
    const healthy = eligible.find(({ health }) => health === "healthy");
    return healthy ?? (live !== null && live.health !== "healthy" ? eligible[0] : null) ?? null;
  }

  /** Gives a kept version the assets of the live one, unless only its own image has been approved. */
  #restoreAssets(target: Release): ReportedExemption[] {
    const [live, own] = [this.#live, [...(target.retained ?? [])]];
    if (live === null || (live.retained === null && target.retained === null)) return [];
    const served = this.servedBy(true)?.files ?? {};
    const isUsable = live.health !== "unverified" && !this.#isRevoked(live);
    const isLost = (name: string): boolean => !(name in target.files) && target.retained?.has(name) !== true;
    const dropsAssets = !isUsable && live.retained !== null && assetsOf(served).some(isLost);
    const dropped: ReportedExemption[] = dropsAssets ? ["not_retained_warning"] : [];
    if (!isUsable && target.retained === null) return dropped; // Nothing is retained, so the target stays a plain version.
    const due = assetsOf(isUsable ? served : {}).filter((name) => !(name in target.files));
    if (this.#conditions.needsApproval)
      return due.some((name) => !target.retained?.has(name)) ? ["rollback_as_kept"] : dropped;
    const added = assetsOf(target.files).filter((name) => !(name in served));
    const unexpired = [...(live.retained?.values() ?? [])].filter((state) => state !== "expired");
    if (target.retained === null && due.length + added.length + unexpired.length === 0) return [];
    const returning = isUsable ? [...(live.retained ?? [])] : own;
    const others = returning.map(([name, state]) => [name, isUsable ? state : "unspecified"] as const);
    target.retained = new Map(
      [...others, ...due.map((name) => [name, "due"] as const)].filter(([name]) => !(name in target.files)),
    );
    if (!isUsable) return dropped;
    // The first step has added the target's assets to the version that it replaces.
    if (added.length === 0) return [];
    const isSkipped = added.every((name) => live.retained?.has(name) && live.outgoing?.includes(name));
    if (isSkipped && live.health === "unhealthy") return [];
    target.withoutColleague = undefined;
    live.health = "healthy";
    live.retained = new Map([...(live.retained ?? []), ...added.map((name) => [name, "due"] as const)]);
    return [];
  }

  retry({ options, variant }: CommandOperation): DeploymentPrediction {
    const [live, isRollout] = [this.#live, options.includes("canary")];
    const target = live !== null && live.health !== "healthy" ? live : this.#failed;
    if (target === null || this.#isRevoked(target) || (isRollout && this.#isRevoked(live))) return FAILED;
    const reported = target === live ? [] : this.#restoreAssets(target);
    const { statuses, resume } = this.#activate(target, isRollout, target === live ? undefined : variant);
    this.#restartPeriods(target);
    if (target !== live) target.hasRevokedApproval = false;
    return { statuses, ...(resume ? { resume } : { reported }) };
  }

  stop(): Prediction {
    const live = this.#live;
    if (live?.health === "unhealthy") return this.#cancelUnhealthy(live, this.#keptSinceRemoval());
    if (this.#latest !== "assets" || this.#isRevoked(live)) return FAILED;
    this.#record("cancelled");
    return OK;
  }

  #cancelUnhealthy(live: Release, candidates: readonly Release[]): Prediction {
    const target = candidates.find(({ health }) => health === "healthy") ?? candidates[0];
    if (target === undefined || this.#isRevoked(target)) return FAILED;
    this.#live = null;
    this.#switchTo({ ...target, health: "healthy" }, "cancelled");
    this.#failed = live;
    return OK;
  }

  /** Only `rollback` returns to a version from before a deletion or an expiry. */
  #keptSinceRemoval(): readonly Release[] {
    return this.#kept.filter(({ liveSince = 0 }) => liveSince > this.#changesBeforeRemoval);
  }

  delete(): Prediction {
    if (this.#live === null && this.#failed === null) return OK;
    this.#switchTo(null, "removed");
    this.#deleted = this.#kept;
    for (const release of this.#deleted) release.deletedAfter ??= this.#deployments;
    return OK;
  }

  /** Lets every period run out. */
  wait(): void {
    // An empty path keeps no expired version, not even for a retry.
    if (this.#live === null && this.#failed?.expires === true) this.#failed = null;
    if (this.#live?.expires === true) {
      this.#expired = this.#live;
      this.#switchTo(null, "removed");
      // The same image takes the place of its expired deployment, but one with other retained files keeps its own.
      const placeOf = ({ expires, isPlain, permanent, liveSince = 0 }: Release): number =>
        expires && !(isPlain && permanent?.isPlain) ? (permanent?.liveSince ?? 0) : liveSince;
      this.#kept = this.#kept
        .toSorted((a, b) => placeOf(b) - placeOf(a))
        .flatMap((each) => (each.expires ? (each.permanent ?? []) : each));
    }
    for (const { retained } of this.#releases())
      for (const [name, state] of retained ?? []) {
        const isDelayed = this.#conditions.needsApproval && state !== "expired";
        retained?.set(
          name,
          this.#exemptions.excuse("policy_delays_expiry", isDelayed) ? "overdue" : "expired",
        );
      }
  }

  revoke(): void {
    if (!this.#isColleagueRevoked)
      for (const release of this.#releases()) release.hasRevokedApproval = this.#conditions.needsApproval;
    this.#isColleagueRevoked = true;
    // A rollback does not vouch for the colleague's interim image, but the author's own one remains.
    if (this.#live?.withoutColleague !== undefined) {
      this.#kept.splice(1, 0, this.#live);
      this.#live = { ...this.#live, isByColleague: true, withoutColleague: undefined };
    }
    for (const release of this.#kept)
      Object.assign(release, release.withoutColleague, { withoutColleague: undefined });
  }

  #isRevoked(release: Release | null): boolean {
    return this.#isColleagueRevoked && release?.isByColleague === true;
  }

  #releases(): readonly Release[] {
    return [this.#live, this.#failed, ...this.#kept, ...this.#hidden].filter((each) => each !== null);
  }

  #switchTo(release: Release | null, event: PathEvent): void {
    const replaced = this.#live === null || this.#live.health === "unverified" ? [] : [this.#live];
    const earlier = [...replaced, ...this.#kept].find(
      ({ files }) => release !== null && isSameBuild(files, release.files),
    );
    if (
      release !== null &&
      earlier !== undefined &&
      (event !== "deployed" || !this.#deleted.includes(earlier))
    )
      release.permanent = earlier.expires ? earlier.permanent : earlier;
    const wasDeleted = this.#deleted.some(
      (each) => each.isPlain && release !== null && isSameBuild(each.files, release.files),
    );
    const isKnown = release?.isPlain
      ? (earlier?.isPlain ?? wasDeleted)
      : earlier !== undefined && earlier === this.#live && earlier.retained !== null;
    this.#kept = [...replaced, ...this.#kept].filter(
      ({ files }) => release === null || !isSameBuild(files, release.files),
    );
    if (release !== null) this.#updateHidden(release, event);
    if (event === "removed" && this.#live !== null) this.#live.health = "healthy";
    if (event === "removed" || (event === "deployed" && !isKnown)) this.#failed = null;
    // A failed first rollout can still be retried after a known build has replaced it, as a rejected version can.
    else if (event === "deployed" && this.#live?.health === "unverified" && this.#live !== release)
      this.#failed = this.#live;
    if (release !== null) Object.assign(release, { liveSince: this.#changes, deletedAfter: undefined });
    this.#live = release;
    if (event !== "deployed") this.#restartPeriods(release);
    this.#record(event);
  }

  #updateHidden({ files, order }: Release, event: PathEvent): void {
    const candidates = [...this.#kept, ...this.#hidden.filter((each) => !isSameBuild(each.files, files))];
    const isHidden = ({ deletedAfter = Infinity }: Release): boolean =>
      event === "deployed" ? deletedAfter < Infinity : order > deletedAfter;
    this.#hidden = candidates.filter(isHidden);
    this.#kept = candidates.filter((each) => !isHidden(each));
  }

  #record(event: PathEvent): void {
    if (event !== "rejected" || this.#latest !== "rollback") this.#latest = event;
    this.#isRejectionLast = event === "rejected";
    if (event === "removed") this.#changesBeforeRemoval = this.#changes;
    this.#changes += Number(event !== "rejected");
    // Under a policy, only the signature's time counts, and nothing expires on top of an interim image.
    if (this.#conditions.needsApproval && (event === "assets" || event === "cancelled"))
      this.#restartPeriods(this.#live);
  }

  /** The servers have switched to an image whose retained files no deployment has planned again. */
  #restartPeriods(release: Release | null): void {
    for (const [name, state] of release?.retained ?? [])
      if (this.#exemptions.excuse("switch_restarts_period", state === "expired" || state === "overdue"))
        release?.retained?.set(name, "unspecified");
  }
}
