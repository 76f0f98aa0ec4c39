/** The exit statuses of deployments. They are frozen, and compatible with ciruela 0.6.12. */
import type { DeploymentOutcome, DeploymentRefusal } from "../deployment/outcome.ts";
import type { DeploymentRequest } from "../deployment/request.ts";
import type { UploadsResult } from "../update/routine.ts";

export const DEPLOYMENT_EXIT = { ok: 0, source: 1, failed: 3 } as const;

/** Returns the status of a command that uploads local files. */
export function uploadExitStatusOf({ succeeded, sourceFailed }: Omit<UploadsResult, "transfers">): number {
  if (sourceFailed) return DEPLOYMENT_EXIT.source;
  return succeeded ? DEPLOYMENT_EXIT.ok : DEPLOYMENT_EXIT.failed;
}

/** Only `sync` has a local source, so the other commands report an unreadable one as an ordinary failure. */
export function deploymentExitStatusOf(
  intent: DeploymentRequest["intent"],
  outcome: DeploymentOutcome,
): number {
  if (outcome.kind === "ambiguous") return DEPLOYMENT_EXIT.failed;
  if (outcome.kind !== "uploaded" && outcome.kind !== "refused") return DEPLOYMENT_EXIT.ok;
  const succeeded = outcome.kind === "uploaded" && outcome.succeeded;
  const sourceFailed = outcome.kind === "uploaded" ? outcome.sourceFailed : isSourceAtFault(outcome.refusal);
  return uploadExitStatusOf({ succeeded, sourceFailed: sourceFailed && intent === "deploy" });
}

/** An empty source is at fault unless the client could not reach the version that it would replace. */
export function isSourceAtFault(refusal: DeploymentRefusal): boolean {
  if (refusal.kind !== "guard" || refusal.finding.guard !== "empty") return false;
  const { current } = refusal.finding;
  return !(current?.ok === false && (current.code === "unreachable" || current.code === "deadline"));
}
