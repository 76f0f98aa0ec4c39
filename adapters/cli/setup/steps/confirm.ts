/** Shows the plan, and asks for the confirmation that it needs. */
import type { Edit } from "../../../../kernel/client/setup/edit/edit.ts";
import {
  fileOf,
  type Grant,
  grantsOf,
  idOf,
  isRetired,
} from "../../../../kernel/client/setup/files/grants.ts";
import { POLKIT_RULE_FILE } from "../../../../kernel/client/setup/hosts/host.ts";
import { findMissedServers } from "../../../../kernel/client/setup/hosts/roster.ts";
import type { Plan } from "../../../../kernel/client/setup/plan/plan-setup.ts";
import { findSteps, type Join, type StepOf } from "../../../../kernel/client/setup/steps.ts";
import { jsonObject } from "../../../client/report/json-schema.ts";
import { printable } from "../../../client/report/text-formatting.ts";
import { escapeForTerminal } from "../../../process/io/terminal-escaping.ts";
import { fetchSignedPaths, findOwnKeys } from "../cluster-queries.ts";
import { collectFaults, fail, forAll } from "../failure.ts";
import { promptFor, reportStep, warn } from "../progress.ts";
import { inspectHost } from "../server-files.ts";
import type { Session } from "../session.ts";
import {
  type Change,
  describeChanges,
  describeCopies,
  describeInstallations,
  describeKeyChange,
  describeRevocations,
} from "./describe-plan.ts";

export async function confirmPlan(
  { applies, asks, warnings }: StepOf<"confirm">,
  session: Session,
  plan: Plan,
): Promise<void> {
  const { command, reporter, machines } = session;
  const { edit, roster } = plan;
  if (applies)
    printChanges(
      [...(edit === null ? [] : await listRevocations(edit, session)), ...describeChanges(plan, session)],
      session,
    );
  printChanges(describeCopies(findSteps(plan.steps, "initialise").flatMap(({ joins }) => joins)), session);
  for (const { reason, message } of warnings) warn(reporter, reason, message);
  if (edit !== null && !warnings.some(({ reason }) => reason === "lockout"))
    await warnAboutOwnKey(edit, session);
  if (applies && edit !== null && edit.obstacles.length > 0)
    reporter.note("Only these removals can be applied now.");
  if (!asks) return;
  const prompt = promptFor(command);
  if (prompt === undefined)
    fail(
      "unconfirmed_edit",
      null,
      "these changes need your confirmation: add --yes, or run setup in a terminal",
    );
  printChanges(describeKeyChange(plan, session), session);
  for (const { line } of describeInstallations(plan, session).filter(({ isIdle }) => !isIdle))
    reporter.data(line, null);
  const missed = findMissedServers(roster);
  if (missed.length > 0)
    reporter.note(`The changes cannot reach ${missed.map(({ host }) => host).join(", ")} now.`);
  if (!(await prompt("Apply these changes?"))) fail("unconfirmed_edit", null, "you declined the changes");
  // The user may have taken a while. A host that has failed meanwhile fails its next step, and delays no other.
  await collectFaults(() => forAll(machines, async (each) => (each.state = await inspectHost(each.shell))));
}

/** Prints the part of the plan that `confirmPlan` has not. */
export function printDryRun(plan: Plan, session: Session): void {
  for (const { line, fields } of describeInstallations(plan, session))
    session.reporter.data(line, jsonObject("setup_plan", fields));
  for (const { label } of findSteps(plan.steps, "update_polkit_rule").flatMap(({ servers }) => servers))
    reportStep(
      session.reporter,
      label,
      "configure",
      `would update ${POLKIT_RULE_FILE} for release ${session.version}`,
    );
  printChanges(describeKeyChange(plan, session), session);
}

function printChanges(changes: readonly Change[], { reporter, shown }: Session): void {
  for (const change of changes) {
    const text = [change.message, ...change.lines].join("\n");
    if (shown.has(text)) continue;
    shown.add(text);
    reporter.data(escapeForTerminal(change.message), jsonObject("setup_change", change));
    for (const line of change.lines) reporter.data(escapeForTerminal(line.replaceAll("\t", "    ")), null);
  }
}

async function listRevocations(edit: Edit, session: Session): Promise<readonly Change[]> {
  const revokesKey = edit.revocations.some(({ grants }) =>
    [...grants.keys()].some((each) => fileOf(each).endsWith(".key")),
  );
  const kept = [...grantsOf(edit.directory.source, session.formats).keys()];
  return describeRevocations(
    edit,
    revokesKey ? await fetchSignedPaths(session) : null,
    kept,
    session.formats,
  );
}

async function warnAboutOwnKey({ revocations, directory }: Edit, session: Session): Promise<void> {
  const activeIdsOf = (grants: Iterable<Grant>): readonly string[] =>
    [...grants].filter((each) => !isRetired(each)).map(idOf);
  const kept = activeIdsOf(grantsOf(directory.source, session.formats).keys());
  const lost = revocations
    .flatMap(({ grants }) => activeIdsOf(grants.keys()))
    .filter((id) => !kept.includes(id));
  const own = lost.length === 0 ? [] : await findOwnKeys(session);
  for (const id of own.filter((each) => lost.includes(each)))
    warn(
      session.reporter,
      "lockout",
      `this removes your own key ${id}${own.some((each) => kept.includes(each)) ? "" : ", so you can no longer deploy or read the status"}: \`ciruela setup\` needs only SSH, and can add a key again`,
    );
}

/** Names the files that new servers get from the members. If only one member vouches for what root would run, it asks or warns. */
export async function confirmCopies(joins: readonly Join[], session: Session): Promise<void> {
  const { command, reporter } = session;
  printChanges(describeCopies(joins), session);
  const paths = [...new Set(joins.flatMap(({ unverified }) => unverified))];
  if (paths.length === 0) return;
  const cause = `${paths.join(", ")} can run commands as root on the new server, and no second member confirms the content`;
  const prompt = command.yes || command.dryRun ? undefined : promptFor(command);
  if (prompt === undefined) return warn(reporter, "unsafe_configuration", `${cause}: check it on the member`);
  if (!(await prompt(`${printable(cause)}. Copy anyway?`)))
    fail(
      "unconfirmed_edit",
      null,
      `you declined the copy of ${paths.join(", ")}: review it on the member, or move it away there while you add the server`,
    );
}
