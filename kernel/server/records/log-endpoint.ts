/** The parts of the status pages that report records: the `/log/PATH/` page, and the rules on `/history/PATH/`. */
import { directoryAt } from "../../boundary/config.ts";
import { type LogRow, logRowOf } from "../../boundary/status/record-pages.ts";
import { percentDecode } from "../../boundary/status/status-page-parser.ts";
import { rfc3339 } from "../../core/base/rfc3339.ts";
import { supportsFeature } from "../../core/features/feature.ts";
import { keyOf, parseVPath, type VPath } from "../../core/model/ids.ts";
import { peersOf, servesPath } from "../../gossip/peer-table.ts";
import type { NodeState } from "../state/node-state.ts";
import { logAt } from "../state/replication/records.ts";
import { policyOf } from "./policy.ts";
import { deletionTimeOf, expiryTimeOf } from "./removal-rules.ts";

export type LogPage = { readonly path: VPath; readonly records: readonly LogRow[] };

/** Returns the records at or below a path, oldest first, or null if the path is not in a served directory. */
export function logPage(node: NodeState, text: string): LogPage | null {
  const trimmed = text.replace(/\/$/, "");
  const paths = [trimmed, percentDecode(trimmed)].flatMap((each) => parseVPath(each) ?? []);
  const path = paths.find((each) => logAt(node.records, each).paths.has(each)) ?? paths.at(-1);
  if (path === undefined || directoryAt(node.config, path) === undefined) return null;
  const entries = logAt(node.records, path).entries.filter(
    (entry) => entry.path === path || entry.path.startsWith(`${path}/`),
  );
  return { path, records: entries.flatMap(({ records }) => records.map(logRowOf)) };
}

export type PathRulesJson = {
  readonly deleted_at: string | null;
  readonly expired_at: string | null;
  readonly required_signatures: number;
  readonly peers_without_records: readonly string[];
};

/** Returns the field `records` of a history page. It is absent if all of its own fields have their defaults. */
export function pathRulesFieldOf(node: NodeState, path: VPath): { readonly records?: PathRulesJson } {
  const [deletedAt, expiredAt] = [deletionTimeOf(node, path), expiryTimeOf(node, path)];
  const required = policyOf(node, keyOf(path))?.requiredSignatures ?? 1;
  const older = peersOf(node.gossip.view)
    .filter((peer) => peer.features !== null && !supportsFeature(peer, "records"))
    .filter(servesPath(path));
  if ((deletedAt ?? expiredAt) === null && required === 1 && older.length === 0) return {};
  return {
    records: {
      deleted_at: deletedAt === null ? null : rfc3339(deletedAt),
      expired_at: expiredAt === null ? null : rfc3339(expiredAt),
      required_signatures: required,
      peers_without_records: older.map(({ name }) => name),
    },
  };
}
