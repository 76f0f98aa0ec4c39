/** Plans the removal of servers: delist the running ones, wait until the others no longer need them, and uninstall Ciruela. */
import { findUnfinishedRemovals, isSameListing, removalOf, selectOwnRemovals } from "../edit/server-list.ts";
import { type ClusterDirectory, formatEntry, parseEntry, type ServerRecord } from "../files/applied-state.ts";
import { peerGrantOf, withoutGrants } from "../files/grants.ts";
import { byCodeUnit } from "../files/managed-files.ts";
import type { ServerEntry } from "../git-history.ts";
import { filesWithPeersOf, type Server } from "../hosts/host.ts";
import type { Roster } from "../hosts/roster.ts";
import { changesFiles, createWrite, serversOf, type StepOf } from "../steps.ts";
import { addStep, type Draft, type Outcome, scheduled, unscheduled } from "./draft.ts";

/** Returns a server's record for the transaction that deletes these addresses from its `peers.txt`. */
export function withDelisted(
  record: ServerRecord,
  addresses: readonly string[],
  { checkout, roster }: Draft,
): ServerRecord {
  const history = checkout?.history ?? null;
  const known = checkout?.baseline.removals ?? [];
  // This server may only be catching up with a removal that the others have finished.
  const fresh = addresses.filter((address) =>
    [...roster.leaving, ...roster.dead].some((each) => each.address === address),
  );
  return {
    ...record,
    removals: [
      ...new Set([...record.removals, ...fresh.map((address) => removalOf(address, history, known))]),
    ],
    leaving: [...new Set([...record.leaving, ...fresh])],
  };
}

/** Returns the removed servers that are not dead, but cannot be uninstalled. Their removal stays unfinished, unless the user gives them up. */
function selectSurvivors({ roster, request }: Draft): Roster["dead"] {
  return request.overwrites ? [] : roster.dead.filter(({ survival }) => survival.length > 0);
}

export function findSurvivors(draft: Draft): Outcome {
  const remedy =
    "The others no longer list this server, but it is not dead, and may still have the cluster key and fetch deployments. If it has been reinstalled or stolen, give it up with --overwrite, and then run `ciruela setup --rotate-key`";
  return selectSurvivors(draft).flatMap(({ survival }) =>
    survival.map((fault) => ({ ...fault, message: `${fault.message}. ${remedy}` })),
  );
}

/** Lets the members forget the removals that are complete, so that no later setup logs in to those hosts. */
export function planRemovalEnd(draft: Draft, members: readonly Server[]): void {
  const { roster, checkout } = draft;
  const history = checkout?.history ?? null;
  const known = checkout?.baseline.removals ?? [];
  const unfinished = findUnfinishedRemovals(roster.members);
  const survivors = selectSurvivors(draft).map(({ address }) => address);
  const dead = roster.dead.map(({ address }) => address);
  const uninstalled = scheduled(draft, "uninstall").flatMap(({ servers }) =>
    servers.map(({ address }) => address),
  );
  const isPending = (address: string): boolean =>
    unfinished.includes(address) && !dead.includes(address) && !uninstalled.includes(address);
  // An edit that withdraws a committed line before any server has used it may still be discarded.
  const isWithdrawn = (address: string): boolean =>
    history?.commits[0].servers?.some((each) => each.address === address) === true &&
    draft.directory?.baseline.servers.some((each) => parseEntry(each).address === address) === false;
  // No member has delisted a server that never finished its join.
  const unrecorded = roster.dead
    .filter(({ address, server }) => server !== null || !isWithdrawn(address))
    .map(({ address }) => removalOf(address, history, known))
    .filter((each) => !known.some((other) => isSameListing(each, other)));
  const writes = members.flatMap((server) => {
    const { record } = server.state;
    const next = {
      ...record,
      leaving: [...new Set([...record.leaving.filter(isPending), ...survivors])],
      removals: [...record.removals, ...unrecorded],
    };
    const isSame =
      next.leaving.toSorted(byCodeUnit).join() === record.leaving.toSorted(byCodeUnit).join() &&
      unrecorded.length === 0;
    return isSame || !server.isLocked ? [] : createWrite(server, new Map(), new Map(), next);
  });
  addStep(draft, { kind: "finish_removal", servers: serversOf(writes), writes });
}

