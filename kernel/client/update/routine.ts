/**
 * Update routines: the client's logic for changes that depend on the current version of a path.
 *
 * Such a change combines several runs of the reader, the survey and the uploader. A routine is a generator that starts
 * those runs as tasks, and waits for their results. An interpreter performs its steps, with sockets in
 * `adapters/client/update/run-routine.ts` and in memory in the simulator.
 *
 * Tasks run concurrently, but deliver their results only while the routine is suspended in a `wait` or `local` step.
 * A routine records each result in its own state, and decides from that state when it resumes.
 */
import type { JsonPage } from "../../boundary/status/status-page-parser.ts";
import type { UploaderReport } from "../../boundary/upload-events.ts";
import { assert } from "../../core/base/assert.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import type { Address, ImageId, MonoMs, VPath } from "../../core/model/ids.ts";
import type { SignedPayload } from "../../core/model/record.ts";
import type { ReaderConfig, ReadResult } from "../read/reader.ts";
import type { SurveyConfig, SurveyedServer } from "../survey/survey.ts";
import type { ClusterJob, UploaderState } from "../upload/state.ts";
import type { UploaderConfig, UploadJob } from "../upload/uploader.ts";

/** The request and the result of each kind of task. Unless stated otherwise, they concern the path that is being changed. */
export type UpdateTasks = {
  readonly read: {
    readonly request: ClusterRequest &
      Pick<ReaderConfig, "wanted" | "wantsNewest" | "attempt" | "calledAt"> & {
        readonly acceptsAnySigner?: true;
        readonly asksOthers?: false;
      };
    readonly result: ReadResult;
  };
  /** Reads the index of a listed version from the servers that keep it. */
  readonly index: {
    readonly request: {
      readonly version: { readonly image: ImageId } & Readonly<
        Record<"holders" | "sources", readonly Address[]>
      >;
      readonly deadlineMs: number;
      /** The text of a similar index, against which the server sends a delta. */
      readonly last?: Uint8Array;
    };
    readonly result: ReadResult;
  };
  readonly survey: {
    readonly request: ClusterRequest & Pick<SurveyConfig, "holdings" | "down" | "skipsUnheard">;
    readonly result: readonly SurveyedServer[];
  };
  readonly resolve: { readonly request: { readonly name: string }; readonly result: readonly Address[] };
  /** Fetches one status page. The result is null if the server does not respond or has no such page. */
  readonly page: { readonly request: PageRequest; readonly result: JsonPage | null };
  /** Sends records to one server. The result is null if it does not respond, and has a null `reason` if it has stored them. */
  readonly submit: {
    readonly request: Submission;
    readonly result: { readonly reason: string | null } | null;
  };
  readonly upload: { readonly request: UploadRequest; readonly result: UploadResult };
  /** Runs one uploader for any number of paths and clusters. Its reports go straight to the user. */
  readonly uploads: {
    readonly request: Pick<UploaderConfig, "clusters" | "deadlineMs"> & {
      readonly jobs: readonly UploadJob[];
    };
    readonly result: UploadsResult;
  };
  /** Runs a routine whose tasks concern another path or cluster. */
  readonly branch: {
    readonly request: {
      readonly place: { readonly path: VPath; readonly cluster: ClusterJob };
      readonly routine: UpdateRoutine<void>;
    };
    readonly result: null;
  };
};

export type Submission = {
  readonly address: Address;
  readonly path: VPath;
  readonly records: readonly SignedPayload[];
};
type ClusterRequest = { readonly entryPoints: readonly string[]; readonly deadlineMs: number };
type PageRequest = { readonly address: Address; readonly target: string };

export type UploadRequest = {
  readonly job: UploadJob;
  /** The hosts of the first cluster. They may differ from those that the user named. */
  readonly entryPoints: readonly string[];
  /** Replaces the user's success rules and deadline for this upload. */
  readonly rules?:
    | Partial<
        Pick<
          UploaderConfig,
          "confirm" | "earlyMs" | "earlyHosts" | "earlyShare" | "deadlineMs" | "connections"
        >
      >
    | undefined;
  /** If true, the user sees no report of this upload, because the routine reports the result itself. */
  readonly isSilent?: boolean;
  /** Receives every report of the uploader. The interpreter then resumes a waiting routine. */
  readonly onReport: (report: UploaderReport) => void;
};

export type UploadsResult = {
  readonly succeeded: boolean;
  /** True if a source could not be read, either during the scan or later, when servers requested its blocks. */
  readonly sourceFailed: boolean;
  /** The final state of each upload, by cluster and then by job. */
  readonly transfers: Readonly<UploaderState["transfers"]>;
};

