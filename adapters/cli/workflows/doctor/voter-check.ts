/** The check of `ciruela doctor` that each base directory has one voter list, with a majority to spare. */
import { NOT_SET } from "../../../../kernel/boundary/status/diagnostics-page.ts";
import { formatPeerLineRemedy } from "../../../client/report/notices/voter-messages.ts";
import { printable } from "../../../client/report/text-formatting.ts";
import { assessVoters } from "../cluster/voter-health.ts";
import { type ClusterFacts, directoriesOf } from "../../../client/diagnosis/cluster-facts.ts";
import {
  type CheckResult,
  failure,
  type Finding,
  groupsOf,
  listOf,
  namesOf,
  skipped,
  warning,
} from "../../../client/diagnosis/findings.ts";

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
  const undecided = findUndecidedDirectories(facts).filter(
    (key) => !all.some(({ list }) => list.path === `/${key}`),
  );
  const silent = findSilentLines(facts);
  const isPair = undecided.length > 0 && up.length + silent.length === 2;
  const outlook = isPair ? "; with two servers, conditional changes are unguarded" : "";
  const remedy = isPair || undecided.length === 0 ? null : formatPeerLineRemedy(silent);
  if (remedy !== null) {
    const paths = listOf(undecided.map((key) => `/${key}`));
    const causes = new Set(
      silent.map(({ name, address }) => `${name} does not ${address === null ? "resolve" : "respond"}`),
    );
    const message = `\`edit\`, \`patch\` and \`put-file\` are blocked in ${paths}: choosing the first voters needs every server in peers.txt, but ${listOf([...causes])}`;
    findings.push(warning(silent, message, remedy));
  }
  return {
    findings,
    summary: all.map(({ summary }) => summary).join("; ") || `none have been chosen yet${outlook}`,
  };
}

/** Returns the directories for which some server has no voter list, and would derive one from `peers.txt`. */
function findUndecidedDirectories({ up, path }: ClusterFacts): readonly string[] {
  const undecided = up
    .flatMap((server) => directoriesOf(server, path))
    .filter(({ voters, settings }) => voters === null && (settings["voters"] ?? NOT_SET) === NOT_SET);
  return [...new Set(undecided.map(({ key }) => key))];
}

/** Returns the entries of `peers.txt` whose server is down. The address is null if the name does not resolve. */
function findSilentLines({
  servers,
  up,
}: ClusterFacts): readonly { readonly name: string; readonly address: string | null }[] {
  const lines = new Map(up.flatMap(({ peers }) => peers ?? []).map(({ addr, name }) => [addr, name]));
  const down = servers.flatMap(({ isUp, survey: { address, denial } }) => {
    const name = lines.get(address);
    return isUp || denial !== null || name === undefined ? [] : [{ name, address }];
  });
  const unresolved = new Set(up.flatMap(({ status }) => status?.unresolved ?? []));
  for (const { name } of down) unresolved.delete(name);
  return [...down, ...Array.from(unresolved, (name) => ({ name, address: null }))];
}
