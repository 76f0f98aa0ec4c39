/** Applies the guards (`guards.ts`) during a deployment: collects the findings, and reports those that only warn. */
import type { ReadResult } from "../read/state.ts";
import { type UpdateRoutine, remainingTime, runTask, outsideDeadline } from "../update/routine.ts";
import type { UploadMode, UploadJob } from "../upload/state.ts";
import { emptiesPath, type Emptiness } from "./empty-tree.ts";
import { type Finding, type Intent, judgeFindings, findVersionFaults } from "./guards.ts";
import { type SignedImage, UNKNOWN_SIGNER } from "./history.ts";
import type { DeploymentRefusal, PathView, Place } from "./outcome.ts";
import { planRollout } from "./plan.ts";
import { type DeploymentRun, wallTime } from "./request.ts";

const CURRENT_READ_TIMEOUT_MS = 30_000;

export function checkFindings(
  { request, host }: DeploymentRun,
  place: Place,
  findings: readonly Finding[],
  intent: Intent = request.intent,
): DeploymentRefusal | null {
  const { refused, warnings } = judgeFindings(intent, findings);
  for (const finding of warnings) host.notify(place, { kind: "guard", finding });
  return refused === undefined ? null : { kind: "guard", finding: refused };
}

/** A signature covers every file of a version, so the user must not sign blindly what a server has sent. */
export function checkSigner(
  { request, host }: DeploymentRun,
  place: Place,
  version: SignedImage,
  isFallback = false,
): DeploymentRefusal | null {
  if (version.trust === "trusted") return null;
  if (request.mustBeSigned) return { kind: "untrusted", version };
  host.notify(place, { kind: "untrusted", version, isFallback });
  return null;
}

export function* readCurrent(
  run: DeploymentRun,
  { cluster }: Place,
  timeoutMs = CURRENT_READ_TIMEOUT_MS,
): UpdateRoutine<ReadResult> {
  const deadlineMs = Math.min(timeoutMs, yield* remainingTime(run.deadline));
  return yield* runTask("read", {
    entryPoints: cluster.entryPoints,
    wanted: { kind: "index" },
    deadlineMs,
    acceptsAnySigner: true,
  });
}

/** Decides whether content without files, which often results from a failed build, may replace the current version. */
export function* checkEmpty(
  run: DeploymentRun,
  place: Place,
  source: string,
  emptiness: Emptiness,
): UpdateRoutine<DeploymentRefusal | null> {
  const current = yield* readCurrent(run, place);
  if (current.ok ? !emptiesPath(emptiness, current.index) : current.code === "nothing_there") return null;
  const finding = { guard: "empty", source, emptiness, current } as const;
  return (yield* outsideDeadline(run, run.host.confirm(place, finding)))
    ? null
    : checkFindings(run, place, [finding]);
}

/** Plans a canary rollout, and checks the version that the user signs as its rollback. */
export function* checkRollout(
  run: DeploymentRun,
  place: Place,
  view: PathView,
  { mode, oldImage: named }: { readonly mode: UploadMode; readonly oldImage: string | null },
): UpdateRoutine<Pick<UploadJob, "canary"> | DeploymentRefusal> {
  const { canary: steps, clusters } = run.request;
  if (!steps) return {};
  if (clusters.length > 1) return { kind: "canary_clusters" };
  const rollout = planRollout(steps, view, mode, yield* wallTime(run));
  if ("kind" in rollout) return rollout;
  const { canary, fallback } = rollout;
  if (canary.before !== null) {
    const [signer = UNKNOWN_SIGNER] = yield* run.host.identify(place, fallback ? [fallback] : []);
    const version = { ...signer, image: canary.before };
    const isNamed =
      named !== null && [canary.before, fallback?.release?.id].some((id) => id?.startsWith(named));
    const faults = fallback === undefined || isNamed ? [] : findVersionFaults(fallback, view.responding);
    const findings = faults.map((guard) => ({ guard, version, isFallback: true }) as const);
    const refusal = checkFindings(run, place, findings, "deploy") ?? checkSigner(run, place, version, true);
    if (refusal !== null) return refusal;
  }
  if (run.request.dryRun !== true) run.host.notify(place, { kind: "rollout", rollout, view });
  return { canary };
}
