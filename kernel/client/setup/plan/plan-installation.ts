/**
 * Plans upgrades and joins. A downgrade takes the steps of an upgrade.
 *
 *   check -> upload everywhere -> upgrade one member at a time -> start the new servers -> list them once they have caught up
 *
 * A server is marked as pending from its first change until it has caught up, so that the next setup finishes it first.
 */
import { findUnfinishedRemovals } from "../edit/server-list.ts";
import { type Fault, faultOf } from "../fault.ts";
import { PEERS_NAME, withPeers } from "../files/grants.ts";
import { withFile } from "../files/managed-files.ts";
import { findUnsuitableHosts } from "../hosts/host-checks.ts";
import { filesWithPeersOf, POLKIT_RULE_FILE, type Server } from "../hosts/host.ts";
import { isMember, selectNewest, lists } from "../hosts/membership.ts";
import { findMissedServers } from "../hosts/roster.ts";
import { dependsOnDefaults, findUnplacedHooks } from "../install/changed-defaults.ts";
import { mergeConfiguration } from "../install/configuration.ts";
import { findNeededFiles, inheritConfiguration } from "../install/inherit-configuration.ts";
import {
  compareReleases,
  findFittingProgram,
  findProgramFault,
  findReleaseFault,
  needsDowngrade,
  needsProgram,
  releaseToInstall,
} from "../install/program-choice.ts";
import { createWrite, findSteps, type Installation, type Join, serversOf } from "../steps.ts";
import { addStep, type Draft, type Outcome, scheduled, unscheduled } from "./draft.ts";

/** The last release that generated `earlierPolkitRule`. */
const EARLIER_RULE_RELEASE = "1.0.0-alpha.5";

/**
 * An upgrade precedes the edit, which may need the new release. A downgrade follows it, because it may remove a setting
 * that the older release rejects, and so does an upgrade that may need the edit to state an earlier default. But a server whose installation is incomplete cannot validate the edit.
 */
export function installsBeforeEdit({ roster, request, formats }: Draft): boolean {
  const members = roster.members.filter(({ state }) => state.pending !== "join");
  if (findMissedServers(roster).length > 0) return false;
  return members.some((each) => needsDowngrade(each, request)) || dependsOnDefaults(members, request, formats)
    ? members.some(({ state }) => state.isHalfInstalled)
    : request.upgrades && members.some((each) => needsProgram(each, request));
}

/** Plans the checks and uploads for all of `servers`, and the upgrades of its members. Any fault cancels all changes. */
export function planUpgrades(draft: Draft, servers: readonly Server[]): Outcome {
  const { request, target, steps } = draft;
  const unsuitable = findUnsuitableHosts(servers);
  if (unsuitable.length > 0) return unsuitable;
  const members = servers.filter(isMember);
  if (members.length === 0 && target !== null) {
    const message = `no host has the cluster key of the target ${target.name}: to found a new cluster, remove the target from ${target.file}, or choose a new name with --target`;
    return [faultOf("two_clusters", null, message)];
  }
  if (unscheduled(draft, "check_network", servers).length > 0) steps.push({ kind: "check_network", servers });
  const configuration = draft.founding?.entries ?? selectNewest(members)[0]?.state.configuration;
  if (configuration === undefined) {
    steps.push({ kind: "create_configuration", servers });
    return [];
  }
  const { joins, faults } = prepareJoins(draft, servers);
  const needy = servers.filter((each) => needsProgram(each, request));
  const unusable = needy.length === 0 ? null : findReleaseFault(request);
  if (unusable !== null) return [unusable];
  const refusals = [
    ...needy.flatMap((each) => findProgramFault(each, servers, request) ?? []),
    ...(needy.length === 0 ? [] : findUnplacedHooks(members, request, draft.formats)),
    ...faults,
  ];
  if (refusals.length > 0) return refusals;
  if (unscheduled(draft, "check_requirements", servers).length > 0)
    steps.push({ kind: "check_requirements", servers, configuration, joins });
  const uploads = unscheduled(draft, "upload", needy);
  addStep(draft, {
    kind: "upload",
    servers: uploads,
    installations: uploads.map((each) => installationOf(each, draft)),
  });
  const isUnfinished = ({ state }: Server): number => Number(state.pending !== null);
  const established = members.filter(({ state }) => state.pending !== "join");
  const upgrades = established.filter((each) => isUnfinished(each) > 0 || needy.includes(each));
  const healthy = established.filter((each) => !upgrades.includes(each));
  const planned = [...findSteps(steps, "upgrade"), ...findSteps(steps, "restart")].flatMap(
    (each) => each.servers,
  );
  for (const server of upgrades.toSorted((a, b) => isUnfinished(b) - isUnfinished(a))) {
    const { program } = installationOf(server, draft);
    // A new release may also fail some time after its start, but an unfinished server is already out of service.
    if (!planned.some(({ label }) => label === server.label))
      steps.push({
        kind: "upgrade",
        servers: [server],
        program,
        healthy: isUnfinished(server) > 0 ? [] : [...healthy],
      });
    healthy.push(server);
  }
  return [];
}

function installationOf(server: Server, { request }: Draft): Installation {
  return {
    server,
    program: needsProgram(server, request) ? (findFittingProgram(server, request.programs) ?? null) : null,
    checksConfiguration:
      isMember(server) &&
      server.state.pending !== "join" &&
      server.state.version !== releaseToInstall(request),
  };
}

