/**
 * Reports the changes to files that a deployment discards, such as a flag that a user has disabled with `put-file`.
 *
 * The timestamp query shows whether the live version is a change, so a deployment over a build sends no further request. The log
 * and the history have not been verified, so they must never decide more than a message.
 */
import type { IndexBody } from "../../core/index/builder.ts";
import { ownTreeOf } from "../../core/index/retain-manifest.ts";
import { differencesBetween } from "../../core/index/trees/difference.ts";
import type { ImageId, VPath } from "../../core/model/ids.ts";
import { releaseIdOf } from "../../core/model/release.ts";
import { ancestorsOf } from "../../reconciliation/ancestry.ts";
import { findLoggedVersion, traceDeployment } from "../../reconciliation/logged-version.ts";
import type { PublicKey } from "../../signatures/public-key.ts";
import { type MergedLog, readLog } from "../records/read-log.ts";
import { awaitTask, currentTime, remainingTime, startTask, type UpdateRoutine } from "../update/routine.ts";
import type { ReplacedVersion } from "../upload/state.ts";
import type { HistoryVersion } from "./history.ts";
import { fallbacksOf, observeHistory } from "./observe.ts";
import type { DiscardedChange, DiscardedChanges, Place } from "./outcome.ts";
import type { DeploymentRun } from "./request.ts";

/** The deployment is complete, so its report must not take long. */
const TIMEOUT_MS = 6_000;

export function* checkDiscardedChanges(
  command: Pick<DeploymentRun, "request" | "host" | "down">,
  place: Place,
  live: ReplacedVersion | null,
  build: IndexBody & { readonly image: ImageId },
): UpdateRoutine<void> {
  if (live?.isChange !== true || live.image === build.image) return;
  const start = yield* currentTime();
  const run = { ...command, start, deadline: start + TIMEOUT_MS };
  const { view, history } = yield* observeHistory(run, place);
  const versions = "kind" in history ? [] : history.versions;
  const replaced = versions.find((each) => each.image === live.image || each.aliases?.includes(live.image));
  const root = versions.find((each) => releaseIdOf(each) === replaced?.origin?.root?.id);
  const files = replaced && root ? yield* findLostFiles(run, [root, replaced], build) : null;
  if (files?.length === 0) return;
  const merged = view.responding.length === 0 ? null : yield* readLog(place.path, fallbacksOf(view));
  run.host.notify(place, {
    kind: "changes_discarded",
    image: replaced === undefined ? live.image : releaseIdOf(replaced),
    isKept: replaced !== undefined,
    changes: merged?.kind === "log" ? findLastChanges(merged, place.path, live.image) : [],
    files,
  });
}

function* findLostFiles(
  { deadline }: DeploymentRun,
  versions: readonly [root: HistoryVersion, changed: HistoryVersion],
  build: IndexBody,
): UpdateRoutine<DiscardedChanges["files"]> {
  if (versions.some(({ sources }) => sources.length === 0)) return null;
  const deadlineMs = yield* remainingTime(deadline);
  const rootTask = yield* startTask("index", { version: versions[0], deadlineMs });
  const changedTask = yield* startTask("index", { version: versions[1], deadlineMs });
  const [root, changed] = [yield* awaitTask(rootTask), yield* awaitTask(changedTask)];
  if (!root.ok || !changed.ok) return null;
  const tree = ownTreeOf(changed.index);
  const touched = new Set(differencesBetween(tree, ownTreeOf(root.index)).map(({ path }) => path));
  const lost = differencesBetween(tree, ownTreeOf(build)).filter(({ path }) => touched.has(path));
  // A directory is named only if nothing in it is.
  const parents = new Set(lost.map(({ path }) => path.slice(0, path.lastIndexOf("/"))));
  return lost.flatMap(({ path, kind }) => (parents.has(path) ? [] : { path, wasRemoved: kind === "extra" }));
}

function findLastChanges(
  { log, signers }: MergedLog,
  path: VPath,
  image: ImageId,
): readonly DiscardedChange[] {
  function lookUp(id: ImageId, timestamp: number) {
    const version = findLoggedVersion(log, path, id, timestamp || Infinity);
    const record = version && traceDeployment(log, path, version).at(-1);
    return { build: { id }, origin: record?.statement.origin, record };
  }
  const byKey = new Map<string, DiscardedChange>();
  for (const { origin, record } of ancestorsOf(lookUp(image, 0), lookUp)) {
    if (!record || origin?.parent === undefined) break;
    const { key, statement } = record;
    const comment = signers.get(key)?.comment ?? null;
    if (!byKey.has(key))
      byKey.set(key, { key: key as PublicKey, comment, time: statement.time, message: statement.message });
  }
  return [...byKey.values()];
}
