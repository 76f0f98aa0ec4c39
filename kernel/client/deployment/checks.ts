/** Applies the guards (`guards.ts`) during a deployment: collects the findings, and reports those that only warn. */
import type { ReadResult } from "../read/state.ts";
import { type UpdateRoutine, remainingTime, runTask, outsideDeadline } from "../update/routine.ts";
import { pollSignerAcceptance } from "../update/signer-acceptance.ts";
import type { UploadMode, UploadJob } from "../upload/state.ts";
import { emptiesPath, type Emptiness } from "./empty-tree.ts";
import { type Finding, type Intent, judgeFindings, findVersionFaults } from "./guards.ts";
import { type SignedImage, UNKNOWN_SIGNER } from "./history.ts";
import { atPlace } from "./observe.ts";
import type { DeploymentRefusal, PathView, Place, UntrustedSigner } from "./outcome.ts";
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

type SignerCheckOptions = {
  /** A survey of the place, if the command has one. */
  readonly view?: PathView;
  /** True if the guard `revoked` has run, so that a revoked version is one that the user has named. */
  readonly isGuarded?: true;
  readonly isFallback?: true;
};

/** A signature covers every file of a version, so the user or the cluster must trust its signer. */
export function* checkSigner(
  { request, host }: DeploymentRun,
  place: Place,
  version: SignedImage,
  { view, isGuarded, isFallback }: SignerCheckOptions = {},
): UpdateRoutine<UntrustedSigner | null> {
  if (version.trust === "trusted") return null;
  if (request.mustBeSigned) return { kind: "untrusted", version, acceptance: null };
  if (isGuarded && version.isRevoked) {
    host.notify(place, { kind: "revoked_named", version, isFallback: isFallback === true });
    return null;
  }
  const poll = pollSignerAcceptance(place.path, version.signers, place.cluster.entryPoints, view?.servers);
  const acceptance = yield* atPlace(place, poll);
  return acceptance.isAccepted ? null : { kind: "untrusted", version, acceptance };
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
    const refusal =
      checkFindings(run, place, findings, "deploy") ??
      (yield* checkSigner(run, place, version, { view, isGuarded: true, isFallback: true }));
    if (refusal !== null) return refusal;
  }
  if (run.request.dryRun !== true) run.host.notify(place, { kind: "rollout", rollout, view });
  return { canary };
}
