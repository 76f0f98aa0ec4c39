/** Predicts for `ciruela sync --dry-run` why an upload would fail, with the checks of `doctor` and the canary planner. */
import type { UploadJob } from "../../../../kernel/client/upload/uploader.ts";
import type { SigningKey } from "../../../crypto/ssh-keys/private-keys.ts";
import type { CanaryStep } from "../../../client/input/canary-steps.ts";
import type { ClusterOptions } from "../../args/options.ts";
import type { Reporter } from "../../../client/report/reporter.ts";
import type { ClusterFacts } from "../doctor/cluster-facts.ts";
import { predictDeployment } from "../doctor/predict-deployment.ts";
import { planCanaryRollout } from "../../../client/upload/canary.ts";

/** The reason code and the message with which the upload would fail. */
export type PredictedFailure = { readonly code: string; readonly detail: string };

/** @param keys the user's keys, or none if they are unknown */
export async function predictFailure(
  command: ClusterOptions & { readonly canary: readonly CanaryStep[] | null },
  job: UploadJob,
  cluster: ClusterFacts,
  keys: readonly SigningKey[],
  reporter: Reporter,
): Promise<PredictedFailure | null> {
  // The planner's notes describe a rollout that is starting.
  const silent = { ...reporter, note() {} };
  const plan =
    command.canary && (await planCanaryRollout({ ...command, uploads: [job] }, command.canary, keys, silent));
  const prediction = predictDeployment(cluster, {
    keys: keys.length > 0 ? keys : null,
    replaces: job.mode === "replace",
    confirm: command.confirm,
    canaryMachines: plan?.ok === true ? plan.value.flatMap(({ canary }) => canary?.steps.flat() ?? []) : [],
    // A conditional change and `--append-weak` do not wait for servers that are down.
    early: job.oldImage === null && job.mode !== "append_weak" ? command : { earlyHosts: 1, earlyShare: 0 },
  });
  for (const { code, message, remedy } of Object.values(prediction).flatMap(({ findings }) => findings))
    if (code !== undefined && cluster.up.length > 0) return { code, detail: `${message}: ${remedy}` };
  return plan === null || plan.ok || plan.code === "unreachable" ? null : plan;
}
