/**
 * Prevents a command from signing the content of a revoked key again, which would make it valid on every server.
 *
 * The user overrides this by naming the version. Deploying the same files with an accepted key clears a revocation,
 * but an earlier rollback to them does not. A server that does not report revocations never causes a refusal.
 */
import { historyPagePath } from "../../boundary/status/status-page-parser.ts";
import type { VPath } from "../../core/model/ids.ts";
import { type ListedVersion, parseListedVersions } from "../survey/history-page.ts";
import type { BaseVersion } from "./read-base.ts";
import { runTask, type UpdateRoutine } from "./routine.ts";

/** @param named the image ID or prefix that the user gave, if any */
export function mayResign(
  { image, isRevoked }: Pick<ListedVersion, "image" | "isRevoked">,
  named: string | null,
): boolean {
  return !isRevoked || (named !== null && image.startsWith(named));
}

/** Asks the server that sent the base of a change. Returns its history entry if the change must be refused. */
export function* findRevokedBase(
  path: VPath,
  { index, origin }: BaseVersion,
  named: string | null,
): UpdateRoutine<ListedVersion | null> {
  if (mayResign({ image: index.image, isRevoked: true }, named)) return null;
  const page = yield* runTask("page", { address: origin.address, target: historyPagePath(path) });
  const listed = parseListedVersions(page ?? {}, path).find(({ image }) => image === index.image);
  return listed === undefined || mayResign(listed, named) ? null : listed;
}
