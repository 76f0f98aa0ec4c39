/** The input of a deployment: what the user has requested, and the services of the program that runs it. */
import type { Result } from "../../core/base/result.ts";
import type { ByteString } from "../../core/base/text.ts";
import type { IndexBody } from "../../core/index/builder.ts";
import type { RetainPolicy } from "../../core/index/retain-manifest.ts";
import type { Address, VPath, MonoMs } from "../../core/model/ids.ts";
import type { DeploymentFields, Annotations, SignedPayload } from "../../core/model/record.ts";
import type { RootName } from "../../storage/io/syscall-types.ts";
import type { ReadResult } from "../read/state.ts";
import type { CanaryStep } from "../survey/canary-groups.ts";
import type { ListedSigning } from "../survey/history-page.ts";
import { type UpdateRoutine, currentTime } from "../update/routine.ts";
import type { UploadJob, UploaderConfig } from "../upload/state.ts";
import type { ExposedFile, FindingOf } from "./guards.ts";
import type { VersionSigner, HistoryVersion } from "./history.ts";
import type { DeploymentNotice, Place, TestFailure } from "./outcome.ts";

/** A local directory and its destination. */
export type DirectoryUpload = Pick<UploadJob, "source" | "path" | "mode" | "oldImage" | "isExclusive">;
export type RetainOptions = { readonly policy: RetainPolicy; readonly dropsRetained: boolean };

/** `to` and `version` are image IDs or prefixes. A `change` has its own loop, and shares only the guards. */
export type DeploymentContent =
  | { readonly intent: "deploy"; readonly uploads: readonly DirectoryUpload[] }
  | (Pick<UploadJob, "path" | "mode"> & {
      readonly intent: "promote";
      readonly from: Place;
      readonly version: string | null;
    })
  | {
      readonly intent: ReleaseIntent;
      readonly path: VPath;
      readonly to: string | null;
      /** For `rollback`, the image ID or commit that must not be live. */
      readonly faulty?: string | null;
    };
export type ReleaseIntent = "rollback" | "retry" | "stop";

export type DeploymentOptions = Pick<
  UploaderConfig,
  "clusters" | "deadlineMs" | "confirm" | "earlyMs" | "earlyHosts" | "earlyShare"
> & {
  readonly canary?: readonly CanaryStep[] | null;
  /** The files that outlive their version. It applies only to uploads that replace a version. */
  readonly retention?: RetainOptions | null;
  /** How long after the deployment its paths are deleted. */
  readonly expiresMs?: number | null;
  readonly record?: DeploymentFields | undefined;
  readonly allowEmpty?: boolean;
  readonly allowOlderServers?: boolean;
  readonly withoutMajority?: boolean;
  readonly dryRun?: boolean;
  readonly rollbackOnFailure?: boolean;
  /** If true, an ambiguous rollback returns its possible meanings instead of acting on one. */
  readonly refusesAmbiguity?: boolean;
  /** If true, a person can choose, so it also does that for a minor ambiguity. */
  readonly canAsk?: boolean;
  /** If true, `runTest` of the host decides whether a confirmed deployment has succeeded. It needs `rollbackOnFailure`. */
  readonly hasTest?: boolean;
};

export type DeploymentRequest = DeploymentOptions &
  DeploymentContent & {
    /** The Unix times in milliseconds at which the user started the command, and at which the routine starts. */
    readonly startedAt: number;
    readonly now: number;
    /** True with `--trusted-keys`. */
    readonly mustBeSigned: boolean;
  };

export type ReadVersion = Extract<ReadResult, { ok: true }>;

/** The files in `tree` of a stored version, which the servers in `sources` can supply. */
export type StoredFiles = {
  readonly read: ReadVersion;
  readonly tree: IndexBody;
  readonly sources: readonly string[];
};

/** The live commit, according to the local repository. */
export type CommitFacts = {
  /** Its relation to the commit that is being deployed. A shallow clone may be missing the commits between the two. */
  readonly relation: "ancestor" | "descendant" | "unrelated";
  /** In Unix milliseconds. */
  readonly time: number;
  readonly subject: string;
};

/** The work that needs the user's keys, files or terminal. */
export type DeploymentHost = {
  notify(place: Place, notice: DeploymentNotice): void;
  /** Verifies the signatures of listed versions. */
  identify(place: Place, signings: readonly ListedSigning[]): UpdateRoutine<readonly VersionSigner[]>;
  /** Like `identify`, for a version that was just read. */
  identifyBase(place: Place, base: ReadVersion): UpdateRoutine<VersionSigner>;
  /** Returns the record for promoting a version, with the annotations that its author has signed. */
  inheritRecord(version: HistoryVersion): UpdateRoutine<Result<Annotations, string>>;
  /** Signs a record with each of the user's keys. */
  signRecord(place: Place, payload: Uint8Array): UpdateRoutine<readonly SignedPayload[]>;
  /** Returns a source from which uploads can read the files of a stored version. */
  open(place: Place, version: HistoryVersion, read: ReadVersion): UpdateRoutine<RootName>;
  /** Returns the keys and other secrets among the files, except those that the user's patterns name. */
  findSecrets(place: Place, stored: StoredFiles): UpdateRoutine<readonly ExposedFile[]>;
  /** Returns the user's exclusions for a source that has been scanned, or those of the destination alone. */
  exclusionsOf(source: RootName | null): (file: ByteString) => boolean;
  /** Looks up the commit `live` in the project's repository. Returns null if that does not have it. */
  compareCommits(live: string, own: string): UpdateRoutine<CommitFacts | null>;
  /** Runs the job's own test. Returns null if it has passed. */
  runTest(timeoutMs: number): UpdateRoutine<TestFailure | null>;
  /** Reports that the test has failed the command, after the notices about its undo. */
  reportTest(failure: TestFailure): void;
  /** Returns true if the user agrees to proceed. */
  confirm(place: Place, finding: FindingOf<"empty">): UpdateRoutine<boolean>;
};

/** A running command. Its times are on the monotonic clock. */
export type DeploymentRun = {
  readonly request: DeploymentRequest;
  readonly host: DeploymentHost;
  readonly start: MonoMs;
  /** The one deadline of all steps. Scanning the sources postpones it. */
  deadline: number;
  /** The servers that an earlier step has found to be down. A survey gives them only a short time to respond. */
  readonly down?: readonly Address[];
};

/** Returns the current Unix time in milliseconds. */
export function* wallTime({ request, start }: DeploymentRun): UpdateRoutine<number> {
  return Math.floor(request.now + (yield* currentTime()) - start);
}
