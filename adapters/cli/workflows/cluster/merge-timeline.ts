/** Collects the events that `ciruela history` shows in a terminal. */
import { buildIdOf, type BuildIds, recordLog } from "../../../../kernel/client/deployment/build-ids.ts";
import { judgeEvents } from "../../../../kernel/client/records/timeline.ts";
import { RECORD_KINDS } from "../../../../kernel/core/model/record.ts";
import { releaseIdOf } from "../../../../kernel/core/model/release.ts";
import { ROLES } from "../../../../kernel/reconciliation/version-role.ts";
import type { VersionEntry, VersionList } from "../../../client/read/list-versions.ts";
import type { listLog } from "../../../client/records/read-log.ts";
import type { VPath } from "../../../../kernel/core/model/ids.ts";
import type { HistoryEvent } from "../../output/terminal/event-cells.ts";

/**
 * Returns the events of the log, newest first. A kept version that the log does not name gets an event from its signature, so
 * the result is useful without a log too.
 */
export function mergeTimeline(
  path: VPath,
  { entries, responding }: Pick<VersionList, "entries" | "responding">,
  listed: Awaited<ReturnType<typeof listLog>> | null,
  builds: BuildIds,
): readonly HistoryEvent[] {
  const { events = [], log = null } = listed?.ok === true ? listed.value : {};
  if (log !== null) recordLog(builds, log);
  const logged = events.filter((each) => each.path === path && each.action !== RECORD_KINDS.approve);
  const named = new Set(logged.map(({ image }) => image && buildIdOf(builds, image)));
  const unlogged = entries.filter((each) => !named.has(releaseIdOf(each)));
  const origins = new Map(entries.map((each) => [releaseIdOf(each), each.origin]));
  return judgeEvents([...logged, ...unlogged.map((each) => ({ ...eventOf(each), path }))], log, responding)
    .map((event) => {
      // A server may have derived a root that the record does not state.
      const listedOrigin = event.image === null ? undefined : origins.get(buildIdOf(builds, event.image));
      const isSame = event.origin === undefined || event.origin.parent?.image === listedOrigin?.parent?.image;
      return { ...event, origin: (isSame && listedOrigin) || event.origin };
    })
    .toSorted((a, b) => b.time - a.time);
}

/** A job that has only added its assets to the live build has not deployed that build. */
function eventOf(entry: VersionEntry): Omit<HistoryEvent, "outcome" | "origin"> {
  const {
    image,
    timestamp,
    signers,
    role,
    annotations = {},
  } = (entry.role === "assets" && entry.source) || entry;
  return {
    action: ROLES[role ?? "deploy"].event ?? "deploy",
    time: timestamp,
    timestamp,
    image,
    signers,
    annotations,
  };
}
