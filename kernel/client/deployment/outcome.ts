/** The output of a deployment: its view, its plan, its notices, and how it ends. Every output format and the library render these. */
import type { SignerAcceptance } from "../update/signer-acceptance.ts";
import type { ErrorResult } from "../../core/base/result.ts";
import type { ByteString } from "../../core/base/text.ts";
import type { IndexBody } from "../../core/index/builder.ts";
import type { ImageId, VPath, MonoMs } from "../../core/model/ids.ts";
import type { Annotations } from "../../core/model/record.ts";
import type { RestorationFault } from "../survey/restoration-faults.ts";
import type { RecordFailure, PathServers } from "../records/commands.ts";
import type { ExpiryWarning } from "../survey/expiry-plan.ts";
import type { ClusterVersion } from "../survey/release-history.ts";
import type { SkipCause, RollbackPlan, ResignJob } from "../survey/release-plan.ts";
import type { SurveyedServer } from "../survey/state.ts";
import type { FailedRead } from "../update/read-base.ts";
import type { ReplaceResult } from "../update/replace.ts";
import type { UploadsResult } from "../update/routine.ts";
import type { ClusterJob, UploadJob } from "../upload/state.ts";
import type { Finding } from "./guards.ts";
import type { HistoryRefusal, SignedImage, VersionHistory, HistoryVersion } from "./history.ts";
import type { PlanNotice } from "./retain/retain-base.ts";
import type { BuildRef } from "../../core/model/origin.ts";
import type { PublicKey } from "../../signatures/public-key.ts";
import type { RetainedSpace } from "./retain/retained-space.ts";

/** A path in one cluster. */
export type Place = { readonly path: VPath; readonly cluster: ClusterJob };

export type PathView = PathServers & {
  /** The whole survey, including the servers that are not configured for the path. */
  readonly servers: readonly SurveyedServer[];
  readonly observedAt: MonoMs;
  /** False if only one server was queried about this path. */
  readonly isComplete: boolean;
};

export type ReleasePlan = {
  /** `stopped` completes an earlier stop, and `stop_assets` ends a deployment with `retain` between its steps. */
  readonly action: RollbackPlan["kind"] | "stop" | "stopped" | "stop_assets" | "retry";
  readonly history: VersionHistory;
  /** The version that the path serves afterwards, and the image that it replaces. */
  readonly target: HistoryVersion;
  readonly from: ImageId;
  /** If `from` is the first step of `retain`, the build whose deployment ends. */
  readonly stopped?: BuildRef;
  /** The servers that are missing the target, if it is the newest version already. */
  readonly outdated: readonly SurveyedServer[];
  /** True if a second rollback without `--to` would undo this one. */
  readonly isReversible: boolean;
  readonly job: ResignJob;
};

export type RollbackAmbiguity = LastEvent & {
  readonly plan: ReleasePlan;
  /** The first choice keeps the live version. */
  readonly choices: readonly RollbackChoice[];
};

export type LastEvent = {
  /** `changed` means a change to files, and `reverted` a deployment of earlier files. */
  readonly cause: "rolled_back" | "never_live" | "not_restored" | "uploading" | "changed" | "reverted";
  /** The version that was rolled back or reverted, has failed, could not be restored or is arriving. Null if it is unknown. */
  readonly other: ImageId | null;
};

export type RollbackChoice = {
  /** The version that is live afterwards, or null if the path stays without one. */
  readonly result: HistoryVersion | null;
  /** The command that states this meaning, or null if none is needed. */
  readonly command: {
    readonly intent: "rollback" | "stop";
    readonly faulty?: ImageId;
    readonly to?: ImageId;
  } | null;
};

/** A change to files, `current`, keeps a faulty build live, or may. `target` is the last version without that build. */
export type ChangedBuild = {
  readonly current: HistoryVersion;
  readonly isCertain: boolean;
  readonly target: HistoryVersion | null;
};

