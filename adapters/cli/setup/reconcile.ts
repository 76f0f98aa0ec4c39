/**
 * Orders the phases of `ciruela setup`:
 *
 *   confirm -> revoke -> repair cluster keys -> upgrade -> apply the edit -> join -> remove -> rotate
 *
 * Revocations come first, so that no other failure can prevent them. An upgrade precedes the edit, which may need the new
 * release. New servers then copy the new configuration, and have caught up before the servers that they replace leave.
 * Upgrading, joining and removing a running server need every member. The other phases skip the absent ones.
 */
import { warnAboutStartingServices } from "./apply.ts";
import { planRepair } from "./cluster-keys.ts";
import { applyEdit, revokeGrants, validateEdit } from "./edit/apply-edit.ts";
import { confirmChanges } from "./edit/confirm-edit.ts";
import { describeEdit } from "./edit/describe-edit.ts";
import { type Edit, planEdit } from "./edit/plan-edit.ts";
import { discardServers, retireServers } from "./edit/remove-servers.ts";
import { collectFaults, failIfAny, type Fault } from "./failure.ts";
import { installServers } from "./install-servers.ts";
import type { Server } from "./network-check.ts";
import { compareReleases } from "./plan.ts";
import { type LocalInputs, prepare, type Prepared } from "./prepare.ts";
import { printPlans } from "./progress.ts";
import { pinClusterKeys, recordServers } from "./project-files.ts";
import { findMissedServers, type Roster } from "./roster.ts";
import { changeClusterKey, writeKeys } from "./rotate-key.ts";
import type { NewToken } from "./edit/new-token.ts";
import type { Session } from "./session.ts";
import { upgradePolkitRules } from "./upgrade-polkit-rule.ts";

export type SetupInputs = LocalInputs & { readonly token: NewToken | null };

/** Returns the servers that the cluster has in the end, for the final check. */
export async function reconcile(roster: Roster, inputs: SetupInputs, session: Session): Promise<Prepared> {
  const { command } = session;
  const changesKey = command.rotatesKey || command.dropsOldKey;
  await pinClusterKeys(roster, session);
  const { edit, isConfirmed } = await planAndConfirm(roster, inputs, session);
  const applies = isConfirmed && edit !== null;
  if (applies) {
    const failed = command.dryRun ? [] : await collectFaults(() => revokeGrants(edit, session));
    if (failed.length + edit.obstacles.length > 0)
      failIfAny([...failed, ...edit.obstacles, ...findMissedServers(roster)]);
  }
  // A rotation implies the repair, but only of a host that proves its membership with an earlier key.
  const repairs = planRepair(roster).filter(
    ({ server, keys }) =>
      isConfirmed || (changesKey && server.state.fingerprints.some((id) => keys[0]?.replaces.includes(id))),
  );
  const stranded = planRepair(roster).filter(({ server }) => !repairs.some((each) => each.server === server));
  if (!command.dryRun) await writeKeys(repairs, session);
  if (applies) await upgradeAndApply(edit, roster, inputs, session);
  const missed = [
    ...findMissedServers(roster),
    ...stranded.map(({ server }) => strandedFault(server)),
    ...(applies ? [] : roster.dead.flatMap(({ faults }) => faults)),
  ];
  if (missed.length > 0) {
    if (changesKey) await changeClusterKey(roster, missed, session);
    const waiting = applies ? [...roster.added, ...roster.leaving] : [];
    const message = "setup adds or removes a running server only while every member is available";
    failIfAny([
      ...missed,
      ...waiting.map(({ label: host }): Fault => ({ reason: "member_down", host, message })),
    ]);
  }
  const [added, leaving] = applies ? [roster.added, roster.leaving] : [[], []];
  // Only a named server is added to the members' peers.txt.
  const machines = [...new Set([...roster.members, ...roster.blank, ...added])]
    .toSorted((a, b) => rankOf(a, session) - rankOf(b, session))
    .map((each) => ({ ...each, isNamed: (each.isNamed || added.includes(each)) && !leaving.includes(each) }));
  const prepared = await prepare(machines, inputs, session);
  await installServers(prepared, [], session);
  const isLeaving = ({ shell }: Server): boolean => leaving.some((each) => each.shell === shell);
  const servers = prepared.servers.filter((each) => !isLeaving(each));
  const listed = servers.map(({ address }) => address);
  await upgradePolkitRules(servers, session);
  if (command.dryRun) printPlans(prepared.plans, (applies && edit.isPending) || changesKey, session);
  else {
    await retireServers(prepared.servers.filter(isLeaving), prepared.servers, session);
    await recordServers(listed, servers, session);
    await warnAboutStartingServices(
      prepared.plans.filter(({ server }) => !isLeaving(server)),
      session,
    );
  }
  if (changesKey)
    await changeClusterKey(
      { ...roster, members: servers, blank: [], listed, leaving: applies ? [] : roster.leaving },
      [],
      session,
    );
  return { ...prepared, servers };
}

