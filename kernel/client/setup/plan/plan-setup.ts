/**
 * The planner of `ciruela setup`: a pure function from the checkout and the hosts' states to the steps that remain.
 *
 *   confirm -> revoke -> repair cluster keys -> upgrade -> apply the edit -> join -> remove -> rotate
 *
 * The executor performs the first step, and plans again. Only that step must be exact: the later ones are a forecast for the
 * prompt and the dry run. A run that is repeated after a kill is therefore no special case.
 *
 * Revocations come first, so that no other failure can prevent them. An upgrade precedes the edit, which may need the new
 * release. New servers then get the new configuration, and have caught up before the servers that they replace leave.
 * Upgrading, joining and removing a running server need every member. The other phases skip the absent ones.
 */
import { resolveCheckout } from "../edit/baseline.ts";
import { compareEdit, type Edit } from "../edit/edit.ts";
import { findUnfinishedRemovals } from "../edit/server-list.ts";
import { type Fault, faultOf } from "../fault.ts";
import { parseEntry } from "../files/applied-state.ts";
import type { Files } from "../files/managed-files.ts";
import { planRepair } from "../hosts/cluster-keys.ts";
import type { Server } from "../hosts/host.ts";
import { isMember, selectOurs } from "../hosts/membership.ts";
import { findMissedServers, type Roster, takeRoster } from "../hosts/roster.ts";
import { CHECK_KINDS, findSteps, type Step, type StepKind, type Warning } from "../steps.ts";
import { planConsent } from "./consent.ts";
import { addStep, type Draft, type Outcome, scheduled, type SetupState, unscheduled } from "./draft.ts";
import { findRemainingAccess, findUnfinishedRevocations } from "./final-state.ts";
import { afterUpdate, planConfiguration, planRevocations, planValidation } from "./plan-edit.ts";
import { installsBeforeEdit, planJoins, planPolkitRules, planUpgrades } from "./plan-installation.ts";
import { planKeyChange, planKeyRepair, planPin } from "./plan-keys.ts";
import { findSurvivors, planRemovalEnd, planRetirement, planServerList } from "./plan-removal.ts";

export type Plan = {
  readonly steps: readonly Step[];
  /** The run fails with these faults once no step is left. */
  readonly faults: readonly Fault[];
  /** The warnings for the end of the run. */
  readonly warnings: readonly Warning[];
  readonly roster: Roster;
  readonly edit: Edit | null;
  /** The servers that the cluster has after the steps. */
  readonly servers: readonly Server[];
};

/** A repair and the two rounds of a rotation each write one server's keys, and wait for them. */
const REPETITIONS_MAX = 4;
const READ_ONLY_KINDS: readonly StepKind[] = [...CHECK_KINDS, "pin_keys", "save_target", "save_servers"];

export function planSetup(state: SetupState): Plan {
  const { request, formats, done, rejections } = state;
  // Once the servers are overwritten, a difference is a concurrent change.
  const isConfigured = findSteps(done, "configure").length > 0;
  const options = {
    overwrites: request.overwrites && !isConfigured,
    isRecorded: !isConfigured && findSteps(done, "save_revision").length > 0,
  };
  const { checkout, roster } = surveyCluster(state, options.overwrites);
  const draft: Draft = { ...state, checkout, roster, steps: [] };
  const editOf = (source: Files | undefined): Edit | null => {
    if (checkout === null || source === undefined || roster.members.length === 0) return null;
    const compared = compareEdit({ ...checkout, source }, roster, options, formats);
    return { ...compared, obstacles: [...compared.obstacles, ...rejections] };
  };
  const own = editOf(checkout?.source);
  const edit = request.tokenSource === null ? own : editOf(request.tokenSource);
  planPin(draft);
  const refusals = planConsent(draft, edit, own);
  const applies = scheduled(draft, "confirm")[0]?.applies === true;
  const cluster = clusterOf(draft, applies && edit !== null);
  const faults = refusals.length > 0 ? refusals : planChanges(draft, applies ? edit : null, cluster);
  const servers = cluster.filter((each) => !applies || !isLeaving(each, roster));
  if (
    faults.length === 0 &&
    done.some(({ kind, servers: changed }) => changed.length > 0 && !READ_ONLY_KINDS.includes(kind))
  )
    addStep(draft, { kind: "verify", servers: unscheduled(draft, "verify", servers) });
  const warnings = findRemainingAccess([...done, ...draft.steps], servers, state);
  const plan = { steps: draft.steps, faults, warnings, roster, edit, servers };
  const stuck = findStuckServers(draft);
  return stuck.length === 0 ? plan : { ...plan, steps: [], faults: stuck };
}

