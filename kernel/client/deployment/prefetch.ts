/**
 * Downloads an index while a survey waits for the entry point's peers, which takes three round trips on a new connection.
 *
 * A prefetch decides nothing. An index is identified by its hash, so a wrong guess costs only its transfer, and the routine
 * still reads the path's state after the survey.
 */
import { historyPagePath } from "../../boundary/status/status-page-parser.ts";
import type { Address, ImageId } from "../../core/model/ids.ts";
import type { ReadResult } from "../read/state.ts";
import { parseListedVersions } from "../survey/history-page.ts";
import { awaitTask, runTask, startTask, type TaskOf, type UpdateRoutine } from "../update/routine.ts";
import type { Place } from "./outcome.ts";

type PrefetchProgress = { image?: ImageId; address?: Address; read?: ReadResult };
export type IndexPrefetch = { readonly task: TaskOf<"branch">; readonly progress: PrefetchProgress };

/** Starts to fetch the index of the entry point's previous version, which is the usual target of a rollback. */
export function* prefetchPreviousIndex(place: Place, deadlineMs: number): UpdateRoutine<IndexPrefetch> {
  const progress: PrefetchProgress = {};
  function* routine(): UpdateRoutine<void> {
    const [address] = yield* runTask("resolve", { name: place.cluster.entryPoints[0] ?? "" });
    if (address === undefined) return;
    const page = yield* runTask("page", { address, target: historyPagePath(place.path) });
    const versions = parseListedVersions(page ?? {}, place.path);
    const live = versions.find(({ isPresent }) => isPresent);
    const image = versions.find((each) => each.image !== live?.image)?.image;
    if (image === undefined) return;
    Object.assign(progress, { image, address });
    const version = { image, holders: [address], sources: [address] };
    progress.read = yield* runTask("index", { version, deadlineMs });
  }
  return { task: yield* startTask("branch", { place, routine: routine() }), progress };
}

/** Returns the prefetched index if it is that of this version, and its server has responded to the survey. Otherwise null. */
export function* awaitPrefetched(
  { task, progress }: IndexPrefetch,
  { image, sources }: { readonly image: ImageId; readonly sources: readonly Address[] },
): UpdateRoutine<Extract<ReadResult, { ok: true }> | null> {
  if (progress.image !== image || !sources.some((each) => each === progress.address)) return null;
  yield* awaitTask(task);
  return progress.read?.ok === true ? progress.read : null;
}

/** Starts to fetch the current index into the client's cache, so that the next read needs only a delta. */
export function* prefetchCurrentIndex(place: Place, deadlineMs: number): UpdateRoutine<TaskOf<"branch">> {
  function* routine(): UpdateRoutine<void> {
    const { entryPoints } = place.cluster;
    yield* runTask("read", {
      entryPoints,
      deadlineMs,
      wanted: { kind: "index" },
      acceptsAnySigner: true,
      asksOthers: false,
    });
  }
  return yield* startTask("branch", { place, routine: routine() });
}
