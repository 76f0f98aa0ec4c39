/**
 * Decides which of the discovered hosts belong to the cluster, and which ones an edit of `cluster.yaml` adds or removes.
 *
 * The members' `peers.txt` says who belongs, because servers also join from other projects and are retired by hand. Only
 * the difference between `cluster.yaml` and its baseline is an edit, so a stale checkout neither adds nor removes a server.
 */
import { compareText } from "../../../core/base/text.ts";
import { findUnfinishedRemovals } from "../edit/server-list.ts";
import { type Fault, faultOf } from "../fault.ts";
import { CLUSTER_FILE, type ClusterDirectory, parseEntry } from "../files/applied-state.ts";
import { peerGrantOf } from "../files/grants.ts";
import { findUnavailability, findUnsupportedOption } from "./host-checks.ts";
import type { Host, Server } from "./host.ts";
import { findForeignHosts, findSeparateMembers, isMember, selectNewest, selectOurs } from "./membership.ts";

export type UnreachableHost = Pick<Host, "names" | "isNamed"> & { readonly faults: readonly Fault[] };
export type Discovery = {
  readonly machines: readonly Host[];
  readonly unreachable: readonly UnreachableHost[];
};

/** A host that setup cannot use. `server` is null if it is unreachable or belongs to another cluster. */
export type AbsentHost = {
  readonly address: string;
  readonly faults: readonly Fault[];
  readonly server: Server | null;
};

export type Roster = {
  /** The reachable servers that have a key of the cluster, including stopped and leaving ones. */
  readonly members: readonly Server[];
  /** The hosts without a cluster key that the command line names, or that the members list. */
  readonly blank: readonly Server[];
  readonly absent: readonly AbsentHost[];
  /** The addresses of the servers that a majority is counted from. */
  readonly listed: readonly string[];
  /** The hosts that the edit adds, and the faults of those that are unusable. */
  readonly added: readonly Server[];
  readonly additionFaults: readonly Fault[];
  /** The running members that the edit removes. */
  readonly leaving: readonly Server[];
  /** The other hosts that the edit removes. `survival` says why one may be running, although setup cannot uninstall it. */
  readonly dead: readonly (AbsentHost & {
    readonly isReached: boolean;
    readonly survival: readonly Fault[];
  })[];
  /** The addresses that were removed earlier, but that some members still list. */
  readonly gone: readonly string[];
  readonly conflicts: readonly Fault[];
};

export function majorityOf({ listed }: Pick<Roster, "listed">): number {
  return Math.floor(listed.length / 2) + 1;
}

/** Returns the faults of the servers that stay in the cluster, but are unreachable, stopped or locked. */
export function findMissedServers({ absent, members, blank, added }: Roster): readonly Fault[] {
  const reached = [...new Set([...members, ...blank, ...added])];
  return [
    ...absent.flatMap(({ faults }) => faults),
    ...reached.flatMap((each) => findUnavailability(each) ?? []),
  ];
}

