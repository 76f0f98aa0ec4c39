/** Decides whether this run applies the pending changes. It shows them, and asks or requires `--yes`. */
import { jsonObject } from "../../../client/report/json-schema.ts";
import { escapeForTerminal } from "../../../process/io/terminal-escaping.ts";
import { fetchSignedPaths } from "../cluster-queries.ts";
import { fileOf, grantsOf, idOf } from "../directory/grants.ts";
import { fail, failIfAny, type Fault, formatFault } from "../failure.ts";
import type { Server } from "../network-check.ts";
import { promptFor, warn } from "../progress.ts";
import type { Roster } from "../roster.ts";
import type { Session } from "../session.ts";
import { type Change, createChange, describeEdit, describeRevocations } from "./describe-edit.ts";
import type { Edit } from "./plan-edit.ts";

export type PendingChanges = {
  readonly edit: Edit | null;
  /** The members that have missed a rotation of the cluster key. */
  readonly stranded: readonly Server[];
  /** True if the command creates, joins, upgrades or rotates, which applies no edit unless the user requests that. */
  readonly hasOtherWork: boolean;
  /** True if the only change is the token that the command line requests. */
  readonly isOnlyToken: boolean;
  /** The faults of the servers that the changes would miss. */
  readonly missed: readonly Fault[];
};

export async function confirmChanges(
  { edit, stranded, hasOtherWork, isOnlyToken, missed }: PendingChanges,
  roster: Roster,
  session: Session,
): Promise<boolean> {
  const { command, reporter } = session;
  const obstacles = edit?.obstacles ?? [];
  const isRequested = command.yes || command.overwrites || (command.token ?? command.metricsToken) !== null;
  const isPending = edit?.isPending === true || stranded.length > 0;
  const revokes = edit !== null && edit.revocations.length > 0;
  const changes: Change[] = [
    ...(edit === null ? [] : describeEdit(edit, roster)),
    ...stranded.map(({ address, label }) =>
      createChange(
        "cluster_key",
        [address],
        `Give the current cluster key to ${label}, which has missed a rotation.`,
      ),
    ),
  ];
  if (!isRequested && (hasOtherWork || !isPending)) {
    for (const fault of obstacles.filter(({ reason }) => reason !== "no_majority"))
      warn(reporter, "edit_not_applied", formatFault(fault));
    if (revokes || (isPending && changes.length > 0))
      warn(
        reporter,
        "edit_not_applied",
        `this command does not apply the pending changes${revokes ? ", which include a revocation" : ""}: run \`ciruela setup\` afterwards, or add --yes`,
      );
    return false;
  }
  if (obstacles.length > 0 && !revokes) failIfAny([...obstacles, ...missed]);
  const shown = [
    ...(revokes ? await listRevocations(edit, session) : []),
    ...(obstacles.length > 0 ? [] : changes),
  ];
  for (const change of shown) {
    reporter.data(escapeForTerminal(change.message), jsonObject("setup_change", change));
    for (const line of change.lines) reporter.data(escapeForTerminal(line.replaceAll("\t", "    ")), null);
  }
  if (obstacles.length > 0) reporter.note("Only these removals can be applied now.");
  if (shown.length === 0 || command.yes || command.dryRun || (isOnlyToken && stranded.length === 0))
    return true;
  if (missed.length > 0)
    reporter.note(`The changes cannot reach ${missed.map(({ host }) => host).join(", ")} now.`);
  const prompt = promptFor(command);
  if (prompt === undefined)
    fail(
      "unconfirmed_edit",
      null,
      "these changes need your confirmation: add --yes, or run setup in a terminal",
    );
  return (await prompt("Apply these changes?")) || fail("unconfirmed_edit", null, "you declined the changes");
}

async function listRevocations(edit: Edit, session: Session): Promise<readonly Change[]> {
  const revokesKey = edit.revocations.some(({ grants }) =>
    [...grants.keys()].some((each) => fileOf(each).endsWith(".key")),
  );
  const keptKeys = [...grantsOf(edit.directory.source).keys()].map(idOf);
  return describeRevocations(edit, revokesKey ? await fetchSignedPaths(session) : null, keptKeys);
}
