/** The check of `ciruela doctor` that the settings of the project's target suit the cluster as it is now. */
import { keyOf } from "../../../../kernel/core/model/ids.ts";
import { splitHostPort } from "../../../net/dns/host-lookup.ts";
import { pluralise } from "../../../plural.ts";
import { printable, quoted } from "../../output/text-formatting.ts";
import type { SelectedTarget } from "../../project/target.ts";
import type { ClusterFacts, ExaminedServer } from "./cluster-facts.ts";
import { type CheckResult, failure, type Finding, namesOf, skipped, subjectOf, warning } from "./findings.ts";
import { identitiesOf } from "./peer-links.ts";

export type TargetSettings = Pick<SelectedTarget, "name" | "file" | "source" | "confirm">;

export function checkTarget(cluster: ClusterFacts, target: TargetSettings | undefined): CheckResult {
  if (target === undefined) return skipped("this command does not use a project file");
  const strays = findStrayHosts(cluster);
  const findings = [...checkConfirm(cluster, target, strays), ...checkReplaceable(cluster, target)];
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

function checkConfirm(
  { servers, path }: ClusterFacts,
  { name, file, confirm }: TargetSettings,
  strays: readonly object[],
): readonly Finding[] {
  if (confirm === null) return [];
  const members = servers.filter(
    (each) => each.survey.isConfigured !== false && (each.isUp || !strays.includes(each)),
  );
  // The access check reports a destination that no server has.
  if (members.length === 0) return [];
  const setting = `the target ${name} has confirm: ${confirm}`;
  const needed =
    confirm === "all" ? members.length : confirm === "majority" ? (members.length >> 1) + 1 : confirm;
  const unreadable = members.filter(({ survey }) => survey.denial === "may_not_read");
  // Such a user cannot discover the whole cluster either, so the number of servers is unknown.
  if (unreadable.length > 0 && (typeof confirm !== "number" || members.length - unreadable.length < needed))
    return [
      failure(
        unreadable,
        `${setting}, but your keys may not read the destination on ${namesOf(unreadable)}`,
        `add your key to download-keys there, or remove \`confirm\` from ${quoted(file)}`,
      ),
    ];
  if (needed > members.length) {
    const scope = path === null ? "the cluster has" : `${printable(path)} is on`;
    return [
      failure(
        [],
        `${setting}, but ${scope} only ${pluralise(members.length, "server")}, so every deployment would fail`,
        `set \`confirm\` to ${members.length}, majority or all in ${quoted(file)}`,
      ),
    ];
  }
  const down = members.filter(({ isUp }) => !isUp);
  if (needed <= members.length - down.length) return [];
  return [
    failure(
      down,
      `${setting}, which needs ${pluralise(needed, "server")}, but ${subjectOf(down, "is", "are")} unavailable`,
      "fix the faults above, or deploy with a lower --confirm",
    ),
  ];
}

/** `sync` replaces the target's destination, which an append-only directory never allows. */
function checkReplaceable(
  { up, path }: ClusterFacts,
  { name, file, source }: TargetSettings,
): readonly Finding[] {
  if (path === null || source === null) return [];
  const refusing = up.filter(({ settings }) => settings.get(keyOf(path))?.["append-only"] === "true");
  if (refusing.length === 0) return [];
  const key = printable(keyOf(path));
  return [
    failure(
      refusing,
      `the target ${name} replaces ${printable(path)}, but /${key} is append-only on ${namesOf(refusing)}`,
      `set append-only: false in configs/${key}.yaml, or remove \`source\` from ${quoted(file)} and use sync --target ${name} --append SRC:DEST`,
    ),
  ];
}