/** Relates the checkout to the discovered hosts. An import starts from the same result. */
export function surveyCluster(
  {
    directory,
    history,
    target,
    discovery,
    formats,
  }: Pick<SetupState, "directory" | "history" | "target" | "discovery" | "formats">,
  overwrites: boolean,
): Pick<Draft, "checkout" | "roster"> {
  const fingerprints = target?.fingerprints ?? directory?.fingerprints ?? [];
  const checkout =
    directory &&
    resolveCheckout(directory, history, selectOurs(discovery.machines, fingerprints), overwrites, formats);
  return { checkout, roster: takeRoster(discovery, fingerprints, checkout) };
}

const isLeaving = ({ label }: Server, { leaving }: Roster): boolean =>
  leaving.some((each) => each.label === label);

/** Returns the servers to upgrade, join or keep, in the order of the command line. `isNamed` marks those that every member must list. */
function clusterOf(draft: Draft, applies: boolean): readonly Server[] {
  const { roster, request } = draft;
  // If no host is a member, the added ones must show that, because the run would otherwise succeed without a server.
  const added = applies || (roster.members.length === 0 && draft.target !== null) ? roster.added : [];
  const rankOf = ({ label }: Server): number =>
    request.destinations.includes(label) ? request.destinations.indexOf(label) : request.destinations.length;
  // A removed server may still have the cluster key, but returns only with the edit that adds it.
  const members = roster.members.filter(
    (one) =>
      one.isNamed ||
      one.state.pending === "join" ||
      !roster.added.includes(one) ||
      roster.members.some((other) => other !== one && other.state.peers.includes(one.address)),
  );
  return unscheduled(draft, "uninstall", [...new Set([...members, ...roster.blank, ...added])])
    .toSorted((a, b) => rankOf(a) - rankOf(b))
    .map((each) => ({
      ...each,
      isNamed:
        (each.isNamed || added.includes(each) || each.state.pending === "join") &&
        !(applies && isLeaving(each, roster)),
    }));
}

