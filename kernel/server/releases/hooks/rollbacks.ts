/** Recognises rollbacks, which do not wait for the `after` hook of the build that they replace. */
import type { VPath } from "../../../core/model/ids.ts";
import { roleAt } from "../../../reconciliation/logged-version.ts";
import { isRollbackOf } from "../../../reconciliation/version-role.ts";
import type { VersionRank } from "../../../reconciliation/version.ts";
import type { NodeState } from "../../state/node-state.ts";
import { logAt } from "../../state/replication/records.ts";
import { expectedVersionAt } from "../../state/path-state.ts";

/** Returns true if an incoming version rolls back the committed one. */
export function isRollbackAt(node: NodeState, path: VPath, incoming: VersionRank): boolean {
  const committed = expectedVersionAt(node, path);
  if (committed === null || committed.image === incoming.image) return false;
  if (isRollbackOf(incoming, committed)) return true;
  const role = roleAt(logAt(node.records, path), path, incoming);
  return role === "restore" || role === "cancel";
}
