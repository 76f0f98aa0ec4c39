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
    "add a third server, or choose the voters with `ciruela voters init`",
  ],
  voters_disagree: ["servers of an older release disagree on the voters", "upgrade all servers"],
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
    const awaited =
      notice.epoch === 0
        ? "every listed server, because there are no voters yet"
        : "a majority of the voters";
    return `${path}: waiting for ${awaited} (${formatMissingVoters(notice)}): ${remediesFor(notice).join("; ")}`;
  }
  const { reason, noMajority, isUnconditional } = report;
  const risk = "a concurrent change can erase this one, or be erased by it";
  if (reason !== "no_majority")
    return `${path}: ${UNGUARDED_TEXTS[reason][0]}, so ${risk}: ${UNGUARDED_TEXTS[reason][1]}`;
  const lack =
    noMajority?.epoch === 0
      ? "there are no voters yet, and choosing them needs every listed server"
      : "no majority of the voters is available";
  const cause = `${lack}${noMajority === null ? "" : ` (${formatMissingVoters(noMajority)})`}`;
  return isUnconditional
    ? `${path}: ${cause}, so this is sent as an unconditional upload, which replaces any earlier change; it goes live on the reachable servers now, and the command then waits for the others, unless --confirm N is met`
    : `${path}: ${cause}, so ${risk}`;
}

function formatMissingVoters({ epoch, size, missing }: MissingMajority): string {
  const voters = missing.map(({ name, cause }) => `${printable(name)} ${ABSENCE_TEXTS[cause]}`);
  // Without an epoch, `missing` may be truncated, so the number of available servers is unknown.
  if (epoch === 0) return voters.join(", ");
  return `${size - missing.length} of ${size} available; ${voters.join(", ")}`;
}

function remediesFor({ epoch, missing }: MissingMajority): readonly string[] {
  const has = (cause: MissingVoter["cause"]): boolean => missing.some((voter) => voter.cause === cause);
  const isDown = has("unreachable") || has("never_seen");
  const remedies =
    epoch === 0
      ? [
          isDown
            ? "start the missing servers, or correct peers.txt"
            : "run `ciruela doctor` to see whether the servers list each other and belong to one cluster",
          "to choose the voters yourself, run `ciruela voters init`",
        ]
      : [
          isDown
            ? "start the missing servers"
            : "run `ciruela doctor` to see whether the voters accept your key, and check the voters' configuration and logs",
          "if most voters are permanently lost, or this is a restored copy, run `ciruela voters reset`",
        ];
  return [...remedies, "--without-majority proceeds at the risk of losing a change"];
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
