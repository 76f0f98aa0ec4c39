/**
 * The process of a `deploy` client. It drives the kernel's deployment with `retain` as `ciruela sync --retain` and
 * `ciruela rollback` do (`adapters/client/upload/retain.ts` and `restore-version.ts`).
 */
import {
  type ClusterVersion,
  mergeReleaseHistories,
  newestReleaseIn,
} from "../../../kernel/client/survey/release-history.ts";
import {
  chooseRollbackTarget,
  planRollback,
  ROLLOUT_SURVEY_TIMEOUT_MS,
  planRolloutFallback,
} from "../../../kernel/client/survey/release-plan.ts";
import type { SurveyedServer } from "../../../kernel/client/survey/survey.ts";
import { finalisationJobsOf, finaliseRollout } from "../../../kernel/client/deployment/finalise-canary.ts";
import {
  deployWithRetention,
  type RetainSettings,
} from "../../../kernel/client/deployment/retain/two-steps.ts";
import {
  classifyRestore,
  planRetainedRollback,
} from "../../../kernel/client/deployment/retain/retain-base.ts";
import { hasSameFile, preparedTreeOf } from "../../../kernel/client/deployment/retain/retain-plan.ts";
import { runTask, sleep, type UpdateRoutine } from "../../../kernel/client/update/routine.ts";
import {
  UPLOADER_DEFAULTS,
  type UploaderState,
  type UploadJob,
} from "../../../kernel/client/upload/uploader.ts";
import { assert } from "../../../kernel/core/base/assert.ts";
import { entryOf, pathOf } from "../../../kernel/core/index/accessors.ts";
import type { IndexBody } from "../../../kernel/core/index/builder.ts";
import { isInManifest } from "../../../kernel/core/index/retain-manifest.ts";
import { selectEntries } from "../../../kernel/core/index/trees/select.ts";
import type { MachineId } from "../../../kernel/core/model/ids.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import type { Change, Fact, Signature, Version } from "../../model/facts.ts";
import type { DeployVerb } from "../../scenarios/script/script.ts";
import { type Content, type ContentEntry, fileOf } from "../../world/disk/content/generated-trees.ts";
import { ASSET_DIRECTORY, webBuildOf } from "../../world/disk/content/web-builds.ts";
import type { Process } from "../../world/hosts/host-types.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";
import { endingOf, sealedTreeOf } from "./change-process.ts";
import { type UpdateClient, type UpdateObserver, updateProcess, writeSource } from "./update-process.ts";

/** The run's side of a deployment: its lookups of images and hosts, and its callbacks. */
export type DeployObserver = Pick<UpdateObserver, "reported" | "surveyed" | "ended"> & {
  contentOf(image: string): Content;
  machineOf(host: string): MachineId;
  wall(): number;
  /** `content` is null if the image has been signed before. */
  signed(
    version: Version,
    content: Content | null,
    job: UploadJob,
    role: Pick<Signature, "isAutomatic">,
  ): void;
  plannedRollback(plan: Pick<Fact<"rollback_planned">, "from" | "target" | "kept">): void;
  warned(warning: string): void;
};

type KnownTree = { readonly tree: IndexBody; readonly content: Content };
type DeployRun = UpdateClient & {
  readonly verb: DeployVerb;
  readonly observer: DeployObserver;
  /** The tree of the latest planned upload, and the latest uploader. */
  planned: (KnownTree & { readonly isInterim: boolean }) | null;
  uploader: UploaderState | null;
};
type Ending = UpdateRoutine<Change["ending"]>;

export function deployProcess(client: UpdateClient, verb: DeployVerb, observer: DeployObserver): Process {
  const run: DeployRun = { ...client, verb, observer, planned: null, uploader: null };
  function signed(version: Version, job: UploadJob): void {
    const index = run.uploader?.transfers[0]?.source.index;
    // An uploader may also sign the change of another client, in order to complete it.
    if (version.image !== (job.known ?? index?.image)) {
      const { canary: _, ...plain } = job;
      return observer.signed(version, null, { ...plain, oldImage: null }, { isAutomatic: true });
    }
    const planned = job.known === undefined ? run.planned : null;
    const isAutomatic = planned === null || (planned.isInterim && version.image === job.oldImage);
    observer.signed(version, planned?.content ?? null, job, { isAutomatic });
  }
  return updateProcess(
    run,
    verb.back === undefined ? sync(run) : rollBack(run, verb.back),
    { ...observer, signed, uploading: (state) => void (run.uploader = state) },
    { confirm: verb.confirm ?? null },
  );
}

function* surveyCluster({
  settings,
}: DeployRun): UpdateRoutine<Record<"responding" | "silent", readonly SurveyedServer[]>> {
  const all = yield* runTask("survey", {
    entryPoints: settings.entryPoints,
    deadlineMs: ROLLOUT_SURVEY_TIMEOUT_MS,
  });
  const configured = all.filter(({ isConfigured }) => isConfigured !== false);
  return {
    responding: configured.filter(({ answered }) => answered),
    silent: configured.filter(({ answered }) => !answered),
  };
}

