/** The check of `ciruela doctor` for configuration that differs between servers. */
import { type Address, hostOf, keyOf } from "../../../../kernel/core/model/ids.ts";
import { NOT_SET } from "../../../../kernel/boundary/status/diagnostics-page.ts";
import { printable } from "../../../client/report/text-formatting.ts";
import type { UserKey } from "../../../client/diagnosis/access-check.ts";
import type { ClusterFacts, ExaminedServer } from "../../../client/diagnosis/cluster-facts.ts";
import {
  type CheckResult,
  failure,
  type Finding,
  groupsOf,
  listOf,
  namesOf,
  skipped,
  subjectOf,
  warning,
} from "../../../client/diagnosis/findings.ts";
import { findBrokenLinks } from "../../../client/diagnosis/peer-links.ts";
import { compareDeployKeys, findUnlistedSenders } from "../cluster/drift.ts";

/** Settings whose difference stops replication or exposes files. Any other difference may be deliberate. */
const CRITICAL_SETTINGS = [
  "num-levels",
  "append-only",
  "enforce-download-keys",
  "required-signatures",
  "environment",
];
const DIRECTORY_FILE_SETTING = /^(?:num-levels|append-only|auto-clean|keep-(?:min-|max-|recent))/;

export function checkConfiguration({ up, path }: ClusterFacts, keys: readonly UserKey[]): CheckResult {
  const senders = findUnlistedSenders(
    up,
    up.flatMap(({ survey }) => survey.addresses),
  );
  if (up.length < 2 && senders.length === 0) return skipped("only one server responded");
  const all = [...new Set(up.flatMap(({ settings }) => [...settings.keys()]))].toSorted();
  const directories = all.filter((key) => path === null || key === keyOf(path));
  const findings = [
    ...findDuplicateIds(up),
    ...findUnlistedServers(up),
    ...senders,
    ...directories.flatMap((key) => [
      ...findMissingDirectory(up, key),
      ...compareSettings(up, key),
      ...findUnknownVoters(up, key),
    ]),
    ...compareDeployKeys(up, path, keys),
  ];
  const subject = up.every(({ diagnostics }) => diagnostics !== null)
    ? "the servers"
    : "the servers that report them";
  return { findings, summary: `${subject} have the same peers, settings and deploy keys` };
}

function findDuplicateIds(up: readonly ExaminedServer[]): readonly Finding[] {
  return groupsOf(up, ({ survey }) => (survey.isCopy ? survey.machine : null)).map(([, members]) =>
    failure(
      members,
      subjectOf(members, "shares its machine ID with another server", "have the same machine ID"),
      "on the clone, run `rm /etc/machine-id; systemd-machine-id-setup`, and restart ciruela-server",
    ),
  );
}

function findUnlistedServers(up: readonly ExaminedServer[]): readonly Finding[] {
  const bySender = groupsOf(findBrokenLinks(up).unlisted, ({ sender }) => sender.name).map(
    ([name, links]) => ({
      name,
      receivers: links.map(({ receiver }) => receiver),
    }),
  );
  const hasFleetName = up.some(({ diagnostics }) => {
    const names = diagnostics?.peers.map(({ name }) => name) ?? [];
    return new Set(names).size < names.length;
  });
  const remedy = hasFleetName
    ? "add each server to the DNS name in peers.txt, which takes up to a minute, or stop it if it is retiring"
    : "use the same peers.txt on every server";
  const keyOfReceivers = ({ receivers }: (typeof bySender)[number]) =>
    receivers.map(({ name }) => name).join();
  return groupsOf(bySender, keyOfReceivers).map(([, senders]) => {
    const receivers = senders[0]?.receivers ?? [];
    const message = `peers.txt on ${namesOf(receivers)} does not list ${namesOf(senders)}`;
    return failure(receivers, message, remedy);
  });
}

function findMissingDirectory(up: readonly ExaminedServer[], key: string): readonly Finding[] {
  // A server that hides the directory from this user is reported by the access check.
  const without = up.filter(({ settings, survey }) => !settings.has(key) && survey.denial === null);
  if (without.length === 0) return [];
  const message = `${subjectOf(without, "does", "do")} not have the base directory /${printable(key)}`;
  const remedy = `unless that is intended, copy configs/${printable(key)}.yaml and its keys there, and reload ciruela-server`;
  return [warning(without, message, remedy)];
}

function compareSettings(up: readonly ExaminedServer[], key: string): readonly Finding[] {
  const names = new Set(up.flatMap(({ settings }) => Object.keys(settings.get(key) ?? {})));
  return [...names].flatMap((name) => {
    const values = groupsOf(up, ({ settings }) => {
      const own = settings.get(key) ?? {};
      return Object.hasOwn(own, name) ? (own[name] ?? null) : null;
    });
    if (values.length < 2) return [];
    const parts = values.map(([value, members]) => `${printable(value)} on ${namesOf(members)}`);
    const file = DIRECTORY_FILE_SETTING.test(name) ? `configs/${printable(key)}.yaml` : "server.yaml";
    return [
      (CRITICAL_SETTINGS.includes(name) ? failure : warning)(
        values.slice(1).flatMap(([, members]) => members),
        `${printable(name)} of /${printable(key)} is ${parts.join(", but ")}`,
        `use the same setting in ${file} on every server, and reload ciruela-server`,
      ),
    ];
  });
}

/** Finds pinned voters that no server lists or is. Such a voter counts as one that is permanently down. */
function findUnknownVoters(up: readonly ExaminedServer[], key: string): readonly Finding[] {
  const pages = up.flatMap(({ diagnostics }) => diagnostics ?? []);
  const spellings = pages.flatMap(({ hostname, machine_id: own, peers }) => [
    hostname,
    own,
    ...peers.flatMap(({ name, addr, machine_id: machine }) => [
      name,
      name.replace(/:\d+$/, ""),
      addr,
      hostOf(addr as Address).replaceAll(/[[\]]/g, ""),
      machine ?? name,
    ]),
  ]);
  const known = new Set(spellings.map((each) => each.toLowerCase()));
  const unknownOn = ({ settings }: ExaminedServer): string | null => {
    const pinned = settings.get(key)?.["voters"] ?? NOT_SET;
    // A server omits its own entry, so only a second server can confirm that spelling.
    if (pinned === NOT_SET || pages.length < 2) return null;
    return listOf(pinned.split(" ").filter((name) => !known.has(name.toLowerCase()))) || null;
  };
  return groupsOf(up, unknownOn).map(([names, members]) =>
    warning(
      members,
      `voters of /${printable(key)} on ${namesOf(members)} names ${names}, which peers.txt does not list`,
      "correct voters in server.yaml, and reload ciruela-server",
    ),
  );
}
