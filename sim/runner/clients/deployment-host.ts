/** The parts of a deployment's request and host that every simulated command shares. */
import { UNKNOWN_SIGNER } from "../../../kernel/client/deployment/history.ts";
import type { ReleasePlan } from "../../../kernel/client/deployment/outcome.ts";
import type { DeploymentRequest, DeploymentHost } from "../../../kernel/client/deployment/request.ts";
import { newestReleaseIn } from "../../../kernel/client/survey/release-history.ts";
import { type UploadJob, UPLOADER_DEFAULTS } from "../../../kernel/client/upload/uploader.ts";
import { okResult } from "../../../kernel/core/base/result.ts";
import type { MachineId } from "../../../kernel/core/model/ids.ts";
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import type { SimulatedCluster } from "../cluster/cluster-state.ts";
import { immediately } from "./routine-machine.ts";

export function requestOptionsOf(
  entryPoints: readonly string[],
  startedAt: number,
): Omit<DeploymentRequest, "intent"> {
  return {
    ...UPLOADER_DEFAULTS,
    clusters: [{ name: "cluster", entryPoints }],
    startedAt,
    now: startedAt,
    mustBeSigned: false,
  };
}

/** A simulated user trusts every signer, excludes nothing, and is never prompted. The invariants check the signatures. */
export function createDeploymentHost(overrides: Partial<DeploymentHost>): DeploymentHost {
  const signer = { ...UNKNOWN_SIGNER, key: "" as PublicKey, trust: "trusted" } as const;
  return {
    notify() {},
    identify: (_, signings) => immediately(signings.map(({ isRevoked }) => ({ ...signer, isRevoked }))),
    identifyBase: () => immediately(signer),
    inheritRecord: () => immediately(okResult({})),
    signRecord: () => immediately([]),
    open: () => immediately("" as RootName),
    findSecrets: () => immediately([]),
    exclusionsOf: () => () => false,
    compareCommits: () => immediately(null),
    runTest: () => immediately(null),
    reportTest() {},
    confirm: () => immediately(false),
    ...overrides,
  };
}

/** Replaces the steps that the planner has chosen. Unlike `--canary`, a script can group any servers, even those that are down. */
export function withScriptedSteps(
  { nodes }: SimulatedCluster,
  job: UploadJob,
  hosts: readonly (readonly string[])[] = [],
): UploadJob {
  const steps = hosts.map((names) => names.map((name) => (nodes.get(name)?.machine ?? "") as MachineId));
  return job.canary === undefined ? job : { ...job, canary: { ...job.canary, steps } };
}

/** @param isDefault false if the user has named the target */
export function recordRollbackPlan(
  { monitor, world }: SimulatedCluster,
  host: string,
  path: string,
  { history, target }: ReleasePlan,
  isDefault = true,
): void {
  const kept = (isDefault ? history.responding : []).flatMap(({ address, versions }) => {
    const holder = world.network.endpointAt(address)?.name ?? "";
    return (versions ?? []).map(({ image, timestamp }) => ({ image, timestamp, holder }));
  });
  monitor.record({ kind: "rollback_planned", host, path, from: newestReleaseIn(history), target, kept });
}
