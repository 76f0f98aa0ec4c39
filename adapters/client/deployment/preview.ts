/** Works out what a deployment would do, for the dry runs of the command line and the library. It signs nothing. */
import type { DirectoryUpload, DeploymentOptions } from "../../../kernel/client/deployment/request.ts";
import { emptiesPath, type Emptiness, emptinessOf } from "../../../kernel/client/deployment/empty-tree.ts";
import { checkCommitOrder, findLiveVersion } from "../../../kernel/client/deployment/replaced-version.ts";
import { previewBuild } from "../../../kernel/client/deployment/run.ts";
import { okResult, type Result } from "../../../kernel/core/base/result.ts";
import { KIND_DIRECTORY, KIND_LINK, type PackedIndex } from "../../../kernel/core/index/packed.ts";
import { kindOf, pathOf, sizeOf } from "../../../kernel/core/index/accessors.ts";
import { readManifest } from "../../../kernel/core/index/retain-manifest.ts";
import { describeRefusal } from "./refusals.ts";
import type { DeploymentSession } from "./session.ts";
import type { ClientErrorCode } from "../report/reason-codes.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { buildIndex } from "../local/local-index.ts";
import { readSourceOf } from "../read/read-image.ts";
import { changesBetween, type EntryChange, readChanges } from "../read/version-diff.ts";
import type { Reporter } from "../report/reporter.ts";
import { examineCluster } from "../diagnosis/examine-cluster.ts";
import { formatReadError } from "../read/read-errors.ts";
import { formatUploadName } from "../report/notices/upload-messages.ts";
import type { ClusterFacts } from "../diagnosis/cluster-facts.ts";
import { predictDeployment } from "../diagnosis/predict-deployment.ts";
import { keyOf, type MachineId } from "../../../kernel/core/model/ids.ts";
import { suggestRetain } from "../upload/retain-hint.ts";
import type { HistoryVersion } from "../../../kernel/client/deployment/history.ts";
import type { DeploymentOutcome, Place } from "../../../kernel/client/deployment/outcome.ts";
import type { SurveyedServerAccess } from "../connection/access-denials.ts";
import type { UploadSettings } from "../settings.ts";
import { isAbsent } from "../../../kernel/client/update/read-base.ts";
import { checkDiscardedChanges } from "../../../kernel/client/deployment/discarded-changes.ts";
import { atPlace } from "../../../kernel/client/deployment/observe.ts";
import { describeBlockSizeConflict } from "../report/notices/retain-messages.ts";

const READ_TIMEOUT_MS = 30_000;

type PreviewSettings = UploadSettings & DeploymentOptions;

export type DeploymentPreview = {
  readonly servers: readonly SurveyedServerAccess[];
  readonly hasResponded: boolean;
  /** The current version, if it could be read, and the one that would replace it. */
  readonly old: PackedIndex | null;
  readonly index: PackedIndex;
  /** Null if the current version is unknown. */
  readonly changes: readonly EntryChange[] | null;
  /** Why the upload needs `--allow-empty`, or null if it does not. */
  readonly emptying: Emptiness | null;
  /** Why the servers would keep their current version. It is also a `conflict`, unless the mode accepts that. */
  readonly obstacle: string | null;
  readonly conflict: PredictedFailure | null;
  readonly failure: PredictedFailure | null;
  readonly requiredKeys: number;
};

/** Previews the upload of one build to one cluster. `keys` is empty if the user's keys are unknown. */
export async function previewDeployment(
  command: PreviewSettings,
  target: Place & { readonly upload: DirectoryUpload },
  build: PackedIndex,
  { keys, session }: { readonly keys: readonly SigningKey[]; readonly session: DeploymentSession },
  reporter: Reporter,
): Promise<DeploymentPreview> {
  const { path, cluster, upload: job } = target;
  const { mode } = job;
  const from = readSourceOf(command, READ_TIMEOUT_MS, cluster);
  const facts = await examineCluster(path, from, false);
  const servers = facts.servers.map(({ survey }) => survey);
  const planned = await session.run((request, host) => previewBuild(request, host, target, build));
  const { current: currentRead, next } = planned;
  const old = currentRead.ok ? currentRead.index : null;
  const index = next === build ? build : await buildIndex(next);
  const plan =
    "refusal" in planned.job
      ? await describeRefusal(await session.contextOf(target), planned.job.refusal)
      : okResult(planned.job.canary?.steps.flat() ?? []);
  if (!command.retention && mode === "replace" && old !== null && readManifest(old) === null)
    suggestRetain(reporter, path, { older: old, newer: build }, "would delete");
  if (mode === "replace")
    await session.run(function* (request, host) {
      const live = findLiveVersion(servers);
      yield* atPlace(target, checkDiscardedChanges({ request, host }, target, live, index));
      yield* checkCommitOrder({ request, host }, target, live, index.image);
    });
  const uploadName = formatUploadName({ cluster: cluster.name, path });
  const emptiness = mode === "replace" && !command.allowEmpty ? emptinessOf(build) : null;
  const emptying = emptiness !== null && old !== null && emptiesPath(emptiness, old) ? emptiness : null;
  // A server that denies read access still counts as reachable, because the user's key may be allowed to upload.
  const hasResponded = servers.some(({ answered, denial }) => answered || denial === "may_not_read");
  const isKnown = currentRead.ok || isAbsent(currentRead);
  if (hasResponded && !isKnown)
    reporter.note(
      `warning: cannot list the files that would change: ${formatReadError(uploadName, currentRead, command.access.diagnostics)}`,
    );
  const obstacle = isKnown ? findObstacle(job, index, old) : null;
  const code = mode === "append" ? "already_exists" : "replace_doesnt_match_index";
  const conflict = obstacle === null || mode === "append_weak" ? null : { code, detail: obstacle };
  const { conflictingBlockBytes: size } = planned;
  const sizeFailure =
    size === undefined ? null : { code: "block_size_differs", detail: describeBlockSizeConflict(size) };
  const failure = predictFailure(command, job, facts, keys, plan) ?? conflict ?? sizeFailure;
  const requiredKeys = Math.max(
    1,
    ...facts.up.map(({ settings }) => Number(settings.get(keyOf(path))?.["required-signatures"]) || 1),
  );
  const changes = !isKnown ? null : obstacle === null ? listChanges(old === null ? build : index, old) : [];
  return {
    servers,
    hasResponded,
    old,
    index,
    changes,
    emptying,
    obstacle,
    conflict,
    failure,
    requiredKeys,
  };
}