function* sync(run: DeployRun): Ending {
  const { verb, observer, settings } = run;
  let canary: UploadJob["canary"];
  if (verb.canary !== undefined) {
    const { responding } = yield* surveyCluster(run);
    if (responding.length === 0) return "refused";
    const steps = verb.canary.map((hosts) => hosts.map((host) => observer.machineOf(host)));
    canary = { steps, ...planRolloutFallback(responding, observer.wall()) };
  }
  const build = sealedTreeOf(run, webBuildOf(verb.content));
  const ending = yield* deploy(run, build, build.tree, {
    policy: { patterns: [`${ASSET_DIRECTORY}/**`], periodMs: Math.floor(verb.period / MILLISECOND) },
    dropsRetained: verb.drops === true,
    isDerived: false,
    oldImage: null,
    canary,
  });
  for (const job of finalisationJobsOf(run.uploader?.transfers ?? []))
    yield* finaliseRollout(job, settings.entryPoints);
  return ending;
}

/** Rolls back to the default target if `steps` is 1, and otherwise to that earlier entry of the history, like `--to`. */
function* rollBack(run: DeployRun, steps: number): Ending {
  const { observer, settings } = run;
  const { responding, silent } = yield* surveyCluster(run);
  const releases = { ...mergeReleaseHistories(responding), silent };
  const { versions } = releases;
  const target =
    steps === 1
      ? chooseRollbackTarget(releases, versions, observer.wall())
      : (versions.filter(({ isTakenBack, isUnverified }) => !isTakenBack && !isUnverified)[steps] ?? null);
  if (target === null) return "refused";
  const { job } = planRollback(releases, target, observer.wall());
  const kept = steps === 1 ? responding.flatMap((server) => server.versions ?? []) : [];
  observer.plannedRollback({ from: newestReleaseIn(releases), target, kept });
  function* resign(warning?: string, planned = job): Ending {
    if (warning !== undefined) observer.warned(warning);
    const { path, entryPoints } = settings;
    const upload = {
      source: "" as RootName,
      known: (target as ClusterVersion).image,
      path,
      mode: "replace",
      ...planned,
    } as const;
    const { succeeded } = yield* runTask("upload", { job: upload, entryPoints, onReport() {} });
    return succeeded ? "made" : "unknown";
  }
  const method = classifyRestore(releases, target, job);
  if (method.kind !== "compare") return yield* resign(method.kind === "busy" ? "not_retained" : undefined);
  const { current } = method;
  // The real command downloads both indexes and the missing files. `read` lines cover such reads.
  const [live, old] = [current, target].map(({ image }) => sealedTreeOf(run, observer.contentOf(image)));
  assert(live !== undefined && old !== undefined, "both versions have a tree");
  const plan = planRetainedRollback(
    { index: live.index, origin: current },
    old.index,
    responding,
    observer.wall(),
  );
  if (plan === null) return yield* resign();
  const { build, policy, dropsRetained } = plan;
  if (dropsRetained) observer.warned("base_unusable");
  const missing = selectEntries(build, (entry) => !hasSameFile(build, live.index, pathOf(build, entry)));
  return yield* deploy(
    run,
    { tree: build, content: old.content },
    missing,
    {
      policy,
      dropsRetained,
      isDerived: true,
      oldImage: current.image,
      canary: undefined,
    },
    () => resign("not_retained", { ...job, oldImage: null }),
  );
}

/** @param local the files of the build that the client can supply itself */
function* deploy(
  run: DeployRun,
  build: KnownTree,
  local: IndexBody,
  options: Pick<RetainSettings, "policy" | "dropsRetained" | "isDerived" | "oldImage" | "canary">,
  resign?: () => Ending,
): Ending {
  const { observer, verb } = run;
  const source = writeSource(run, build.content);
  const known = [build];
  const settings = {
    ...run.settings,
    ...options,
    confirm: verb.confirm ?? null,
    earlyMs: UPLOADER_DEFAULTS.earlyMs,
    withoutMajority: false,
    startedAt: observer.wall(),
  };
  const ended = yield* deployWithRetention<never>(settings, build.tree, {
    *checkBase({ index }) {
      known.push({ tree: index, content: observer.contentOf(index.image) });
      yield* sleep(0);
      return null;
    },
    sourceOf(tree, step) {
      run.planned = { tree, content: contentOfPlan(tree, known), isInterim: step === "interim" };
      return { source, prepared: preparedTreeOf(tree, local) };
    },
    notify: ({ kind }) => observer.warned(kind),
  });
  if (ended.kind === "resign_instead" && resign !== undefined) return yield* resign();
  return ended.kind === "uploaded" && ended.step === "next" ? endingOf(ended.result) : "refused";
}

/** Finds the bytes of a planned image in the trees that it was composed from. */
function contentOfPlan(tree: IndexBody, sources: readonly KnownTree[]): Content {
  const content = new Map<string, ContentEntry>();
  for (let entry = 1; entry < tree.entryCount; entry++) {
    const path = pathOf(tree, entry);
    const listed = entryOf(tree, entry);
    const found =
      listed.kind === "directory"
        ? ({ kind: "directory" } as const)
        : isInManifest(path)
          ? fileOf(new Uint8Array(0))
          : sources.find((each) => hasSameFile(tree, each.tree, path))?.content.get(path.slice(1));
    assert(found !== undefined, "a planned image has only files of the build and of its bases");
    const isFile = found.kind === "file" && listed.kind === "file";
    content.set(path.slice(1), isFile ? fileOf(found.bytes, listed.executable) : found);
  }
  return content;
}
