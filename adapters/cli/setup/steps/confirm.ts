/** Shows the plan, and asks for the confirmation that it needs. */
import type { Edit } from "../../../../kernel/client/setup/edit/edit.ts";
import { fileOf, grantsOf, idOf } from "../../../../kernel/client/setup/files/grants.ts";
import { POLKIT_RULE_FILE } from "../../../../kernel/client/setup/hosts/host.ts";
import { findMissedServers } from "../../../../kernel/client/setup/hosts/roster.ts";
import type { Plan } from "../../../../kernel/client/setup/plan/plan-setup.ts";
import { findSteps, type StepOf } from "../../../../kernel/client/setup/steps.ts";
import { jsonObject } from "../../../client/report/json-schema.ts";
import { escapeForTerminal } from "../../../process/io/terminal-escaping.ts";
import { fetchSignedPaths } from "../cluster-queries.ts";
import { collectFaults, fail, forAll } from "../failure.ts";
import { promptFor, reportStep, warn } from "../progress.ts";
import { inspectHost } from "../server-files.ts";
import type { Session } from "../session.ts";
import {
  type Change,
  describeChanges,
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
  for (const message of warnings) warn(reporter, "edit_not_applied", message);
  if (!applies) return;
  printChanges(
    [...(edit === null ? [] : await listRevocations(edit, session)), ...describeChanges(plan, session)],
    session,
  );
  if (edit !== null && edit.obstacles.length > 0) reporter.note("Only these removals can be applied now.");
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

function printChanges(changes: readonly Change[], { reporter }: Session): void {
  for (const change of changes) {
    reporter.data(escapeForTerminal(change.message), jsonObject("setup_change", change));
    for (const line of change.lines) reporter.data(escapeForTerminal(line.replaceAll("\t", "    ")), null);
  }
}

async function listRevocations(edit: Edit, session: Session): Promise<readonly Change[]> {
  const revokesKey = edit.revocations.some(({ grants }) =>
    [...grants.keys()].some((each) => fileOf(each).endsWith(".key")),
  );
  const keptKeys = [...grantsOf(edit.directory.source, session.formats).keys()].map(idOf);
  return describeRevocations(
    edit,
    revokesKey ? await fetchSignedPaths(session) : null,
    keptKeys,
    session.formats,
  );
}
