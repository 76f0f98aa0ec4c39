/** Plans the removal of servers: delist the running ones, wait until the others no longer need them, and uninstall Ciruela. */
import { type ClusterDirectory, formatEntry, parseEntry } from "../files/applied-state.ts";
import { peerGrantOf, withoutGrants } from "../files/grants.ts";
import { byCodeUnit } from "../files/managed-files.ts";
import type { ServerEntry } from "../git-history.ts";
import { filesWithPeersOf, type Server } from "../hosts/host.ts";
import { createWrite, serversOf } from "../steps.ts";
import { addStep, type Draft, scheduled, unscheduled } from "./draft.ts";
import { changesFiles } from "./plan-edit.ts";

/** @param cluster every server, including the leaving ones */
export function planRetirement(draft: Draft, leaving: readonly Server[], cluster: readonly Server[]): void {
  if (leaving.length > 0 && leaving.length < cluster.length) {
    const grants = leaving.flatMap(({ names }) => names.map(peerGrantOf));
    const writes = cluster
      .map((server) => {
        const before = filesWithPeersOf(server.state);
        return createWrite(server, before, withoutGrants(before, grants, draft.formats), null);
      })
      .filter(changesFiles);
    addStep(draft, {
      kind: "remove_peers",
      servers: serversOf(writes),
      writes,
      peers: leaving.map(({ address }) => address),
    });
    addStep(draft, { kind: "await_removal", servers: unscheduled(draft, "await_removal", leaving) });
  }
  addStep(draft, { kind: "uninstall", servers: leaving });
}

/** @param addresses every server that the cluster has, of which `servers` are the ones that setup has logged in to */
export function planServerList(draft: Draft, addresses: readonly string[], servers: readonly Server[]): void {
  if (draft.directory === null || scheduled(draft, "save_servers").length > 0) return;
  const unreached = draft.roster.dead.filter(({ isReached }) => !isReached).map(({ address }) => address);
  draft.steps.push({ kind: "save_servers", servers, addresses, unreached });
}

/**
 * Returns the directory with the servers that the cluster has now. An addition or removal that has not happened stays a
 * pending edit.
 *
 * @param joined the entries of the members that `findUnknownServers` has returned
 */
export function withServers(
  directory: ClusterDirectory,
  addresses: readonly string[],
  joined: readonly ServerEntry[],
): ClusterDirectory {
  const before = directory.baseline.servers.map(parseEntry);
  const servers = [
    ...directory.servers.filter(
      ({ address }) => addresses.includes(address) || !before.some((each) => each.address === address),
    ),
    ...joined,
  ];
  const present = addresses.flatMap(
    (address) => [...servers, ...before].find((each) => each.address === address) ?? [],
  );
  return {
    ...directory,
    servers,
    baseline: { ...directory.baseline, servers: present.map(formatEntry).toSorted(byCodeUnit) },
  };
}

/** Returns the servers that neither `cluster.yaml` nor its baseline has. */
export function findUnknownServers(
  { servers, baseline }: ClusterDirectory,
  members: readonly Server[],
): readonly Server[] {
  const known = [...servers, ...baseline.servers.map(parseEntry)];
  return members.filter(({ address }) => !known.some((each) => each.address === address));
}
