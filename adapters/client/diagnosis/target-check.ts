/** The check of `ciruela doctor` that the settings of the project's target suit the cluster as it is now. */
import { assignCanaryGroups } from "../../../kernel/client/survey/canary-groups.ts";
import { splitHostPort } from "../../net/dns/host-lookup.ts";
import { quoted } from "../report/text-formatting.ts";
import type { SelectedTarget } from "../project/target.ts";
import type { ClusterFacts, ExaminedServer } from "./cluster-facts.ts";
import { type CheckResult, failure, type Finding, skipped, subjectOf, warning } from "./findings.ts";
import { identitiesOf } from "./peer-links.ts";

export type TargetSettings = Pick<
  SelectedTarget,
  "name" | "file" | "source" | "confirm" | "environment" | "canary"
>;

export function checkTarget(
  cluster: ClusterFacts,
  target: TargetSettings | undefined,
  predicted: CheckResult,
): CheckResult {
  if (target === undefined) return skipped("this command does not use a project file");
  const strays = findStrayHosts(cluster);
  const findings = [...predicted.findings];
  // The dns and tcp checks give the same remedy for a host that is also unreachable.
  const unreported = cluster.servers.filter(
    (each) => strays.includes(each) && each.survey.isUnlisted !== true,
  );
  if (unreported.length > 0)
    findings.push(
      warning(
        unreported,
        `${subjectOf(unreported, "is", "are")} in the hosts of the target ${target.name}, but in no other server's peers.txt`,
        `if a server was retired, remove it from \`hosts\` in ${quoted(target.file)}; otherwise add it to peers.txt`,
      ),
    );
  return { findings, summary: `the settings of the target ${target.name} suit this cluster` };
}

/** Finds the causes for which `sync` and `promote` would refuse the target's `canary`. */
export function checkCanarySteps(
  cluster: ClusterFacts,
  target: TargetSettings | undefined,
): readonly Finding[] {
  const steps = target?.canary ?? [];
  const responding = findMembers(cluster).filter(({ survey }) => survey.answered);
  if (target === undefined || steps.length === 0 || responding.length === 0) return [];
  const change = `change \`canary\` in ${quoted(target.file)}`;
  const older = responding.filter(({ survey }) => !survey.features.includes("canary"));
  if (older.length > 0) {
    const message = `the target ${target.name} has \`canary\`, but ${subjectOf(older, "does", "do")} not support canary rollouts`;
    return [failure(older, message, `upgrade Ciruela there, or ${change}`)];
  }
  const groups = assignCanaryGroups(
    responding.map(({ survey }) => survey),
    steps,
  );
  if (groups.ok) return [];
  const message = `the target ${target.name} has the canary ${quoted(groups.detail)}, but no reachable server of its destination has that name`;
  return [failure([], message, `start that server, or ${change}; \`ciruela status\` lists the names`)];
}

/** Returns the servers that count towards `confirm`. */
export function findMembers(cluster: ClusterFacts): readonly ExaminedServer[] {
  const strays = findStrayHosts(cluster);
  return cluster.servers.filter(
    (each) => each.survey.isConfigured !== false && (each.isUp || !strays.includes(each)),
  );
}

/** Returns the target's hosts that no running server lists. The client waits for them as if they were members. */
export function findStrayHosts({
  servers,
  up,
  unresolved,
}: ClusterFacts): readonly { readonly name: string }[] {
  // A server that does not report its peers may list any of them.
  if (up.some(({ peers }) => peers === null)) return [];
  const hostOf = (name: string): string => splitHostPort(name, 0).host.toLowerCase();
  const peers = up.flatMap(({ peers: listed }) => listed ?? []);
  const identities = new Set(peers.flatMap(({ addr, machine_id: machine }) => [addr, machine ?? addr]));
  const names = [...peers.map(({ name }) => name), ...up.flatMap(({ status }) => status?.unresolved ?? [])];
  const hosts = new Set(names.map(hostOf));
  const isListed = (server: ExaminedServer): boolean =>
    identitiesOf(server).some((each) => identities.has(each)) ||
    (!server.isUp && hosts.has(hostOf(server.name)));
  return [
    ...servers.filter((each) => each.isEntryPoint && !isListed(each) && up.some((other) => other !== each)),
    ...unresolved.filter((name) => !hosts.has(hostOf(name))).map((name) => ({ name })),
  ];
}