/** Servers are upgraded and listed in the order of the command line. */
function rankOf({ label }: Server, { command: { hosts } }: Session): number {
  const at = hosts.findIndex(({ destination }) => destination === label);
  return at < 0 ? hosts.length : at;
}

function strandedFault({ label: host }: Server): Fault {
  return {
    reason: "two_clusters",
    host,
    message: "this member has missed a rotation of the cluster key: add --yes to give it the current key",
  };
}

function hasUpgrade({ members }: Roster, { command, version }: Session): boolean {
  return (
    command.upgrades &&
    (command.programFiles.length > 0 ||
      members.some(({ state }) => compareReleases(state.version, version) < 0))
  );
}

async function planAndConfirm(
  roster: Roster,
  { token }: SetupInputs,
  session: Session,
): Promise<{ readonly edit: Edit | null; readonly isConfirmed: boolean }> {
  const { command, directory } = session;
  const changesKey = command.rotatesKey || command.dropsOldKey;
  const own =
    directory === null || roster.members.length === 0
      ? null
      : planEdit(directory, roster, command.overwrites);
  const edit =
    own === null || token === null
      ? own
      : planEdit({ ...own.directory, source: token.directory.source }, roster, false);
  const missed = findMissedServers(roster);
  const joins = [...roster.members, ...roster.blank].some(
    (each) => each.isNamed && (each.state.pending === "join" || each.state.keys.length === 0),
  );
  const installs = missed.length + roster.dead.length === 0 && (joins || hasUpgrade(roster, session));
  const pending = {
    edit,
    stranded: changesKey && !command.yes ? [] : planRepair(roster).map(({ server }) => server),
    hasOtherWork: changesKey || installs,
    isOnlyToken: token !== null && own?.revocations.length === 0 && describeEdit(own, roster).length === 0,
    missed,
  };
  return { edit, isConfirmed: await confirmChanges(pending, roster, session) };
}

async function upgradeAndApply(
  edit: Edit,
  roster: Roster,
  inputs: SetupInputs,
  session: Session,
): Promise<void> {
  const { members, dead, listed } = roster;
  const upgrades = hasUpgrade(roster, session) && findMissedServers(roster).length === 0;
  // A server cannot check a setting of the release that it has yet to receive.
  if (session.command.dryRun) return upgrades ? undefined : validateEdit(edit, members, session);
  const established = members.filter(({ state }) => state.pending !== "join");
  if (upgrades && established.length > 0)
    await installServers(await prepare(established, inputs, session), established, session);
  const failed = await collectFaults(() => applyEdit(edit, roster, session, () => inputs.token?.print()));
  if (failed.length > 0) failIfAny([...failed, ...findMissedServers(roster)]);
  await discardServers(dead, session);
  if (findMissedServers(roster).length === 0) return;
  // The setup ends here, but the targets must not keep naming a dead server.
  const isAdded = (address: string): boolean =>
    roster.added.some((each) => each.address === address && members.includes(each));
  await recordServers(
    listed.filter((each) => !isAdded(each)),
    [],
    session,
  );
}