/** The result of `--rollback-on-failure`. */
export type UndoResult =
  /** `holders` still serve the failed build. `faults` are the hooks that have not succeeded for the target. */
  | {
      readonly kind: "undone";
      readonly target: HistoryVersion;
      readonly holders: readonly SurveyedServer[];
      readonly faults: readonly RestorationFault[];
    }
  /** The build is live nowhere, or another command has replaced or cancelled it. */
  | { readonly kind: "not_live" }
  | ({ readonly kind: "changed" } & ChangedBuild)
  /** The deployment has only missed servers, or another command has deployed the same files, before it or since. */
  | { readonly kind: "not_rejected" | "was_live" | "redeployed" }
  /** The build has not failed, but a later change to its files has replaced it before the servers confirmed it. */
  | { readonly kind: "built_upon" }
  /** The wait for the build's `after` hook, or for the result of a later deployment, has timed out. */
  | { readonly kind: "hook_running" | "contested" }
  /** The job's own test has not ended. */
  | { readonly kind: "untested" }
  | { readonly kind: "no_target" | "unreachable" };

/** A test is `unfinished` if it could not start, or the deadline or a signal has ended it. `how` follows "the test". */
export type TestFailure = { readonly kind: "failed" | "unfinished"; readonly how: string };

export type RolloutPlan = {
  readonly groups: readonly (readonly SurveyedServer[])[];
  readonly canary: NonNullable<UploadJob["canary"]>;
  /** The history's entry for the image that a failure restores. Absent if there is none, or the servers keep no history. */
  readonly fallback: ClusterVersion | undefined;
  /** The image of an unfinished rollout that this one replaces. */
  readonly superseded: ImageId | undefined;
};

export type RetainStep = "interim" | "next";

export type RetainNotice =
  | PlanNotice
  /** The current version is damaged, so the pages and their assets are deployed together. */
  | { readonly kind: "interim_skipped" }
  /** A server has no space for an image with these retained files. */
  | ({ readonly kind: "retained_space" } & RetainedSpace)
  /** The deployment replaces the unfinished rollout of this image, and cancels it first. */
  | { readonly kind: "rollout_cancelled"; readonly image: ImageId }
  | { readonly kind: "awaiting_servers" | "servers_skipped"; readonly servers: readonly SurveyedServer[] }
  /** The files that have left the build and stay, those that are no longer served, and the number of all retained files. */
  | ({ readonly kind: "retained"; readonly total: number } & Readonly<
      Record<"added" | "dropped", readonly ByteString[]>
    >);

/** `acceptance` is null with `--trusted-keys`, which replaces the cluster's verdict. */
export type UntrustedSigner = {
  readonly kind: "untrusted";
  readonly version: SignedImage;
  readonly acceptance: SignerAcceptance | null;
};

export type RetainResult =
  | { readonly kind: "unreadable"; readonly error: FailedRead }
  /** The current version is not the expected one, or belongs to a command that started later. */
  | { readonly kind: "mismatch" | "overtaken"; readonly current: ImageId | null }
  | UntrustedSigner
  /** Nothing was uploaded, because the build and the current version, which has `blockBytes`, cannot be combined. */
  | { readonly kind: "block_size"; readonly blockBytes: number }
  /** No server has switched. `servers` are those that did not serve the build's assets in time, if that was the cause. */
  | { readonly kind: "deadline"; readonly servers: readonly SurveyedServer[] }
  /** No server has switched, because the `check` hook of these servers has rejected the interim image. */
  | { readonly kind: "rejected"; readonly servers: readonly SurveyedServer[] }
  /**
   * The assets of a derived build could not be deployed first, and no other deployment has won. The caller signs the kept
   * image again instead, without a condition, because some servers may have the interim image by now.
   */
  | { readonly kind: "resign_instead"; readonly newest: number }
  /** The last upload. If it is the interim image, it has failed, and no server has switched. */
  | { readonly kind: "uploaded"; readonly step: RetainStep; readonly result: ReplaceResult };

