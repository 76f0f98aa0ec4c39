/** Performs the tasks of the kernel's update routines against a real cluster. */
import { mergeClusters } from "../../../kernel/client/update/merge-clusters.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { createStatusClient } from "../connection/status-client.ts";
import { readImage, surveyCluster, withEntryPoints } from "../read/read-image.ts";
import { type TrustPolicy, NO_TRUST } from "../trust/trusted-keys.ts";
import { runUpload, type UploadOverrides } from "../upload/run-upload.ts";
import type { UploadSettings } from "../settings.ts";
import { ClusterAccess } from "../connection/cluster-access.ts";
import { runUpdateRoutine, type StepPerformers, type TaskPerformer } from "./run-routine.ts";

export type UploadTaskOptions = UploadOverrides & {
  readonly keys: readonly SigningKey[];
  readonly progressMs: number;
};

/** Returns the hosts of the first cluster, which is the one that a change reads its base version from. */
export function entryPointsOf({ clusters }: Pick<UploadSettings, "clusters">): readonly string[] {
  return clusters[0]?.entryPoints ?? [];
}

/** Returns the performers that resolve names and fetch single status pages. */
export function statusPerformers(access: ClusterAccess): StepPerformers {
  const { get, resolve } = createStatusClient(access);
  return {
    signal: access.signal,
    resolve: ({ name }) => resolve(name),
    page: ({ address, target }) => get(address, target),
  };
}

/** Returns a copy of the command in which the hosts of one cluster are grouped, as with `-m`. */
export async function withMergedClusters<Command extends Pick<UploadSettings, "clusters" | "access">>(
  command: Command,
): Promise<Command> {
  const { clusters, access } = command;
  if (clusters.length < 2) return command;
  return { ...command, clusters: await runUpdateRoutine(mergeClusters(clusters), statusPerformers(access)) };
}

export function surveyPerformers({
  path,
  access,
}: {
  readonly path: VPath;
  readonly access: ClusterAccess;
}): StepPerformers {
  return {
    ...statusPerformers(access),
    survey: (from) =>
      surveyCluster(path, { ...from, access, deadlineMs: access.withTunnelTime(from.deadlineMs) }),
  };
}

/** Returns the performers of all tasks that change nothing. */
export function queryPerformers(
  { path, access, features }: Pick<UploadSettings, "access" | "features"> & { readonly path: VPath },
  trust: () => TrustPolicy,
  namedHosts: readonly string[],
): StepPerformers {
  return {
    ...surveyPerformers({ path, access }),
    read: ({ wanted, acceptsAnySigner, ...from }) =>
      readImage(
        path,
        wanted,
        { ...from, access, features, keepsIndex: true, namedHosts },
        acceptsAnySigner ? NO_TRUST : trust(),
      ),
  };
}

export function uploadPerformer(
  options: UploadSettings,
  { keys, progressMs, ...overrides }: UploadTaskOptions,
): TaskPerformer<"upload"> {
  return async ({ job, entryPoints, rules, onReport }, stop) => {
    const target = withEntryPoints({ ...options, ...rules }, entryPoints);
    const run = await runUpload([job], target, progressMs, keys, onReport, {
      ...overrides,
      ...rules,
      stop,
      namedHosts: entryPointsOf(options),
    });
    return { ...run, index: run.transfers[0]?.source.index ?? null };
  };
}
