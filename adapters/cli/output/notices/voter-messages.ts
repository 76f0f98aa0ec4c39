/** Messages about the voters of a conditional change: a missing majority, and a change without the guarantee. */
import type { UploaderReport } from "../../../../kernel/boundary/upload-events.ts";
import type { MissingMajority, MissingVoter, UnguardedReason } from "../../../../kernel/core/model/votes.ts";
import { isConflict } from "../../../../kernel/client/upload/replace-outcome.ts";
import { printable } from "../text-formatting.ts";

export type VoterReport = Extract<UploaderReport, { type: "unguarded" | "voters" }>;

const UNGUARDED_TEXTS: Readonly<
  Record<Exclude<UnguardedReason, "no_majority">, readonly [cause: string, remedy: string]>
> = {
  older_server: ["a server does not support voting", "upgrade all servers"],
  two_voters: [
    "two servers cannot vote when one is down",
    "add a third server, or pin `voters` in server.yaml",
  ],
  voters_disagree: [
    "the servers disagree on the voters",
    "give them the same peers.txt, or pin `voters` in server.yaml",
  ],
  duplicate_machine_id: ["two servers have the same machine ID", "give each server its own"],
};

const ABSENCE_TEXTS: Readonly<Record<MissingVoter["cause"], string>> = {
  unreachable: "is unreachable",
  never_seen: "has never responded",
  abstains: "cannot vote",
};

/** Returns the code under which `--json` prints the report as a warning. */
export function voterWarningCodeOf(
  report: VoterReport,
): "unguarded" | "unconditional" | "no_majority" | "voters_disagree" {
  if (report.type === "unguarded") return report.isUnconditional ? "unconditional" : "unguarded";
  return report.notice.kind === "no_majority" ? "no_majority" : "voters_disagree";
}

export function formatVoterWarning(report: VoterReport): string {
  const path = printable(report.path);
  if (report.type === "voters") {
    const { notice } = report;
    if (notice.kind === "disputed")
      return `${path}: ${UNGUARDED_TEXTS.voters_disagree[0]}, so the previous voters are still in use: ${UNGUARDED_TEXTS.voters_disagree[1]}`;
    return `${path}: waiting for a majority of the voters (${formatMissingVoters(notice)}): ${remediesFor(notice).join("; ")}`;
  }
  const { reason, noMajority, isUnconditional } = report;
  const risk = "a concurrent change can erase this one, or be erased by it";
  if (reason !== "no_majority")
    return `${path}: ${UNGUARDED_TEXTS[reason][0]}, so ${risk}: ${UNGUARDED_TEXTS[reason][1]}`;
  const cause = `no majority of the voters is available${noMajority === null ? "" : ` (${formatMissingVoters(noMajority)})`}`;
  return isUnconditional
    ? `${path}: ${cause}, so this is sent as an unconditional upload, which replaces any earlier change; it goes live on the reachable servers now, and the command then waits for the others, unless --confirm N is met`
    : `${path}: ${cause}, so ${risk}`;
}

function formatMissingVoters({ size, missing }: MissingMajority): string {
  const voters = missing.map(({ name, cause }) => `${printable(name)} ${ABSENCE_TEXTS[cause]}`);
  return `${size - missing.length} of ${size} available; ${voters.join(", ")}`;
}

function remediesFor({ epoch, missing }: MissingMajority): readonly string[] {
  const has = (cause: MissingVoter["cause"]): boolean => missing.some((voter) => voter.cause === cause);
  return [
    has("unreachable") || has("never_seen")
      ? "start the missing servers"
      : "run `ciruela doctor` to see whether the voters accept your key, and check the voters' configuration and logs",
    ...(has("never_seen") ? ["remove entries that are not servers from peers.txt"] : []),
    ...(epoch === 0
      ? []
      : [`if most voters are permanently lost, set \`force-voters: ${epoch}\` in server.yaml`]),
    "--without-majority proceeds at the risk of losing a change",
  ];
}

export const UNKNOWN_OUTCOME_TEXT =
  "the outcome is unknown: the change may have taken effect, or may still do so; check the files before you repeat it";

/** Returns true if a conditional change failed without an answer. A server's own rejection needs no such note. */
export function isOutcomeUnknown({
  outcome,
  why,
  missing = [],
}: Extract<UploaderReport, { type: "finished" }>): boolean {
  const isExplained =
    why === "rejected" && missing.some(({ refusal }) => refusal !== null && !isConflict(refusal));
  return outcome?.kind === "unknown" && !isExplained;
}