/** @param edit null if this run applies none */
function planChanges(draft: Draft, edit: Edit | null, hosts: readonly Server[]): Outcome {
  const { roster } = draft;
  const unavailable = findMissedServers(roster);
  if (edit !== null) planRevocations(draft, edit);
  const obstacles = edit?.obstacles ?? findUnfinishedRevocations(draft);
  if (obstacles.length > 0) return [...obstacles, ...unavailable];
  const stranded = planRepairs(draft);
  if (edit !== null) {
    const established = roster.members.filter(({ state }) => state.pending !== "join");
    const upgrades = installsBeforeEdit(draft);
    const faults = upgrades ? planUpgrades(draft, established) : [];
    if (faults.length > 0) return faults;
    if (!upgrades || !draft.request.isDryRun) planValidation(draft, edit);
    planConfiguration(draft, edit);
    // The revocations have already delisted these servers.
    addStep(draft, { kind: "uninstall", servers: roster.dead.flatMap(({ server }) => server ?? []) });
  }
  const missed = [
    ...unavailable,
    ...stranded,
    ...(roster.members.length === 0 ? roster.additionFaults : []),
    ...(edit === null ? roster.dead.flatMap(({ faults }) => faults) : []),
  ];
  if (missed.length > 0)
    return [...planWithoutAll(draft, edit !== null, missed), ...(edit === null ? [] : findSurvivors(draft))];
  const cluster = hosts.map((each) => afterUpdate(each, draft));
  const faults = cluster.length === 0 ? [] : planUpgrades(draft, cluster);
  if (faults.length > 0 || findSteps(draft.steps, "create_configuration").length > 0) return faults;
  if (cluster.length > 0) planJoins(draft, cluster);
  const leaving = edit === null ? [] : cluster.filter((each) => isLeaving(each, roster));
  const members = cluster.filter((each) => !leaving.includes(each));
  const listed = members.map(({ address }) => address);
  planPolkitRules(
    draft,
    hosts.filter((each) => edit === null || !isLeaving(each, roster)),
  );
  planRetirement(draft, leaving, cluster);
  // An addition that this run skips stays a pending edit.
  const skipped = members.filter(
    (one) => !one.isNamed && roster.added.some(({ label }) => label === one.label),
  );
  // So does the line of a half-removed server, whose deletion would require the next run to finish the removal.
  const halfRemoved = (edit === null ? findUnfinishedRemovals(roster.members) : []).filter(
    (address) =>
      !listed.includes(address) &&
      draft.checkout?.baseline.servers.some((each) => parseEntry(each).address === address),
  );
  planServerList(
    draft,
    [...listed.filter((address) => !skipped.some((each) => each.address === address)), ...halfRemoved],
    members,
  );
  if (edit !== null) planRemovalEnd(draft, members);
  return [...planKeyChange(draft, { ...roster, members, blank: [], listed }, []), ...findSurvivors(draft)];
}

/** Gives the current cluster key to the members that have missed a rotation, and returns the faults of those that may not get it. */
function planRepairs(draft: Draft): Outcome {
  const { servers, keys } = planRepair(draft.roster);
  // A rotation implies the repair, but only of a host that proves its membership with an earlier key.
  const isAllowed = ({ state }: Server): boolean =>
    scheduled(draft, "confirm")[0]?.applies === true ||
    (draft.request.keyChange !== null && state.fingerprints.some((id) => keys[0]?.replaces.includes(id)));
  planKeyRepair(draft, { servers: servers.filter(isAllowed), keys });
  const message =
    "this member has missed a rotation of the cluster key: add --yes to give it the current key";
  return servers
    .filter((each) => !isAllowed(each))
    .map(({ label }) => faultOf("two_clusters", label, message));
}

/** Ends a run that has missed a server. */
function planWithoutAll(draft: Draft, applies: boolean, missed: readonly Fault[]): Outcome {
  const { roster } = draft;
  const waiting = applies ? [...roster.added, ...roster.leaving] : [];
  // The targets must not keep naming a dead server.
  if (applies)
    planServerList(
      draft,
      roster.listed.filter(
        (address) => !roster.added.some((each) => each.address === address && isMember(each)),
      ),
      [],
    );
  if (applies) planRemovalEnd(draft, roster.members);
  // A server that leaves must not get a new key.
  const refusals = roster.leaving.length > 0 ? [] : planKeyChange(draft, roster, missed);
  const message = "setup adds or removes a running server only while every member is available";
  return [...refusals, ...missed, ...waiting.map(({ label }) => faultOf("member_down", label, message))];
}

/** Ends a run whose next step has no lasting effect, instead of repeating it for ever. */
function findStuckServers({ steps: [next], done }: Draft): Outcome {
  if (next === undefined) return [];
  const earlier = findSteps(done, next.kind).flatMap(({ servers }) => servers);
  return next.servers
    .filter(({ label }) => earlier.filter((each) => each.label === label).length >= REPETITIONS_MAX)
    .map(({ label }) =>
      faultOf(
        "step_failed",
        label,
        `the step ${next.kind} has no lasting effect: stop the program that also changes this host`,
      ),
    );
}