function prepareJoins(
  { founding, formats, roster }: Draft,
  servers: readonly Server[],
): { readonly joins: readonly Join[]; readonly faults: readonly Fault[] } {
  // A new server that listed a half-removed one would make its removal look cancelled.
  const unfinished = findUnfinishedRemovals(roster.members);
  const delisted = roster.leaving.map(({ address }) => address).filter((each) => unfinished.includes(each));
  const listed = servers.filter(({ address }) => !delisted.includes(address));
  const addresses = listed.map(({ address }) => address);
  const [joins, faults]: [Join[], Fault[]] = [[], []];
  for (const server of servers.filter((each) => !isMember(each))) {
    const { state, label, address } = server;
    const wanted =
      founding === null
        ? inheritConfiguration(listed.filter(isMember), address, formats)
        : { ...founding, copied: [], skipped: [], unverified: [] };
    if ("reason" in wanted) return { joins, faults: [wanted] };
    const { conflicts, entries } = mergeConfiguration(
      state.configuration,
      wanted.entries,
      addresses,
      formats,
    );
    for (const path of conflicts)
      faults.push(
        faultOf(
          "unsuitable_host",
          label,
          `${path} differs from the cluster's, and setup never overwrites configuration: move the file away`,
        ),
      );
    for (const path of findNeededFiles(wanted, state.configuration))
      faults.push(
        faultOf(
          "unsuitable_host",
          label,
          `its configuration needs ${path}, which setup does not copy because not every member has the same file: install that file on this host first`,
        ),
      );
    const foreignPeer = state.peers.find((peer) => !servers.some(({ names }) => names.includes(peer)));
    if (foreignPeer !== undefined)
      faults.push(
        faultOf(
          "two_clusters",
          label,
          `its peers.txt lists ${foreignPeer}, which is not in this cluster: name that host too, or remove its line`,
        ),
      );
    joins.push({ ...wanted, server, entries });
  }
  return { joins, faults };
}

/** Follows `planUpgrades` for the same servers. */
export function planJoins(draft: Draft, servers: readonly Server[]): void {
  const { steps, formats } = draft;
  const joining = servers.filter((each) => !isMember(each) || each.state.pending === "join");
  const isFounding = joining.length === servers.length;
  const fresh = unscheduled(draft, "install", joining);
  addStep(draft, {
    kind: "install",
    servers: fresh,
    installations: fresh.map((each) => installationOf(each, draft)),
  });
  const { joins } = prepareJoins(draft, servers);
  // The key reaches one server, and the project file names it, before a second server can start another cluster.
  for (const group of servers.some(isMember) ? [joins] : [joins.slice(0, 1), joins.slice(1)])
    addStep(draft, { kind: "initialise", servers: serversOf(group), joins: group, isFounding });
  addStep(draft, { kind: "start", servers: unscheduled(draft, "start", joining), cluster: servers });
  if (scheduled(draft, "save_target").length === 0) steps.push({ kind: "save_target", servers, isFounding });
  const writes = servers.filter(isMember).flatMap((server) => {
    // Only a named server is added: another one that some members do not list may be in the middle of its retirement.
    // A named member may be returning after a removal, so it also gets the servers that all others list.
    const others = servers.filter((each) => isMember(each) && each !== server);
    const isMissed = (peer: Server): boolean =>
      server.isNamed &&
      !draft.roster.leaving.some(({ label }) => label === peer.label) &&
      others.length > 0 &&
      others.every((each) => lists(each, peer));
    const peers = servers
      .filter((peer) => (peer.isNamed || isMissed(peer)) && !lists(server, peer))
      .map(({ address }) => address);
    const before = filesWithPeersOf(server.state);
    const after = withFile(before, PEERS_NAME, withPeers(before.get(PEERS_NAME) ?? "", peers, formats));
    // The record keeps an earlier deletion of a server's line from removing it again.
    const { record } = server.state;
    const removals = [...new Set([...record.removals, ...(draft.checkout?.baseline.removals ?? [])])];
    const next = record.generation === 0 ? null : { ...record, removals };
    return peers.length === 0 ? [] : { ...createWrite(server, before, after, next), peers };
  });
  addStep(draft, { kind: "add_peers", servers: serversOf(writes), writes });
  addStep(draft, { kind: "finish_join", servers: joining });
}

/**
 * Rewrites the polkit rule of an earlier release, which granted fewer commands for the same services. This is part of an
 * upgrade and needs no confirmation, so it leaves a rule alone that is not exactly what setup has generated.
 * A downgrade keeps the current rule, which includes every command of the earlier one.
 */
export function planPolkitRules(draft: Draft, servers: readonly Server[]): void {
  const { formats, request } = draft;
  const writes = servers.flatMap((server) => {
    const { files, configuration, version } = server.state;
    const { generated, earlierPolkitRule } = formats.layoutOf(files);
    const isCurrent =
      (request.upgrades && compareReleases(releaseToInstall(request), EARLIER_RULE_RELEASE) > 0) ||
      compareReleases(version, request.version) >= 0;
    if (configuration.get(POLKIT_RULE_FILE)?.text !== earlierPolkitRule || !isCurrent) return [];
    const before = new Map([[POLKIT_RULE_FILE, earlierPolkitRule]]);
    return createWrite(
      server,
      before,
      withFile(before, POLKIT_RULE_FILE, generated.get(POLKIT_RULE_FILE)),
      null,
    );
  });
  addStep(draft, { kind: "update_polkit_rule", servers: serversOf(writes), writes });
}
