/** State of the canary releases that this server knows about. */
import type { VersionRank } from "../../../reconciliation/version.ts";
import type { MachineId, MonoMs, VPath } from "../../../core/model/ids.ts";
import type { CanaryPlan } from "../../../core/model/canary-plan.ts";

export type CanaryState = {
  /** Canary releases in progress, keyed by path and version. */
  readonly running: Map<string, CanaryRelease>;
  /** Plans that peers sent with versions that are not yet admitted. The oldest entry is evicted first. */
  readonly offered: Map<string, CanaryPlan>;
  /**
   * Failed versions that have no previous version to roll back to, each with the server on which it failed. These
   * versions are rejected. The oldest entry is evicted first.
   */
  readonly ended: Map<string, MachineId>;
};

export type CanaryRelease = {
  readonly path: VPath;
  readonly version: VersionRank;
  readonly plan: CanaryPlan;
  /** When this server learned of the release, accurate to one gossip round. */
  readonly since: MonoMs;
  /** Servers in the plan that have committed the version and passed their hooks. */
  readonly done: Set<MachineId>;
  /** The first server on which the release failed, or null. */
  failed: MachineId | null;
  /** When the pre-signed rollback was last submitted to admission, or null if it has not been. */
  rollbackAt: MonoMs | null;
  /** True if this canary release's progress has changed since it was last gossiped. */
  hasUpdate: boolean;
};

export function createCanaryState(): CanaryState {
  return { running: new Map(), offered: new Map(), ended: new Map() };
}
