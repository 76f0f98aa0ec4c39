/** Decides whether a run applies the pending changes, and whether the user must confirm them. It is decided once for each run. */
import type { Edit } from "../edit/edit.ts";
import { findHazards, findUnusedKeyFiles } from "../edit/hazards.ts";
import { formatFault } from "../fault.ts";
import { sourceOf } from "../files/applied-state.ts";
import { fileOf, type Grant, grantsOf, isRetired } from "../files/grants.ts";
import { changedNames } from "../files/managed-files.ts";
import { planRepair } from "../hosts/cluster-keys.ts";
import { isMember, selectNewest } from "../hosts/membership.ts";
import { findMissedServers } from "../hosts/roster.ts";
import { compareReleases } from "../install/program-choice.ts";
import { changesFiles, type Warning } from "../steps.ts";
import { type Draft, type Outcome, scheduled } from "./draft.ts";
import { planValidation, updateOf } from "./plan-edit.ts";
import { installsBeforeEdit } from "./plan-installation.ts";

/** Returns true if the command creates, joins, upgrades or rotates, which applies no edit unless it removes access or the user requests that. */
function hasOtherWork(draft: Draft): boolean {
  const { roster, request } = draft;
  const joins = [...roster.members, ...roster.blank].some(
    (each) => each.isNamed && (each.state.pending === "join" || !isMember(each)),
  );
  const installs =
    request.programs.some(({ build }) => build !== null) ||
    (request.upgrades &&
      roster.members.some(({ state }) => compareReleases(state.version, request.version) < 0));
  const isComplete = findMissedServers(roster).length + roster.dead.length === 0;
  return request.keyChange !== null || (isComplete && (joins || installs));
}

/** Returns true if an edit changes more than the servers' records. */
function isVisible(edit: Edit, draft: Draft): boolean {
  const { members, added } = draft.roster;
  const { source } = edit.directory;
  const newest = selectNewest(members)[0]?.state.record;
  return (
    members.flatMap((server) => updateOf(server, edit, draft.formats) ?? []).some(changesFiles) ||
    (newest !== undefined &&
      newest.history.length > 0 &&
      changedNames(sourceOf(newest), source).length > 0) ||
    added.length > 0
  );
}

/** @param own the edit without the token of the command line */
export function planConsent(draft: Draft, edit: Edit | null, own: Edit | null): Outcome {
  const { request, roster, steps } = draft;
  if (scheduled(draft, "confirm").length > 0) return [];
  const obstacles = edit?.obstacles ?? [];
  const isStranded = (request.keyChange === null || request.yes) && planRepair(roster).servers.length > 0;
  const isRequested = request.yes || request.overwrites || request.tokenSource !== null;
  const isPending = edit?.isPending === true || isStranded;
  const removesAccess = edit?.removesAccess === true;
  const isShown = removesAccess || isStranded || (own !== null && isVisible(own, draft));
  // An edit that changes only the servers' records needs no run of its own.
  const isBookkeeping =
    !isShown &&
    obstacles.length + roster.dead.length === 0 &&
    roster.members.some(({ state }) => state.record.history.length > 0);
  const applies = isRequested || removesAccess || (isPending && (isBookkeeping || !hasOtherWork(draft)));
  if (applies && edit !== null) {
    if (obstacles.length > 0 && edit.revocations.length === 0)
      return [...obstacles, ...findMissedServers(roster)];
    // A server cannot check a setting of the release that it has yet to receive.
    if (obstacles.length === 0 && !installsBeforeEdit(draft)) planValidation(draft, edit);
  }
  const skipped =
    "this command does not apply the pending changes: run `ciruela setup` afterwards, or add --yes";
  const unapplied = [
    ...obstacles.filter(({ reason }) => reason !== "no_majority").map(formatFault),
    ...(isPending && isShown && obstacles.length === 0 ? [skipped] : []),
  ];
  const warnings = [
    ...(applies ? [] : unapplied).map((message): Warning => ({ reason: "edit_not_applied", message })),
    ...(edit === null ? [] : findEditWarnings(edit, draft)),
  ];
  steps.push({
    kind: "confirm",
    servers: [],
    applies,
    warnings,
    asks: applies && isShown && !request.yes && !request.isDryRun,
  });
  return [];
}

function findEditWarnings({ directory, revocations }: Edit, { roster, formats }: Draft): readonly Warning[] {
  const isDeployKey = (grant: Grant): boolean => fileOf(grant).endsWith(".key") && !isRetired(grant);
  const revokesKey = revocations.some(({ grants }) => [...grants.keys()].some(isDeployKey));
  const isLast = revokesKey && ![...grantsOf(directory.source, formats).keys()].some(isDeployKey);
  const doubts = [
    ...findHazards(directory, roster.members, formats).existing,
    ...findUnusedKeyFiles(directory).map(
      (name) =>
        `no setting names ${name}, so its keys cannot deploy: add it to \`upload-keys\` in configs/NAME.yaml`,
    ),
  ];
  return [
    ...doubts.map((message): Warning => ({ reason: "unsafe_configuration", message })),
    ...(isLast
      ? [
          {
            reason: "lockout",
            message:
              "this removes the last deploy key, so no client can deploy or read the status until you add one",
          } as const,
        ]
      : []),
  ];
}