/** Compares the target of a rollback, stop or retry with the version that it replaces. Without a kept one, it lists no changes. */
export async function previewReleaseChanges(
  source: Parameters<typeof readChanges>[0],
  { plan, trees }: Extract<DeploymentOutcome, { kind: "release_planned" }>,
): Promise<{
  readonly from: HistoryVersion | undefined;
  readonly changes: Awaited<ReturnType<typeof readChanges>>;
}> {
  const { history, target, action } = plan;
  const from = history.versions.find(({ image }) => image === plan.from && action !== "restore");
  const changes = trees
    ? okResult(changesBetween(...trees))
    : await readChanges(source, from ?? target, target);
  return { from, changes };
}

/** The reason code and the message with which the upload would fail. */
type PredictedFailure = { readonly code: string; readonly detail: string };

/**
 * Predicts why an upload would fail, with the checks of `doctor` and the planner.
 *
 * @param plan the machine IDs of the canaries, or the refusal
 * @param keys the user's keys, or none if they are unknown
 */
function predictFailure(
  command: PreviewSettings,
  job: DirectoryUpload,
  cluster: ClusterFacts,
  keys: readonly SigningKey[],
  plan: Result<readonly MachineId[], ClientErrorCode>,
): PredictedFailure | null {
  const prediction = predictDeployment(cluster, {
    keys: keys.length > 0 ? keys : null,
    replaces: job.mode === "replace",
    confirm: command.confirm,
    expires: (command.expiresMs ?? null) !== null,
    environment: command.record?.environment ?? null,
    canaryMachines: plan.ok ? plan.value : [],
    // A conditional change and `--append-weak` do not wait for servers that are down.
    early: job.oldImage === null && job.mode !== "append_weak" ? command : { earlyHosts: 1, earlyShare: 0 },
  });
  for (const { code, message, remedy } of Object.values(prediction).flatMap(({ findings }) => findings))
    if (code !== undefined && cluster.up.length > 0) return { code, detail: `${message}: ${remedy}` };
  return plan.ok || plan.code === "unreachable" ? null : plan;
}

/** Explains why the servers would keep their current version, or returns null if the upload may replace it. */
function findObstacle(
  { mode, oldImage }: DirectoryUpload,
  index: PackedIndex,
  old: PackedIndex | null,
): string | null {
  if (old?.image === index.image) return null;
  if (mode !== "replace")
    return old === null
      ? null
      : `the path already has another version, which ${mode === "append" ? "--append" : "--append-weak"} does not replace`;
  return oldImage === null || oldImage === old?.image ? null : "the current version is not the expected one";
}

/** Lists the changes to the current version. Removals come last, where a long list cannot hide them. */
function listChanges(index: PackedIndex, old: PackedIndex | null): readonly EntryChange[] {
  const isRemoval = ({ kind }: EntryChange): boolean => kind === "missing" || kind === "expired";
  if (old !== null)
    return changesBetween(old, index).toSorted((a, b) => Number(isRemoval(a)) - Number(isRemoval(b)));
  const entries = Array.from({ length: index.entryCount }, (_, at): EntryChange => {
    const isFile = kindOf(index, at) !== KIND_DIRECTORY && kindOf(index, at) !== KIND_LINK;
    return { kind: "extra", path: pathOf(index, at), before: null, after: isFile ? sizeOf(index, at) : null };
  });
  return entries.filter(({ path }) => path !== "/");
}