/** The reason for which a command signs nothing. */
export type DeploymentRefusal =
  | { readonly kind: "guard"; readonly finding: Finding }
  | HistoryRefusal
  | UntrustedSigner
  | { readonly kind: "unsigned"; readonly version: SignedImage }
  | { readonly kind: "unreadable"; readonly error: FailedRead }
  | { readonly kind: "record"; readonly error: ErrorResult<string> }
  | { readonly kind: "expiry"; readonly failure: RecordFailure; readonly view: PathView }
  | { readonly kind: "canary_unreachable"; readonly view: PathView }
  | { readonly kind: "canary_unsupported"; readonly servers: readonly SurveyedServer[] }
  | { readonly kind: "canary_unmatched"; readonly name: string; readonly view: PathView }
  | { readonly kind: "overtaken" | "canary_clusters" | "undo_unreadable" | "nothing_to_retry" }
  /** A first rollout continues, because the servers ignore or refuse the record that halts it, or it has already passed. */
  | { readonly kind: "halt_unsupported" | "halt_too_late"; readonly image: ImageId }
  | { readonly kind: "halt_rejected"; readonly failure: RecordFailure }
  /** `rollback --from` has halted a first rollout, but its version stays live on servers that `confirm` requires. */
  | { readonly kind: "halt_incomplete"; readonly halted: HaltedOutcome }
  | { readonly kind: "nothing_to_stop"; readonly image: ImageId | null }
  | { readonly kind: "no_live_version"; readonly history: VersionHistory }
  /** `avoided` are the images that `--from` has named. */
  | {
      readonly kind: "no_rollback_target";
      readonly history: VersionHistory;
      readonly avoided?: ReadonlySet<ImageId>;
    }
  | { readonly kind: "target_is_faulty"; readonly image: ImageId; readonly isChange: boolean }
  | { readonly kind: "faulty_unknown"; readonly name: string; readonly history: VersionHistory }
  | ({ readonly kind: "faulty_changed"; readonly name: string } & ChangedBuild)
  /** Too few servers show that the version named by `--from` is not live. */
  | ({ readonly kind: "faulty_unconfirmed" } & Pick<NotLiveOutcome, "name" | "holders" | "silent">)
  | {
      readonly kind: "no_stop_target" | "not_kept" | "still_deploying";
      readonly image: ImageId;
      readonly history: VersionHistory;
    };

export type RestoreObstacle = "busy" | "unreadable" | "approval" | "assets_failed";

export type DiscardedChange = {
  readonly key: PublicKey;
  /** The key's comment on the servers. */
  readonly comment: string | null;
  readonly time: number;
  readonly message: string | undefined;
};

export type DiscardedChanges = {
  /** The last change, and whether a server keeps it. */
  readonly image: ImageId;
  readonly isKept: boolean;
  /** The last change of each author, newest first. */
  readonly changes: readonly DiscardedChange[];
  /** The changed entries that the new build does not have in that form, or null if the old build is no longer kept. */
  readonly files: readonly { readonly path: ByteString; readonly wasRemoved: boolean }[] | null;
};

export type ReplacementNotice =
  /** If the deployment had no message, `later` has the subject of its commit. */
  | { readonly kind: "later_commit_replaced"; readonly later: Annotations; readonly own: Annotations }
  | ({ readonly kind: "changes_discarded" } & DiscardedChanges)
  | { readonly kind: "files_removed"; readonly count: number };

/** A later version that contains the build of a superseded upload, and the servers on which that build has passed. */
export type Continuation = { readonly image: ImageId; readonly holders: readonly SurveyedServer[] };

