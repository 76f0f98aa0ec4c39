/**
 * Turns the problems that servers report about themselves into findings of `ciruela doctor`. Each problem is assigned to
 * the check that it concerns, and is left out if that check has already found the same cause from the outside.
 */
import { remedyOfProblem } from "../../../../kernel/boundary/status/problem-catalog.ts";
import { printable } from "../../output/text-formatting.ts";
import type { ClusterFacts } from "./examine-cluster.ts";
import { type CheckName, failure, type Finding, groupsOf, subjectOf, warning } from "./findings.ts";

/** For each pattern of problem subjects: its check, and the checks whose failures can explain it. */
const ASSIGNMENTS: readonly (readonly [RegExp, CheckName, readonly CheckName[]])[] = [
  [/^(?:network$|peer )/, "problems", ["dns", "tcp", "udp", "tls", "config"]],
  [/^connections of /, "tcp", []],
  [/^(?:key of |modes$)/, "tls", ["tls"]],
  [/^(?:cluster key|certificate|page tokens)$/, "tls", []],
  [/^clocks of peers$/, "clock", ["clock"]],
  [/^clock$/, "clock", []],
  [/^space in /, "space", ["space"]],
  [/^(?:disk of|frozen disk) /, "space", []],
  [/^voters of /, "config", ["tcp", "udp", "config"]],
  [/^(?:machine id$|num-levels of )/, "config", ["config"]],
  [/^(?:(?:configuration|keys|peers)$|(?:upload-keys of|keep list of|directory) )/, "config", []],
];
/** Problems that do not stop the next deployment. */
const HARMLESS = /^(?:(?:certificate|page tokens|clock)$|(?:hooks of|cleanup of|removal of|mount in) )/;

export function findReportedProblems(
  { up }: ClusterFacts,
  hasFailed: (check: CheckName) => boolean,
): readonly (readonly [CheckName, Finding])[] {
  const reports = up.flatMap((server) =>
    (server.status?.problems ?? []).map((each) => ({ ...each, server })),
  );
  return groupsOf(reports, ({ about }) => about).flatMap(([about, members]) => {
    const [, check = "problems", explainedBy = []] =
      ASSIGNMENTS.find(([pattern]) => pattern.test(about)) ?? [];
    if (explainedBy.some(hasFailed)) return [];
    const servers = members.map(({ server }) => server);
    const message = `${subjectOf(servers, "reports", "report")} ${printable(`${about}: ${members[0]?.what}`)}`;
    const advice = remedyOfProblem(about) ?? "See the server's log.";
    const remedy = advice.replace(/^./, (first) => first.toLowerCase()).replace(/\.$/, "");
    return [[check, (HARMLESS.test(about) ? warning : failure)(servers, message, remedy)] as const];
  });
}