export type UploadResult = Omit<UploadsResult, "transfers"> &
  Partial<UploadsResult> & {
    /** The index of the uploaded image, or null if the scan did not finish. */
    readonly index: PackedIndex | null;
  };

export type TaskKind = keyof UpdateTasks;

/** A task of one kind. The interpreter sets `result` when the task ends, and then resumes a waiting routine. */
export type TaskOf<Kind extends TaskKind> = {
  readonly kind: Kind;
  readonly request: UpdateTasks[Kind]["request"];
  result?: UpdateTasks[Kind]["result"];
};

/** Progress that the user should see while a routine runs. */
export type UpdateNotice =
  /** The change waits, because the servers are downloading a newer version. */
  | { readonly kind: "awaiting_version"; readonly image: ImageId }
  /** The change waits, because the current version is in a canary rollout. */
  | { readonly kind: "awaiting_rollout"; readonly image: ImageId }
  /** The change replaces a version that expires, and does not inherit that. */
  | { readonly kind: "expiry_cancelled"; readonly expires: number }
  /** The change has no reservation, and only a minority of the servers has received it. */
  | { readonly kind: "awaiting_majority" }
  /** A mount's changes are being merged with the version that superseded the mounted one. */
  | { readonly kind: "merging"; readonly winner: ImageId }
  /** An earlier upload of a mount's changes reached too few servers, and is being repeated. */
  | { readonly kind: "uploading_again" };

export type UpdateStep =
  | { readonly kind: "now" }
  | { readonly kind: "start"; readonly task: TaskOf<TaskKind> }
  /** Ends an upload early. The task still delivers a result. */
  | { readonly kind: "stop"; readonly task: TaskOf<"upload"> }
  /** Suspends the routine until a task ends or reports, or until the given time. It may resume earlier. */
  | { readonly kind: "wait"; readonly until: number }
  | { readonly kind: "notify"; readonly notice: UpdateNotice }
  /** Suspends the routine during work that its caller has supplied, such as running an editor. */
  | { readonly kind: "local"; readonly work: () => unknown };

/** A routine with the result `Result`. The interpreter resumes it after every step with the current time. */
export type UpdateRoutine<Result> = Generator<UpdateStep, Result, MonoMs>;

export function* currentTime(): UpdateRoutine<MonoMs> {
  return yield { kind: "now" };
}

/** A step that starts at the deadline gets this much time, so that it can still report why it fails. */
const LAST_STEP_MS = 1_000;

export function* remainingTime(deadline: number): UpdateRoutine<number> {
  return Math.max(LAST_STEP_MS, Math.ceil(deadline - (yield* currentTime())));
}

/** Postpones a command's deadline by the duration of local work, such as a scan, a prompt or an editor. */
export function* outsideDeadline<Result>(
  command: { deadline: number },
  work: UpdateRoutine<Result>,
): UpdateRoutine<Result> {
  const start = yield* currentTime();
  const result = yield* work;
  command.deadline += (yield* currentTime()) - start;
  return result;
}

export function* notify(notice: UpdateNotice): UpdateRoutine<void> {
  yield { kind: "notify", notice };
}

/** Waits until the condition holds or the deadline passes. */
export function* waitUntil(condition: () => boolean, deadline = Infinity): UpdateRoutine<void> {
  let now = yield* currentTime();
  while (!condition() && now < deadline) now = yield { kind: "wait", until: deadline };
}

export function* sleep(ms: number): UpdateRoutine<void> {
  yield* waitUntil(() => false, (yield* currentTime()) + ms);
}

export function* startTask<Kind extends TaskKind>(
  kind: Kind,
  request: UpdateTasks[Kind]["request"],
): UpdateRoutine<TaskOf<Kind>> {
  const task: TaskOf<Kind> = { kind, request };
  yield { kind: "start", task };
  return task;
}

export function hasEnded(task: TaskOf<TaskKind>): boolean {
  return task.result !== undefined;
}

export function* awaitTask<Kind extends TaskKind>(
  task: TaskOf<Kind>,
): UpdateRoutine<UpdateTasks[Kind]["result"]> {
  yield* waitUntil(() => hasEnded(task));
  assert(task.result !== undefined, "a wait without a deadline ends only when its condition holds");
  return task.result;
}

export function* runTask<Kind extends TaskKind>(
  kind: Kind,
  request: UpdateTasks[Kind]["request"],
): UpdateRoutine<UpdateTasks[Kind]["result"]> {
  return yield* awaitTask(yield* startTask(kind, request));
}

/** Stops an upload unless it has ended, and returns its result. */
export function* stopUpload(task: TaskOf<"upload">): UpdateRoutine<UploadResult> {
  if (!hasEnded(task)) yield { kind: "stop", task };
  return yield* awaitTask(task);
}
