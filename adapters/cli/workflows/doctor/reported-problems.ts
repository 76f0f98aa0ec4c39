/**
 * Turns the problems that servers report about themselves into findings of `ciruela doctor`. Each problem is assigned to
 * the check that it concerns, and is left out if that check has already found the same cause from the outside.
 */
import { splitLegacyRemedy, UNKNOWN_CODE } from "../../../../kernel/boundary/status/legacy-problems.ts";
import { messageOf, PROBLEM_CODES } from "../../../../kernel/boundary/status/problem-codes/catalog.ts";
import {
  directoryOfProblem,
  isOfKind,
  parseSubject,
  type ProblemKind,
  PROBLEMS,
} from "../../../../kernel/boundary/status/problem-catalog.ts";
import { explains } from "../../../../kernel/boundary/status/problem-symptoms.ts";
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

/** For each group of problems: its check, and the checks whose failures can explain it. The others go to `problems`. */
const ASSIGNMENTS: readonly (readonly [readonly ProblemKind[], CheckName, readonly CheckName[]])[] = [
  [["network", "peer ADDRESS"], "problems", ["dns", "tcp", "udp", "tls", "config"]],
  [["connections of ADDRESS", "refused connections"], "tcp", []],
  [["key of ADDRESS", "modes"], "tls", ["tls"]],
  [["cluster key", "certificate", "page tokens"], "tls", []],
  [["clocks of peers"], "clock", ["clock"]],
  [["clock"], "clock", []],
  [["deletion of PATH", "approval of PATH", "release of PATH", "state of PATH"], "data", []],
  [["conflict at PATH", "versions of PATH", "verification of KEY"], "data", []],
  [["space in PLACE"], "space", ["space"]],
  [["disk of PLACE", "images of KEY", "frozen disk PLACE"], "disk", []],
  [["voters of KEY"], "config", ["tcp", "udp", "config", "voters"]],
  [["machine id", "num-levels of KEY"], "config", ["config"]],
  [["configuration", "applied configuration", "keys", "peers"], "config", []],
  [["upload-keys of KEY", "policy of KEY", "keep list of KEY", "directory KEY"], "config", []],
];
/** The start of the subject of a start-up problem that concerns a directory on the disk, and not a virtual path. */
const START_OF_DISK = "start: directory ";

export function findReportedProblems(
  { up }: ClusterFacts,
  hasFailed: (check: CheckName) => boolean,
): readonly (readonly [CheckName, Finding])[] {
  const reports = up.flatMap((server) =>
    (server.status?.problems ?? [])
      // The `voters` check assesses the majority itself, from the state of all servers.
      .filter(({ about }) => !isOfKind(about, ["voter majority of KEY"]))
      .filter((problem) => !isConsequence(problem, server, hasFailed))
      .map((problem) => ({ problem, ...explain(problem), server })),
  );
  // Each side of a conflict has its own message.
  const groups = groupsOf(reports, ({ problem: { about, code, fields }, remedy }) =>
    [about, code, remedy, fields.peer_image && fields.image].join("\n"),
  );
  return groups.flatMap(([, members]) => {
    if (members[0] === undefined) return [];
    const { problem, cause, remedy } = members[0];
    const { about } = problem;
    const [, check = about.startsWith(START_OF_DISK) ? "disk" : "problems", explainedBy = []] =
      ASSIGNMENTS.find(([kinds]) => isOfKind(about, kinds)) ?? [];
    if (explainedBy.some(hasFailed)) return [];
    const servers = members.map(({ server }) => server);
    const message = `${subjectOf(servers, "reports", "report")} ${printable(`${about}: ${cause}`)}`;
    const finding = (explains(problem, "failure") ? failure : warning)(servers, message, printable(remedy));
    return [[check, { ...finding, problem }] as const];
  });
}

/** Returns true if a problem results from an unwritable or full base directory, which has a finding of its own. */
function isConsequence(
  { about, fields }: ReportedProblem,
  server: ExaminedServer,
  hasFailed: (check: CheckName) => boolean,
): boolean {
  const key = isOfKind(about, ["download PATH"]) ? directoryOfProblem(about) : null;
  const isFull = key !== null && server.diagnostics?.directories[key]?.is_full === true;
  if (isFull && fields.error === "no_space" && hasFailed("space")) return true;
  return unwritableDirectoriesOf(server).some(
    (each) =>
      each.key === key ||
      [`disk of ${each.root}`, START_OF_DISK + each.root, `images of ${each.key}`].includes(about),
  );
}

/**
 * Returns a problem's cause and remedy from our own catalogue. An older server sends too few fields for that, and a later
 * one may send a code that we do not have. Without a specific remedy, the general one for the kind applies.
 */
function explain({ about, what, code, fields }: ReportedProblem): {
  readonly cause: string;
  readonly remedy: string;
} {
  const isFromLaterRelease = code !== UNKNOWN_CODE && !Object.hasOwn(PROBLEM_CODES, code);
  const message = isFromLaterRelease
    ? what
    : (messageOf(code, fields) ?? splitLegacyRemedy(about, what) ?? what);
  if (typeof message !== "string") return message;
  const { kind } = parseSubject(about);
  const sentences = (kind === null ? "See the server's log." : PROBLEMS[kind][1]).split(/(?<=\.) /);
  // The message may end with a part of the general remedy.
  const isNew = (sentence: string, at: number): boolean =>
    at === 0 || !message.includes(sentence.slice(1, -1));
  const general = sentences.filter(isNew).join(" ");
  return { cause: message, remedy: general.replace(/^./, (first) => first.toLowerCase()).replace(/\.$/, "") };
}
