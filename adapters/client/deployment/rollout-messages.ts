/** The messages about the steps of a canary rollout. */
import { findMissingVersion } from "../../../kernel/client/survey/release-history.ts";
import type { PathView, RolloutPlan } from "../../../kernel/client/deployment/outcome.ts";
import {
  assignCanaryGroups,
  type CanaryStep,
  cumulativeSizeOf,
  matchesName,
} from "../../../kernel/client/survey/canary-groups.ts";
import type { SurveyedServer } from "../../../kernel/client/survey/survey.ts";
import { pluralise } from "../../plural.ts";
import { formatServerNames } from "../report/notices/server-descriptions.ts";
import { createServerNames } from "../report/server-names.ts";
import { quoted } from "../report/text-formatting.ts";
import { displayId } from "../report/reporter.ts";
import { groupByFailureCause, withDenials } from "../connection/access-denials.ts";
import { formatUploadName } from "../report/notices/upload-messages.ts";
import type { DeploymentCommand, PlaceContext } from "./command.ts";

/** Names the origin of a command's steps, and the way to deploy without them, as in "deploy without --canary". */
export function describeCanarySetting({ canary, project }: DeploymentCommand): {
  readonly origin: string;
  readonly without: string;
} {
  const isInherited = Boolean(canary) && canary === project?.canary;
  return {
    origin: isInherited ? `\`canary\` of the target ${project?.name}` : "--canary",
    without: (project?.canary?.length ?? 0) > 0 ? "with --canary all" : "without --canary",
  };
}

export function announceRollout(
  { command, where, reporter }: PlaceContext,
  { groups, canary: { before }, superseded }: RolloutPlan,
  { responding, silent }: PathView,
): void {
  const uploadName = formatUploadName(where);
  // The concise format lists unresponsive servers in its summary, so only the other formats need this note.
  for (const [cause, affected] of groupByFailureCause(
    reporter.terminal === undefined ? withDenials(silent) : [],
  ))
    reporter.note(
      `note: ${uploadName}: ${formatServerNames(affected)} ${cause}, so it is left for the last step`,
    );
  for (const warning of describeReducedSteps(responding, silent, command.canary ?? []))
    reporter.note(warning);
  const missing = findMissingVersion(responding);
  if (missing !== null && before === null)
    reporter.note(
      `warning: files of ${displayId(reporter, missing.image)} are missing from every reachable server, so a failed canary cannot roll back`,
    );
  if (superseded !== undefined)
    reporter.note(
      `note: the canary rollout of ${displayId(reporter, superseded)} has not passed, and this one replaces it; if it fails, ${before === null ? "there is no verified version to return to" : `the servers return to ${displayId(reporter, before)}`}`,
    );
  if (reporter.terminal === undefined)
    return reporter.note(
      `canary: ${uploadName}: ${groups.map(formatServerNames).join(", then ")}, then all others`,
    );
  const names = createServerNames([...responding, ...silent]);
  const order = groups.map((group) => names.list(group)).join(", then ");
  reporter.note(`Canary rollout of ${where.path}: ${order} first, then all other servers.`);
}

/**
 * Returns the value of `--canary` that repeats the steps of an earlier rollout. A step is a count, unless that would
 * select another server than the single one that it had.
 *
 * @param groups the machine IDs in each step
 */
export function formatCanarySteps(
  groups: readonly (readonly string[])[],
  servers: readonly SurveyedServer[],
): string {
  const steps: CanaryStep[] = [];
  const words: string[] = [];
  let count = 0;
  for (const group of groups) {
    count += group.length;
    const byCount = { kind: "count", servers: count } as const;
    const assigned = assignCanaryGroups(servers, [...steps, byCount]);
    const only = group.length === 1 ? servers.find(({ machine }) => machine === group[0]) : undefined;
    const isSelected = only === undefined || (assigned.ok && assigned.value.at(-1)?.includes(only) === true);
    const name = isSelected ? null : stepNameOf(only, servers);
    steps.push(name === null ? byCount : { kind: "name", name });
    words.push(name ?? String(count));
  }
  return [...words, "all"].join(",");
}

/** Returns the server's host name if it is a valid step that selects no other server, and otherwise its address. */
function stepNameOf({ hostname, address }: SurveyedServer, servers: readonly SurveyedServer[]): string {
  const isValid = hostname !== null && hostname !== "all" && /^[a-z][\w.-]*$/i.test(hostname);
  return isValid && servers.filter((each) => matchesName(each, hostname)).length === 1 ? hostname : address;
}

/** Returns a warning for each step that would cover more servers if all of them had responded. */
export function describeReducedSteps(
  responding: readonly SurveyedServer[],
  silent: readonly SurveyedServer[],
  steps: readonly CanaryStep[],
): readonly string[] {
  const names = createServerNames([...responding, ...silent]);
  return steps.flatMap((step) => {
    if (step.kind === "name") return [];
    const actual = cumulativeSizeOf(step, responding.length);
    const intended = cumulativeSizeOf(step, responding.length + silent.length);
    if (actual === intended) return [];
    const text = step.kind === "count" ? `${step.servers}` : `${step.percent}%`;
    return `warning: the canary step "${text}" covers ${pluralise(actual, "server")} instead of ${intended}, because the client cannot reach ${names.list(silent)}`;
  });
}

/** Explains why a name selects no canary. A server reports its own host name, so a silent one may have any name. */
export function explainUnmatchedName(
  name: string,
  responding: readonly SurveyedServer[],
  silent: readonly SurveyedServer[],
): string {
  const names = createServerNames([...responding, ...silent]);
  const advice = "run `ciruela status` to list the servers";
  if (silent.length === 0)
    return `the cluster has no server named ${quoted(name)}, only ${names.list(responding)}: ${advice}`;
  return `no reachable server is named ${quoted(name)}, but the name may belong to an unreachable one (unreachable: ${names.list(silent)}; reachable: ${names.list(responding)}): choose a reachable server, or ${advice}`;
}