export function takeRoster(
  { machines, unreachable }: Discovery,
  fingerprints: readonly string[],
  directory: ClusterDirectory | null,
): Roster {
  const wanted = directory?.servers.map(({ address }) => address) ?? [];
  const before = directory?.baseline.servers.map((each) => parseEntry(each).address) ?? [];
  const foreign = findForeignHosts(machines, fingerprints);
  const ours = selectOurs(machines, fingerprints);
  const newest = selectNewest(ours);
  const revoked = newest.flatMap(({ state: { record } }) => [
    ...record.revoked,
    ...record.revokedSince,
    ...record.removals.map((each) => peerGrantOf(parseEntry(each).address)),
  ]);
  const peers = [...new Set(ours.flatMap(({ state }) => state.peers))];
  const returning = [
    ...machines.flatMap(({ isNamed, names }) => (isNamed ? names : [])),
    ...wanted.filter((each) => !before.includes(each)),
  ];
  // A checkout that removes the server finishes its retirement instead.
  const delisted = findUnfinishedRemovals(ours).filter(
    (name) => wanted.includes(name) || !before.includes(name),
  );
  const gone = peers.filter(
    (name) =>
      !returning.includes(name) &&
      (delisted.includes(name) ||
        (revoked.includes(peerGrantOf(name)) &&
          !newest.some(({ state }) => state.pending !== "join" && state.peers.includes(name)))),
  );
  const hosts = [
    ...unreachable.map((each) => ({ ...each, machine: null })),
    ...machines.map((machine) => ({
      ...machine,
      machine,
      faults: [
        ...foreign.filter(({ host }) => host === machine.label),
        findUnsupportedOption(machine) ?? [],
      ].flat(),
    })),
  ];
  const roster = {
    members: [],
    blank: [],
    absent: [],
    listed: [],
    added: [],
    additionFaults: [],
    leaving: [],
    dead: [],
    conflicts: [],
  } as {
    [Key in Exclude<keyof Roster, "gone">]: Roster[Key][number][];
  };
  for (const { names, isNamed, machine, faults } of hosts) {
    const address = [...before, ...peers, ...wanted, ...names].find((each) => names.includes(each)) ?? "";
    const server = machine === null || faults.length > 0 ? null : { ...machine, address };
    const member = server !== null && isMember(server) ? server : null;
    const isListed = names.some((name) => peers.includes(name) && !gone.includes(name));
    const entries = wanted.filter((each) => names.includes(each));
    const renamed = entries.find((each) => each !== address);
    if (renamed !== undefined && server !== null && peers.includes(renamed) && peers.includes(address)) {
      const message = `${CLUSTER_FILE} gives ${address} and ${renamed} \`ssh\` values that reach the same machine, so setup has missed one of them: correct that value`;
      roster.conflicts.push(faultOf("invalid_configuration", null, message));
      roster.absent.push({
        address: renamed,
        faults: [
          faultOf("ssh_failed", renamed, `its \`ssh\` value reaches the same machine as that of ${address}`),
        ],
        server: null,
      });
      roster.listed.push(renamed);
    } else if (renamed !== undefined && server !== null)
      roster.conflicts.push({
        reason: "invalid_configuration",
        host: server.label,
        message: `${CLUSTER_FILE} lists this host as ${renamed}, but it is also ${address}: to change a server's address, remove the server, and then add it again`,
      });
    if (before.includes(address) && entries.length === 0) {
      if (member?.state.isRunning !== true) {
        const fault: Fault = {
          reason: "member_down",
          host: address,
          message: `the other servers still list this server, which ${CLUSTER_FILE} no longer has: add --yes to remove it`,
        };
        roster.dead.push({
          address,
          // If the edit removes every server, and no member responds, nothing would record that they still run.
          faults: isListed ? [fault] : ours.length + wanted.length === 0 ? faults : [],
          server: member,
          isReached: server !== null,
          survival: faults.filter(
            ({ isAlive }) => isAlive === true || (machine !== null && ours.includes(machine)),
          ),
        });
        continue;
      }
      roster.leaving.push(member);
    } else if (entries.length > 0 && !isNamed) {
      const isNew = !before.includes(address);
      // The server was removed from another checkout, or by hand.
      if (!isNew && !isListed && peers.length > 0) continue;
      const isUnlistedSomewhere = ours.some(({ state }) => !names.some((name) => state.peers.includes(name)));
      if (server !== null && (member === null || (isNew && isUnlistedSomewhere))) roster.added.push(server);
      if (isNew && !isListed && member === null) {
        roster.additionFaults.push(...faults);
        continue;
      }
    } else if (!isNamed && (gone.includes(address) || (directory !== null && !isListed))) continue;
    if (isListed || member !== null) roster.listed.push(address);
    if (server === null) roster.absent.push({ address, faults, server });
    else (member === null ? roster.blank : roster.members).push(server);
  }
  if (roster.absent.length === 0) roster.conflicts.push(...findSeparateMembers(roster.members));
  const byAddress = (a: { address: string }, b: { address: string }): number =>
    compareText(a.address, b.address);
  return {
    ...roster,
    members: roster.members.toSorted(byAddress),
    absent: roster.absent.toSorted(byAddress),
    gone,
  };
}

export function findMissingMajority(roster: Roster): readonly Fault[] {
  const count = [...roster.members, ...roster.blank].filter(
    ({ isLocked, address }) => isLocked && roster.listed.includes(address),
  ).length;
  const remedy =
    roster.absent.length === 0
      ? "wait for the other setup"
      : "start the others, or remove dead ones from cluster.yaml";
  const message = `setup has locked ${count} of ${roster.listed.length} servers, but needs a majority for anything but a revocation: ${remedy}`;
  return count >= majorityOf(roster) || roster.listed.length === 0
    ? []
    : [{ reason: "no_majority", host: null, message }];
}