export type DeploymentNotice =
  | RetainNotice
  | ExpiryWarning
  | ReplacementNotice
  | { readonly kind: "guard"; readonly finding: Finding }
  /** An upload has reported a failure. It has succeeded after all if there is a continuation. */
  | { readonly kind: "failure_judged"; readonly continuation: Continuation | null }
  | { readonly kind: "observed"; readonly servers: readonly SurveyedServer[] }
  | { readonly kind: "revoked_named"; readonly version: SignedImage; readonly isFallback: boolean }
  | { readonly kind: "rollout"; readonly rollout: RolloutPlan; readonly view: PathView }
  | { readonly kind: "promoting"; readonly version: HistoryVersion; readonly omitted: readonly ByteString[] }
  | { readonly kind: "releasing"; readonly plan: ReleasePlan }
  | {
      readonly kind: "version_skipped";
      readonly image: ImageId;
      readonly cause: SkipCause | "faulty" | "rolled_back";
    }
  | { readonly kind: "deployment_superseded"; readonly build: BuildRef }
  /** The servers keep the build that `--to` names only as `target`, with changes to its files. */
  | { readonly kind: "build_changed"; readonly build: BuildRef; readonly target: HistoryVersion }
  | { readonly kind: "ambiguous_rollback"; readonly ambiguity: RollbackAmbiguity }
  /** The result of `--rollback-on-failure` for a failed upload of `image`. */
  | { readonly kind: "undo_ended"; readonly image: ImageId; readonly result: UndoResult }
  | { readonly kind: "rollback_repeated" | "rollback_undone" | "steps_skipped"; readonly plan: ReleasePlan }
  | { readonly kind: "rollback_completed"; readonly image: ImageId; readonly reverted: ImageId }
  | { readonly kind: "expiry_inherited"; readonly expires: number }
  /** The target is signed again as it was kept, although the current version has other retained files. */
  | { readonly kind: "restored_as_kept"; readonly cause: RestoreObstacle }
  /** The steps of `retain` have ended, and the reports that were withheld can be shown. */
  | {
      readonly kind: "steps_ended";
      readonly ended: Exclude<RetainResult, { kind: "resign_instead" }>;
      readonly build: IndexBody;
    }
  | { readonly kind: "retained_files_removed" | "current_unusable" | "not_finalised" };

export type UploadsOutcome = UploadsResult & {
  readonly kind: "uploaded";
  /** True if a deployment with `retain` has failed before its last step, whatever became of its interim image. */
  readonly isUnswitched?: boolean;
  /** True if `--rollback-on-failure` has undone every failed upload on every responding server. */
  readonly isUndone?: boolean;
};
export type RefusedOutcome = {
  readonly kind: "refused";
  readonly place: Place;
  readonly refusal: DeploymentRefusal;
};

/** The version that `rollback --from` names is not live, except on `holders`, which `confirm` does not require. */
export type NotLiveOutcome = {
  readonly kind: "not_live";
  readonly name: string;
  /** False if the cluster has no trace of the version. */
  readonly isKnown: boolean;
  readonly current: HistoryVersion | null;
} & Readonly<Record<"holders" | "silent", readonly SurveyedServer[]>>;

/** A path's first rollout has been halted, or would be in a dry run. `holders` keep serving its image. */
export type HaltedOutcome = { readonly kind: "halted"; readonly image: ImageId } & Pick<
  NotLiveOutcome,
  "holders" | "silent"
>;

export type DeploymentOutcome =
  | HaltedOutcome
  | UploadsOutcome
  | NotLiveOutcome
  | { readonly kind: "ambiguous"; readonly ambiguity: RollbackAmbiguity }
  | RefusedOutcome
  /** Every server already serves the target. */
  | { readonly kind: "unchanged"; readonly image: ImageId }
  /** A dry run. `trees` are the current and the planned files, unless the target would be signed again as it is. */
  | {
      readonly kind: "release_planned";
      readonly plan: ReleasePlan;
      readonly trees: readonly [IndexBody, IndexBody] | null;
    }
  | { readonly kind: "build_planned"; readonly build: IndexBody };

export function refuse(place: Place, refusal: DeploymentRefusal): RefusedOutcome {
  return { kind: "refused", place, refusal };
}