/** @param cluster every server, including the leaving ones */
export function planRetirement(draft: Draft, leaving: readonly Server[], cluster: readonly Server[]): void {
  if (leaving.length > 0 && leaving.length < cluster.length) {
    const peers = leaving.map(({ address }) => address);
    const grants = leaving.flatMap(({ names }) => names.map(peerGrantOf));
    const writes = cluster
      .map((server) => {
        const before = filesWithPeersOf(server.state);
        const record = withDelisted(server.state.record, peers, draft);
        return createWrite(server, before, withoutGrants(before, grants, draft.formats), record);
      })
      .filter(changesFiles);
    addStep(draft, {
      kind: "remove_peers",
      servers: serversOf(writes),
      writes,
      peers,
    });
    addStep(draft, { kind: "await_removal", servers: unscheduled(draft, "await_removal", leaving) });
  }
  addStep(draft, { kind: "uninstall", servers: leaving });
}

/** @param addresses every server that the cluster has, of which `servers` are the ones that setup has logged in to */
export function planServerList(draft: Draft, addresses: readonly string[], servers: readonly Server[]): void {
  if (
    draft.checkout === null ||
    scheduled(draft, "save_servers").some((step) => addresses.every((each) => step.addresses.includes(each)))
  )
    return;
  const unreached = draft.roster.dead
    .filter((each) => !each.isReached && !selectSurvivors(draft).includes(each))
    .map(({ address }) => address);
  const { baseline, servers: listed } = draft.checkout;
  const leaving = findUnfinishedRemovals(draft.roster.members).filter((each) => addresses.includes(each));
  const removals = selectOwnRemovals(
    draft.checkout,
    draft.directory?.baseline ?? baseline,
    addresses,
    leaving,
  );
  // A server that joins by name gets its line back, because a pending deletion would remove it again.
  const named = scheduled(draft, "finish_join")
    .flatMap((step) => step.servers)
    .filter(({ isNamed, address }) => isNamed && !listed.some((each) => each.address === address));
  const earlier = baseline.servers.filter(
    (each) => !named.some(({ address }) => address === parseEntry(each).address),
  );
  draft.steps.push({
    kind: "save_servers",
    servers,
    before: { servers: earlier, removals },
    addresses,
    unreached,
  });
}

/**
 * Returns the directory with the servers that the cluster has now. An addition or removal that has not happened stays a
 * pending edit.
 *
 * @param joined the entries of the members that `findUnknownServers` has returned
 */
export function withServers(
  directory: ClusterDirectory,
  { addresses, before }: Pick<StepOf<"save_servers">, "addresses" | "before">,
  joined: readonly ServerEntry[],
): ClusterDirectory {
  const earlier = before.servers.map(parseEntry);
  const servers = [
    ...directory.servers.filter(
      ({ address }) => addresses.includes(address) || !earlier.some((each) => each.address === address),
    ),
    ...joined,
  ];
  const present = addresses.flatMap(
    (address) => [...servers, ...earlier].find((each) => each.address === address) ?? [],
  );
  return {
    ...directory,
    servers,
    baseline: { ...directory.baseline, ...before, servers: present.map(formatEntry).toSorted(byCodeUnit) },
  };
}

/** Returns the servers that `cluster.yaml` does not list, unless it removes them. */
export function findUnknownServers(
  directory: ClusterDirectory,
  { servers, before }: Pick<StepOf<"save_servers">, "servers" | "before">,
): readonly Server[] {
  const known = [...directory.servers, ...before.servers.map(parseEntry)];
  return servers.filter(({ address }) => !known.some((each) => each.address === address));
}
