/** The check of `ciruela doctor` that each base directory has one voter list, with a majority to spare. */
import { NOT_SET } from "../../../../kernel/boundary/status/diagnostics-page.ts";
import { printable } from "../../../client/report/text-formatting.ts";
import { assessVoters } from "../cluster/voter-health.ts";
import type { ClusterFacts } from "./cluster-facts.ts";
import { type CheckResult, failure, type Finding, groupsOf, namesOf, skipped, warning } from "./findings.ts";

export function checkVoters(facts: ClusterFacts): CheckResult {
  const { servers, up, path } = facts;
  const directories = up.flatMap(({ diagnostics }) => Object.values(diagnostics?.directories ?? {}));
  if (directories.every(({ voters }) => voters === undefined))
    return skipped("the servers do not report their voters");
  const all = assessVoters(servers, path);
  const findings = all.flatMap(({ list, risk }): readonly Finding[] => {
    const key = list.path.slice(1);
    const clusters = groupsOf(
      up,
      ({ diagnostics }) => diagnostics?.directories[key]?.voters?.cluster_id ?? null,
    );
    if (clusters.length > 1) {
      const parts = clusters.map(([id, members]) => `${printable(id)} on ${namesOf(members)}`);
      return [
        failure(
          clusters.slice(1).flatMap(([, members]) => members),
          `the cluster ID of ${printable(list.path)} is ${parts.join(", but ")}`,
          "remove the servers of the other cluster from peers.txt, or merge the clusters with `ciruela voters reset`",
        ),
      ];
    }
    if (risk === null) return [];
    const missing = risk.hosts.map((name) => ({ name }));
    return [(risk.reason === "voters_blocked" ? failure : warning)(missing, risk.message, risk.remedy)];
  });
  return {
    findings,
    summary:
      all.map(({ summary }) => summary).join("; ") || `none have been chosen yet${formatOutlook(facts)}`,
  };
}

/** Explains why the first conditional change will not create an automatic list. */
function formatOutlook({ servers, up }: ClusterFacts): string {
  const isPinned = up.some(({ settings }) =>
    [...settings.values()].some((each) => (each["voters"] ?? NOT_SET) !== NOT_SET),
  );
  if (isPinned) return "";
  const listed = new Set(up.flatMap(({ peers }) => peers ?? []).map(({ addr }) => addr));
  const down = servers.filter(({ isUp, survey }) => !isUp && listed.has(survey.address));
  if (up.length + down.length === 2) return "; with two servers, conditional changes are unguarded";
  return down.length === 0 ? "" : `; the first conditional change will wait for ${namesOf(down)}`;
}
