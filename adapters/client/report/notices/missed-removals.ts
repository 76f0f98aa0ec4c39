/** The warning of `status` and `doctor` about older servers that still serve a deleted or expired path. */
import type { SurveyedServer } from "../../../../kernel/client/survey/survey.ts";
import type { VPath } from "../../../../kernel/core/model/ids.ts";
import { groupBy, joinNames } from "../format.ts";
import { createServerNames } from "../server-names.ts";
import { printable } from "../text-formatting.ts";

export type MissedRemoval = { readonly path: VPath; readonly servers: readonly SurveyedServer[] };
type RemovalWarning = Pick<MissedRemoval, "servers"> & { readonly message: string; readonly remedy: string };

/** Returns one warning for each set of servers. */
export function describeMissedRemovals(
  removals: readonly MissedRemoval[],
  cluster: readonly SurveyedServer[],
): readonly RemovalWarning[] {
  if (removals.length === 0) return [];
  const names = createServerNames(cluster);
  return [...groupBy(removals, ({ servers }) => names.list(servers))].map(([subject, group]) => {
    const servers = group[0]?.servers ?? [];
    const paths = joinNames(group.map(({ path }) => printable(path)).toSorted());
    const fault =
      servers.length === 1
        ? "does not support records, and still serves"
        : "do not support records, and still serve";
    return {
      servers,
      message: `${subject} ${fault} the deleted or expired ${paths}`,
      remedy: `upgrade ${subject}`,
    };
  });
}
