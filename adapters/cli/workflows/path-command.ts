/** Runs `promote`, `rollback` or `release`, prints the plan of a dry run, and returns the exit status. */
import { recordFieldOf } from "../../../kernel/boundary/status/record-pages.ts";
import type { DeploymentOutcome, RollbackAmbiguity } from "../../../kernel/client/deployment/outcome.ts";
import { assert, unreachable } from "../../../kernel/core/base/assert.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { deploymentExitStatusOf } from "../../../kernel/client/outcome/exit-status.ts";
import type { DeploymentCommand } from "../../client/deployment/command.ts";
import { deploy } from "../../client/deployment/deploy.ts";
import { reportHalt } from "../../client/deployment/halt-messages.ts";
import { describeRelease, printReleaseLabels } from "../../client/deployment/notices.ts";
import {
  describeAmbiguity,
  describeChoices,
  reportNotLive,
} from "../../client/deployment/rollback-messages.ts";
import { changeTotalsOf } from "../../client/read/version-diff.ts";
import { jsonObject } from "../../client/report/json-schema.ts";
import { describeDryRun } from "../../client/report/operation-messages.ts";
import { type Reporter, displayId } from "../../client/report/reporter.ts";
import { printable } from "../../client/report/text-formatting.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import type { ClusterOptions } from "../args/options.ts";
import { formatCommandWith } from "../args/repeat-command.ts";
import { printEntryChanges, formatChangeTotals } from "../output/entry-changes.ts";
import { choicePromptOf } from "../session/editor-and-prompts.ts";
import { EXIT, planExitStatusOf } from "../session/exit-status.ts";

type PathCommand = Extract<DeploymentCommand, { path: VPath }> & ClusterOptions;

export async function runPathCommand(
  command: PathCommand,
  reporter: Reporter,
  keys: readonly SigningKey[],
): Promise<number> {
  const { path } = command;
  const result = await deploy(command, keys, reporter);
  if (!result.ok) return reporter.fail(result.code, result.detail, planExitStatusOf(result.code), { path });
  const outcome = result.value;
  switch (outcome.kind) {
    case "uploaded":
      return deploymentExitStatusOf(command.intent, outcome);
    case "unchanged": {
      reporter.note(
        `${printable(path)}: ${displayId(reporter, outcome.image)} is already the current version: nothing to do`,
      );
      return EXIT.ok;
    }
    case "not_live": {
      const { name, current } = outcome;
      if ("to" in command && command.to !== null)
        reporter.note("note: --to applies only if the version in --from is live");
      const line = reportNotLive(reporter, path, outcome);
      if (reporter.terminal !== undefined) reporter.terminal.conclude([line]);
      else reporter.note(line, jsonObject("not_live", { path, from: name, image: current?.image ?? null }));
      return EXIT.ok;
    }
    case "halted":
      reportHalt(reporter, path, outcome, command.dryRun === true);
      return EXIT.ok;
    case "ambiguous":
      return resolveAmbiguity(command, outcome.ambiguity, reporter, keys);
    case "release_planned":
      return previewRelease(command, outcome, keys.length, reporter);
    case "build_planned":
      assert(command.intent === "promote", "only a promotion finds its build on the servers");
      return (await import("./dry-run/dry-run.ts")).previewPromotion(command, outcome.build, keys, reporter);
    default:
      return unreachable(outcome);
  }
}

/** Runs the command that the user chooses, or else prints the command for each choice. */
async function resolveAmbiguity(
  command: PathCommand,
  ambiguity: RollbackAmbiguity,
  reporter: Reporter,
  keys: readonly SigningKey[],
): Promise<number> {
  const { path } = command;
  const choices = describeChoices(ambiguity).map(({ effect, command: chosen }) => {
    const args = process.argv.slice(2);
    const words =
      chosen?.intent === "stop" ? args.toSpliced(args.indexOf("rollback"), 1, "release", "stop") : args;
    return { effect, command: chosen && formatCommandWith(words, chosen.options) };
  });
  const cause = `${printable(path)}: ${describeAmbiguity(ambiguity)}`;
  const prompt = choicePromptOf(command);
  if (prompt === undefined) {
    const lines = choices.map((each) => `${each.effect}: ${each.command ?? "no command is needed"}`);
    for (const line of lines) reporter.note(line);
    const remedy = command.json ? lines.join("; ") : "run one of the commands above";
    return reporter.fail(
      "ambiguous_rollback",
      `${cause}, so this rollback is ambiguous, and nothing was changed: ${remedy}`,
      EXIT.upload,
      {
        path,
        choices: choices.flatMap((each) => each.command ?? []),
      },
    );
  }
  reporter.terminal?.clearProgress();
  const position = await prompt(
    `${cause}. What do you want to do?`,
    choices.map(({ effect }) => effect),
  );
  const chosen = position === null ? undefined : ambiguity.choices[position];
  if (chosen === undefined)
    return reporter.fail("ambiguous_rollback", `${printable(path)}: nothing was changed`, EXIT.upload, {
      path,
    });
  if (chosen.command !== null)
    return runPathCommand({ ...command, to: null, ...chosen.command }, reporter, keys);
  reporter.note("Nothing was changed.");
  return EXIT.ok;
}

async function previewRelease(
  command: PathCommand,
  planned: Extract<DeploymentOutcome, { kind: "release_planned" }>,
  keyCount: number,
  reporter: Reporter,
): Promise<number> {
  const { plan } = planned;
  const [{ path }, { history, target }] = [command, plan];
  let totals: string | null = null;
  if (command.intent === "rollback") {
    const { previewReleaseChanges } = await import("../../client/deployment/preview.ts");
    const { from, changes } = await previewReleaseChanges(command, planned);
    if (!changes.ok)
      return reporter.fail(changes.code, changes.detail, planExitStatusOf(changes.code), { path });
    const required = Math.max(1, ...history.responding.map(({ rules }) => rules?.requiredSignatures ?? 1));
    if (required > keyCount && (target.isRejected === true || target.isTakenBack || target.isRevoked))
      reporter.note(
        `note: ${printable(path)} needs ${required} keys, and a dry run does not check the approvals: a version that was rejected, cancelled or deployed by a revoked key may need a new one`,
      );
    printEntryChanges(changes.value, reporter);
    totals = from === undefined ? null : formatChangeTotals(changeTotalsOf(changes.value));
  }
  const { message, operation } = describeRelease(path, plan);
  const object = jsonObject("dry_run of rollback", {
    path,
    image: target.image,
    old_image: plan.from,
    ...recordFieldOf(target.annotations ?? null),
  });
  if (reporter.terminal === undefined) {
    printReleaseLabels(reporter, path, plan);
    reporter.note(`${message}${totals === null ? "" : `: ${totals}`}; nothing was changed`, object);
  } else reporter.terminal.conclude([describeDryRun(operation, totals, Date.now())]);
  return EXIT.ok;
}
