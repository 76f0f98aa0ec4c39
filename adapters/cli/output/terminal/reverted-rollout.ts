/**
 * Detects, for `ciruela status`, that a path serves its version because the latest rollout was reverted. The servers
 * then all agree, so nothing else in the status shows the failure. It needs the version history, which a survey
 * includes only for a single path.
 */
import {
  type ClusterVersion,
  mergeReleaseHistories,
  servedImageOf,
} from "../../../../kernel/client/survey/release-history.ts";
import type { SurveyedServer } from "../../../../kernel/client/survey/survey.ts";
import type { VPath } from "../../../../kernel/core/model/ids.ts";
import { rollbackTimestampOf } from "../../../../kernel/reconciliation/version-role.ts";
import { printable, shortId } from "../../../client/report/text-formatting.ts";
import { relativeTime } from "../../../client/report/format.ts";
import type { ServerNames } from "../../../client/report/server-names.ts";

export type RevertedRollout = {
  readonly path: VPath;
  readonly cancelled: Pick<ClusterVersion, "image" | "timestamp">;
  readonly restored: ClusterVersion;
  /** The servers that still serve the cancelled version, for example because the restored one is damaged. */
  readonly unreverted: readonly SurveyedServer[];
  /** The servers that report a failure of each hook for the cancelled version. */
  readonly failures: Readonly<Record<"check" | "after", readonly SurveyedServer[]>>;
};

export function findRevertedRollout(path: VPath, servers: readonly SurveyedServer[]): RevertedRollout | null {
  const { versions, refused, arriving } = mergeReleaseHistories(servers);
  const restored = versions.find(({ isPresent }) => isPresent);
  if (restored === undefined || (arriving !== null && arriving.timestamp > restored.timestamp)) return null;
  const cancelled =
    [...versions, refused].find(
      (each) =>
        each !== null && each.image !== restored.image && rollbackTimestampOf(each) === restored.timestamp,
    ) ?? null;
  if (cancelled === null) return null;
  const check = servers.filter((server) => server.refused?.image === cancelled.image);
  const after = servers.filter(
    (server) =>
      server.versions?.some(({ image, afterFailed }) => afterFailed && image === cancelled.image) === true,
  );
  const unreverted = servers.filter((server) => servedImageOf(server) === cancelled.image);
  return { path, cancelled, restored, unreverted, failures: { check, after } };
}

export function describeRevertedRollout(
  { path, cancelled, unreverted, failures }: RevertedRollout,
  names: ServerNames,
  nowMs: number,
): string {
  const rollout = `${printable(path)} (${shortId(cancelled.image)}, started ${relativeTime(cancelled.timestamp, nowMs)})`;
  const hooks = Object.entries(failures)
    .filter(([, servers]) => servers.length > 0)
    .map(([event, servers]) => ` Its ${event} hook failed on ${names.list(servers)}.`);
  const cause =
    hooks.length === 0
      ? " No server reports a failed hook. `ciruela history` shows whether it failed or was cancelled."
      : hooks.join("");
  const outcome =
    unreverted.length === 0 ? "reverted" : `cancelled, but it is still live on ${names.list(unreverted)}`;
  return `The last rollout to ${rollout} was ${outcome}.${cause}`;
}
