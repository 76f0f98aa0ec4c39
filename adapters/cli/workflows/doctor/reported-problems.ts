/**
 * Turns the problems that servers report about themselves into findings of `ciruela doctor`. Each problem is assigned to
 * the check that it concerns, and is left out if that check has already found the same cause from the outside.
 */
import { directoryOfProblem, remedyOfProblem } from "../../../../kernel/boundary/status/problem-catalog.ts";
import type { ReportedProblem } from "../../../../kernel/boundary/status/server-status.ts";
import { printable } from "../../../client/report/text-formatting.ts";
import { unwritableDirectoriesOf } from "../../../client/diagnosis/directory-checks.ts";
import type { ClusterFacts, ExaminedServer } from "../../../client/diagnosis/cluster-facts.ts";
import {
  type CheckName,
  failure,
  type Finding,
  groupsOf,
  subjectOf,
  warning,
} from "../../../client/diagnosis/findings.ts";

/** For each pattern of problem subjects: its check, and the checks whose failures can explain it. */
const ASSIGNMENTS: readonly (readonly [RegExp, CheckName, readonly CheckName[]])[] = [
  [/^(?:network$|peer )/, "problems", ["dns", "tcp", "udp", "tls", "config"]],
  [/^(?:connections of |refused connections$)/, "tcp", []],
  [/^(?:key of |modes$)/, "tls", ["tls"]],
  [/^(?:cluster key|certificate|page tokens)$/, "tls", []],
  [/^clocks of peers$/, "clock", ["clock"]],
  [/^clock$/, "clock", []],
  [/^(?:deletion|approval) of /, "data", []],
  [/^space in /, "space", ["space"]],
  [/^(?:disk of|images of|frozen disk|start: directory) /, "disk", []],
  [/^voters of /, "config", ["tcp", "udp", "config", "voters"]],
  [/^(?:machine id$|num-levels of )/, "config", ["config"]],
  [/^(?:(?:configuration|keys|peers)$|(?:upload-keys of|policy of|keep list of|directory) )/, "config", []],
];
/** Problems that do not stop the next deployment. */
const HARMLESS =
  /^(?:(?:certificate|page tokens|clock|refused connections)$|(?:hooks of|cleanup of|removal of|deletion of|approval of|mount in) )/;

export function findReportedProblems(
  { up }: ClusterFacts,
  hasFailed: (check: CheckName) => boolean,
): readonly (readonly [CheckName, Finding])[] {
  const reports = up.flatMap((server) =>
    (server.status?.problems ?? [])
      // The `voters` check assesses the majority itself, from the state of all servers.
      .filter(({ about }) => !about.startsWith("voter majority of "))
      .filter((problem) => !isConsequence(problem, server, hasFailed))
      .map((problem) => ({ about: problem.about, ...splitRemedy(problem), server })),
  );
  return groupsOf(reports, ({ about, remedy }) => `${about}\n${remedy}`).flatMap(([, members]) => {
    const { about = "", cause = "", remedy = "" } = members[0] ?? {};
    const [, check = "problems", explainedBy = []] =
      ASSIGNMENTS.find(([pattern]) => pattern.test(about)) ?? [];
    if (explainedBy.some(hasFailed)) return [];
    const servers = members.map(({ server }) => server);
    const message = `${subjectOf(servers, "reports", "report")} ${printable(`${about}: ${cause}`)}`;
    return [
      [check, (HARMLESS.test(about) ? warning : failure)(servers, message, printable(remedy))] as const,
    ];
  });
}

/** Returns true if a problem results from an unwritable or full base directory, which has a finding of its own. */
function isConsequence(
  { about, what }: ReportedProblem,
  server: ExaminedServer,
  hasFailed: (check: CheckName) => boolean,
): boolean {
  const key = about.startsWith("download ") ? directoryOfProblem(about) : null;
  const isFull = key !== null && server.diagnostics?.directories[key]?.is_full === true;
  if (isFull && what.includes("(no_space") && hasFailed("space")) return true;
  return unwritableDirectoriesOf(server).some(
    (each) =>
      each.key === key ||
      [`disk of ${each.root}`, `start: directory ${each.root}`, `images of ${each.key}`].includes(about),
  );
}

/** Messages that end with their own remedy: after a disk code in parentheses, a refused deletion, a policy, a limit or the name of a key file. */
const OWN_REMEDIES = [
  /^(?:disk of|download|start:|removal of|cleanup of|directory) [^\n]*\n(.*?\([a-z_]+(?:: [^)]*)?\))[;:] (.+)$/,
  /^deletion of [^\n]*\n(.* still serves the path): (.+)$/,
  /^(?:policy of [^\n]*|refused connections)\n(.*): (.+)$/,
  /^approval of [^\n]*\n(.*? would refuse it): (.+)$/,
  /^upload-keys of [^\n]*\n((?:missing key file|upload-keys in) .*?): (.+)$/,
];
const UNKNOWN_SIGNER =
  /^((\/.*?): another server has a version signed .*?): if you removed the key, (?:and it was not stolen, )?(.+)$/;

/** Separates the specific remedy in a problem's message from its cause. Falls back on the general remedy for its kind. */
function splitRemedy({ about, what }: ReportedProblem): { readonly cause: string; readonly remedy: string } {
  const [, rejection, path, retire] = UNKNOWN_SIGNER.exec(what) ?? [];
  if (rejection !== undefined) {
    const redeploy = `if the key was revoked, deploy a trusted copy of ${path} again with a current key`;
    return {
      cause: rejection,
      remedy: `${redeploy}; if it was replaced but not stolen, ${retire?.replace(/; if it was stolen[^;]*/, "")}`,
    };
  }
  const [, cause = what, own] = OWN_REMEDIES.flatMap((each) => each.exec(`${about}\n${what}`) ?? []);
  const general = remedyOfProblem(about) ?? "See the server's log.";
  return { cause, remedy: own ?? general.replace(/^./, (first) => first.toLowerCase()).replace(/\.$/, "") };
}
