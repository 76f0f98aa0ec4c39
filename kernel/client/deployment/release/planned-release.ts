/** The input and the output that the planners of `rollback`, `release retry` and `release stop` share. */
import type { VersionRank } from "../../../reconciliation/version.ts";
import { findExpiryWarnings } from "../../survey/expiry-plan.ts";
import type { VersionHistory } from "../history.ts";
import type { DeploymentNotice, DeploymentRefusal, ReleasePlan } from "../outcome.ts";
import type { DeploymentRequest, ReleaseIntent } from "../request.ts";

export type ReleaseRequest = Extract<DeploymentRequest, { intent: ReleaseIntent }>;
export type HaltPlan = { readonly history: VersionHistory; readonly version: VersionRank };
export type PlannedRelease =
  | { readonly plan: ReleasePlan; readonly warnings: readonly DeploymentNotice[] }
  /** The path's first rollout is running, so there is nothing to sign again. */
  | { readonly halt: HaltPlan }
  | DeploymentRefusal;

/** Describes what signing a kept version again does to the expiry. A cancellation only returns to the previous state. */
export function expiryNoticesOf(
  { history, target, job }: ReleasePlan,
  now: number,
): readonly DeploymentNotice[] {
  const { role, inheritedExpiry: expires } = job;
  const periodMs = expires === undefined ? null : expires - now;
  const warnings = role === "cancel" ? [] : findExpiryWarnings(history.responding, periodMs, target.image);
  return expires === undefined ? warnings : [...warnings, { kind: "expiry_inherited", expires }];
}
