/**
 * Reports what a deployment has taken away: a later commit, changes to files, and files.
 *
 * These facts arrive with responses that the upload receives anyway: the live version's record with the timestamp query or the
 * survey, and the count with a receipt. None has been verified, so they must never decide more than a message.
 */
import { parseRfc3339 } from "../../core/base/rfc3339.ts";
import type { ImageId } from "../../core/model/ids.ts";
import { type Annotations, COMMIT_TIME_KEY } from "../../core/model/record.ts";
import { mergeReleaseHistories } from "../survey/release-history.ts";
import type { SurveyedServer } from "../survey/state.ts";
import type { UpdateRoutine } from "../update/routine.ts";
import type { ReplacedVersion } from "../upload/state.ts";
import type { PathView, Place, UploadsOutcome } from "./outcome.ts";
import type { DeploymentRun } from "./request.ts";
import { checkDiscardedChanges } from "./discarded-changes.ts";
import { atPlace } from "./observe.ts";

/** A server supplies the name, and Git receives it as an argument. */
const COMMIT_PATTERN = /^[0-9a-f]{7,64}$/;

type Run = Pick<DeploymentRun, "request" | "host">;

export function* reportReplacements(
  run: Run,
  { transfers, isUnswitched }: Omit<UploadsOutcome, "kind">,
  views: ReadonlyMap<Place, PathView>,
): UpdateRoutine<void> {
  if (isUnswitched === true) return;
  for (const { job, cluster, source, finished, receipts, replaced, removedFiles } of transfers) {
    // A failed rollout restores the replaced version, but a failed `after` hook alone does not.
    const isLive = receipts.size > 0 && (finished?.ok === true || job.canary === undefined);
    if (job.mode !== "replace" || !isLive || source.index === null) continue;
    const place = { path: job.path, cluster: cluster.job };
    const live = replaced ?? findLiveVersion(serversAt(views, place));
    const { index } = source;
    if (live?.isChange === true) yield* atPlace(place, checkDiscardedChanges(run, place, live, index));
    if (run.request.intent === "promote") continue;
    yield* checkCommitOrder(run, place, live, index.image);
    if (removedFiles > 0) run.host.notify(place, { kind: "files_removed", count: removedFiles });
  }
}

function serversAt(views: ReadonlyMap<Place, PathView>, { path, cluster }: Place): readonly SurveyedServer[] {
  for (const [place, view] of views)
    if (place.path === path && place.cluster.name === cluster.name) return view.responding;
  return [];
}

export function findLiveVersion(servers: readonly SurveyedServer[]): ReplacedVersion | null {
  const live = mergeReleaseHistories(servers).versions.find(({ isPresent }) => isPresent);
  if (live === undefined) return null;
  const annotations = live.annotations ?? live.source?.annotations ?? {};
  return { image: live.image, annotations, ...(live.origin?.parent && { isChange: true }) };
}

/**
 * Warns if `image` replaces other files from a later commit. A descendant is later. Of two commits that are unrelated, or that
 * the repository cannot compare, the one with the later date is, so a rebased branch replaces its old self silently.
 */
export function* checkCommitOrder(
  { request: { record: own = {} }, host }: Run,
  place: Place,
  live: ReplacedVersion | null,
  image: ImageId,
): UpdateRoutine<void> {
  if (live === null || live.image === image) return;
  const [ours, theirs] = [commitOf(own), commitOf(live.annotations)];
  // Only a commit that the client has read from Git has a date.
  if (ours === null || ours.time === null || theirs === null || ours.name.startsWith(theirs.name)) return;
  if (theirs.time !== null && theirs.time < ours.time) return; // The usual deployment does not wait for Git.
  const known = yield* host.compareCommits(theirs.name, ours.name);
  const isLater =
    known === null || known.relation === "unrelated"
      ? (known?.time ?? theirs.time ?? 0) > ours.time
      : known.relation === "descendant";
  const later = { ...(known && { message: known.subject }), ...live.annotations };
  if (isLater) host.notify(place, { kind: "later_commit_replaced", later, own });
}

function commitOf({ meta }: Annotations): { readonly name: string; readonly time: number | null } | null {
  const name = meta?.["commit"] ?? "";
  return COMMIT_PATTERN.test(name) ? { name, time: parseRfc3339(meta?.[COMMIT_TIME_KEY] ?? "") } : null;
}
