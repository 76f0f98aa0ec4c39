/** Arranges the events of a path and the versions that its servers keep into the rows of `ciruela history`. */
import { buildIdOf, type BuildIds } from "../../../../kernel/client/deployment/build-ids.ts";
import type { ImageId } from "../../../../kernel/core/model/ids.ts";
import { releaseIdOf } from "../../../../kernel/core/model/release.ts";
import type { VersionEntry } from "../../../client/read/list-versions.ts";
import { type HistoryEvent, isChange } from "./event-cells.ts";

export type HistoryRow = {
  /** One event, or a run of changes to files, newest first. */
  readonly events: readonly [HistoryEvent, ...HistoryEvent[]];
  readonly build: ImageId | null;
  /** The version that the servers keep of the newest event. */
  readonly entry: VersionEntry | undefined;
  /** True if no later row has the same version, so that the entry's signature and its changes are this row's. */
  readonly isLatest: boolean;
  /** `changed` means that the servers keep a build only with changes to its files. */
  readonly files: "current" | "kept" | "changed" | "gone" | null;
  /** The build that was live before the row, if that is known. */
  readonly previous: ImageId | null;
};

/** How many rejected versions, which were never live, may lie between a version and the one that it is compared with. */
const FAILURES_MAX = 10;

/** @param events newest first */
export function arrangeRows(
  events: readonly HistoryEvent[],
  entries: readonly VersionEntry[],
  builds: BuildIds,
): readonly HistoryRow[] {
  const buildOf = ({ image }: HistoryEvent): ImageId | null => image && buildIdOf(builds, image);
  const runs = foldChanges(events);
  const seen = new Set<ImageId | null>();
  return runs.map((run, at): HistoryRow => {
    const [event] = run;
    const build = buildOf(event);
    const entry = entries.find((each) => releaseIdOf(each) === build);
    // A later attempt that has failed does not hide the deployment that is live.
    const isOwn = entry?.isPresent !== true || event.outcome === "live" || event.outcome === "hook_failed";
    const isLatest = event.outcome !== null && isOwn && !seen.has(build);
    if (isLatest) seen.add(build);
    const isChanged = entries.some(({ origin, isTakenBack }) => origin?.root?.id === build && !isTakenBack);
    const kept = entry?.isPresent === true && isLatest ? "current" : "kept";
    const files = event.outcome === null ? null : entry !== undefined ? kept : isChanged ? "changed" : "gone";
    const before = runs
      .slice(at + 1, at + 1 + FAILURES_MAX)
      .find(([{ outcome }]) => outcome !== "rejected")?.[0];
    const previous = before === undefined || run.length > 1 ? null : buildOf(before);
    return { events: run, build, entry, isLatest, files, previous };
  });
}

/** A run has one outcome. A change that has lost a race has no known outcome, and does not end a run. */
function foldChanges(events: readonly HistoryEvent[]): readonly HistoryRow["events"][] {
  const runs: [HistoryEvent, ...HistoryEvent[]][] = [];
  for (const event of events) {
    const run = runs.at(-1);
    const continues =
      run !== undefined &&
      isChange(run[0]) &&
      isChange(event) &&
      new Set([run[0], event].flatMap(({ origin }) => origin?.root?.id ?? [])).size <= 1 &&
      (event.outcome === run[0].outcome || (event.outcome === "unknown" && run[0].outcome === "live"));
    if (continues) run.push(event);
    else runs.push([event]);
  }
  return runs;
}
