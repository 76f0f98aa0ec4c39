/**
 * Prevents a command from signing the content of a revoked key or of a failed rollout again, which would put it on every
 * server.
 *
 * The user overrides this by naming the version. Deploying the same files with an accepted key clears a revocation,
 * but an earlier rollback to them does not. A server that does not report revocations never causes a refusal.
 */
import { historyPagePath } from "../../boundary/status/status-page-parser.ts";
import type { VPath } from "../../core/model/ids.ts";
import { findVersionFaults, GUARDS } from "../deployment/guards.ts";
import { isAuthorUnknown, type ListedVersion, parseListedVersions } from "../survey/history-page.ts";
import { mergeReleaseHistories } from "../survey/release-history.ts";
import type { SurveyedServer } from "../survey/state.ts";
import { type BaseVersion, ROLLOUT_SURVEY_MS } from "./read-base.ts";
import { runTask, type UpdateRoutine, notify } from "./routine.ts";

/** Queries the server that sent the base of a change, and the others if needed. Returns its history entry if the change must be refused. */
export function* findRefusedBase(
  path: VPath,
  { index, origin, entryPoints }: BaseVersion,
  named: string | null,
): UpdateRoutine<ListedVersion | null> {
  if (origin.isOwn === true || (named !== null && index.image.startsWith(named))) return null;
  const page = yield* runTask("page", { address: origin.address, target: historyPagePath(path) });
  const listed = parseListedVersions(page ?? {}, path).find(({ image }) => image === index.image);
  const isRefused = (version: ListedVersion, servers: readonly SurveyedServer[]): boolean =>
    findVersionFaults(version, servers).some((guard) => GUARDS.change[guard] === "refuse");
  // Only the other servers can tell whether a rollout has passed.
  if (listed === undefined || isRefused({ ...listed, isUnverified: false }, [])) return listed ?? null;
  const { expires } = listed.annotations ?? {};
  if (expires !== undefined) yield* notify({ kind: "expiry_cancelled", expires });
  if (listed.isUnverified !== true && !isAuthorUnknown(listed)) return null;
  const servers = yield* runTask("survey", { entryPoints, deadlineMs: ROLLOUT_SURVEY_MS });
  const merged = mergeReleaseHistories(servers).versions.find(({ image }) => image === index.image) ?? listed;
  return isRefused(merged, servers) ? merged : null;
}
