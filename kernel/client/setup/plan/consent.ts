/** Decides whether a run applies the pending changes, and whether the user must confirm them. It is decided once for each run. */
import type { Edit } from "../edit/edit.ts";
import { formatFault } from "../fault.ts";
import { sourceOf } from "../files/applied-state.ts";
import { changedNames } from "../files/managed-files.ts";
import { planRepair } from "../hosts/cluster-keys.ts";
import { isMember, selectNewest } from "../hosts/membership.ts";
import { findMissedServers } from "../hosts/roster.ts";
import { compareReleases } from "../install/program-choice.ts";
import { type Draft, type Outcome, scheduled } from "./draft.ts";
import { changesFiles, updateOf } from "./plan-edit.ts";

function hasUpgrade({ request, roster }: Draft): boolean {
  return (
    request.upgrades &&
    (request.programs.some(({ build }) => build !== null) ||
      roster.members.some(({ state }) => compareReleases(state.version, request.version) < 0))
  );
}

/** Returns true if the command creates, joins, upgrades or rotates, which applies no edit unless the user requests that. */
function hasOtherWork(draft: Draft): boolean {
  const { roster, request } = draft;
  const joins = [...roster.members, ...roster.blank].some(
    (each) => each.isNamed && (each.state.pending === "join" || !isMember(each)),
  );
  const isComplete = findMissedServers(roster).length + roster.dead.length === 0;
  return request.keyChange !== null || (isComplete && (joins || hasUpgrade(draft)));
}

/** Returns true if an edit changes more than the servers' records and its revocations. */
function isVisible(edit: Edit, { roster, formats }: Draft): boolean {
  const { members, added, leaving, dead } = roster;
  const { source } = edit.directory;
  const newest = selectNewest(members)[0]?.state.record;
  return (
    members.flatMap((server) => updateOf(server, edit, formats) ?? []).some(changesFiles) ||
    (newest !== undefined &&
      newest.history.length > 0 &&
      changedNames(sourceOf(newest), source).length > 0) ||
    added.length + leaving.length > 0 ||
    dead.some(({ server }) => server !== null)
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
  const revokes = edit !== null && edit.revocations.length > 0;
  const isShown = revokes || isStranded || (own !== null && isVisible(own, draft));
  const applies = isRequested || (isPending && !hasOtherWork(draft));
  if (applies && obstacles.length > 0 && !revokes) return [...obstacles, ...findMissedServers(roster)];
  const skipped = `this command does not apply the pending changes${revokes ? ", which include a revocation" : ""}: run \`ciruela setup\` afterwards, or add --yes`;
  const warnings = applies
    ? []
    : [
        ...obstacles.filter(({ reason }) => reason !== "no_majority").map(formatFault),
        ...(isPending && isShown ? [skipped] : []),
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
