/** Explains what the hooks have done with a version that a rollback, a stop or a failed deployment restores. */
import type { RestorationFault } from "../../../../kernel/client/outcome/restoration.ts";
import type { SurveyedServer } from "../../../../kernel/client/survey/survey.ts";
import { groupBy } from "../format.ts";
import { printable } from "../text-formatting.ts";

/**
 * Returns one clause for each kind of fault, with the output of the first server that reports any.
 *
 * @param name the restored version, as it is displayed
 */
export function describeRestorationFaults(
  faults: readonly RestorationFault[],
  name: string,
  listServers: (servers: readonly SurveyedServer[]) => string,
): string {
  const clauses = [...groupBy(faults, ({ kind }) => kind)].map(([kind, group]) => {
    const servers = listServers(group.map(({ server }) => server));
    const detail = group.find((each) => each.detail !== "")?.detail;
    const cause = detail === undefined ? "" : ` (${printable(detail)})`;
    return {
      check_rejected: `the \`check\` hook rejected the rollback to ${name} on ${servers}${cause}`,
      after_failed: `the \`after\` hook failed for the restored version, ${name}, on ${servers}${cause}`,
      after_pending: `the \`after\` hook has not finished for the restored version, ${name}, on ${servers}`,
    }[kind];
  });
  return clauses.join("; ");
}

/**
 * Returns the remedy for the gravest fault. A plain `release retry` would deploy the cancelled build again.
 *
 * @param formatCommand returns a quoted command that names the restored version with `--to`
 */
export function adviseOnRestoration(
  kinds: readonly RestorationFault["kind"][],
  formatCommand: (command: "rollback" | "release retry") => string,
): string {
  if (kinds.includes("check_rejected"))
    return `deploy a corrected build, or make the hook accept the earlier version and run ${formatCommand("rollback")}`;
  return kinds.includes("after_failed")
    ? `the service may be down, so fix the cause on the servers and run ${formatCommand("release retry")}`
    : "the service may not be running yet, so check `ciruela status`";
}
