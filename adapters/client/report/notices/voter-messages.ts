/** Messages about the voters of a conditional change: a missing majority, and a change without the guarantee. */
import { quoteShellArgument } from "../../../../kernel/core/base/shell-quote.ts";
import { keyOf, type VPath } from "../../../../kernel/core/model/ids.ts";
import { asHostname } from "../../../../kernel/boundary/status/server-status.ts";
import {
  majorityOf,
  type MissingMajority,
  type MissingVoter,
  type UnguardedReason,
} from "../../../../kernel/core/model/votes.ts";
import { joinWithAnd } from "../format.ts";
import { printable, quoted, shellQuote } from "../text-formatting.ts";
import type { ReportOf } from "../report-types.ts";

export type VoterReport = ReportOf<"unguarded" | "voters">;

export type VoterRisk = {
  readonly reason: "voters_at_risk" | "voters_blocked";
  readonly message: string;
  readonly remedy: string;
  /** The voters that are not available. */
  readonly hosts: readonly string[];
};

const UNGUARDED_TEXTS: Readonly<
  Record<Exclude<UnguardedReason, "no_majority">, readonly [cause: string, remedy: string]>
> = {
  older_server: ["a server does not support voting", "upgrade all servers"],
  two_voters: [
    "two servers cannot vote when one is down",
    "add a third server, or choose the voters with `ciruela voters init -d DIRECTORY`",
  ],
  voters_disagree: ["servers of an older release disagree on the voters", "upgrade all servers"],
  duplicate_machine_id: ["two servers have the same machine ID", "give each server its own"],
};

const ABSENCE_TEXTS: Readonly<Record<MissingVoter["cause"], string>> = {
  unreachable: "is unreachable",
  never_seen: "has never responded",
  abstains: "cannot vote",
};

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
    return `${path}: waiting for ${awaited} (${formatMissingVoters(notice)}): ${remediesFor(notice, report.path).join("; ")}`;
  }
  const { reason, noMajority, isUnconditional } = report;
  const risk =
    "a concurrent change can erase this one, or be erased by it, and this one can erase a deployment that its server has missed";
  if (reason !== "no_majority")
    return `${path}: ${UNGUARDED_TEXTS[reason][0]}, so ${risk}: ${UNGUARDED_TEXTS[reason][1]}`;
  const obstacle =
    noMajority?.epoch === 0
      ? "there are no voters yet, and choosing them needs every listed server"
      : "no majority of the voters is available";
  const cause = `${obstacle}${noMajority === null ? "" : ` (${formatMissingVoters(noMajority)})`}`;
  return isUnconditional
    ? `${path}: ${cause}, so this is sent as an unconditional upload, which replaces any earlier change; it goes live on the reachable servers now, and the command then waits for the others, unless --confirm N is met`
    : `${path}: ${cause}, so ${risk}`;
}

function formatMissingVoters({ epoch, size, missing }: MissingMajority): string {
  // An epoch lists its voters in the order in which they got their seats, which means nothing to a reader.
  const voters = missing.map((voter) => `${printable(voter.name)} ${describeAbsence(voter, epoch)}`).sort();
  // Without an epoch, `missing` may be truncated, so the number of available servers is unknown.
  if (epoch === 0) return voters.join(", ");
  return `${size - missing.length} of ${size} available; ${voters.join(", ")}`;
}

function describeAbsence(voter: MissingVoter, epoch: number): string {
  if (voter.isSlow === true) return "is slow to respond";
  return epoch > 0 && isUnlisted(voter) ? "is not listed" : ABSENCE_TEXTS[voter.cause];
}

function isUnlisted({ address, cause }: MissingVoter): boolean {
  return address === null && cause === "unreachable";
}

/** Names the lines of `peers.txt` that prevent the first voter list. Returns null if every server has responded. */
export function formatPeerLineRemedy(
  missing: readonly {
    readonly name: string;
    readonly address: string | null;
    readonly cause?: MissingVoter["cause"];
    readonly isSlow?: boolean;
  }[],
): string | null {
  const silent = missing.filter(({ cause, isSlow }) => cause !== "abstains" && isSlow !== true);
  if (silent.length === 0) return null;
  const lines = [...new Set(silent.map(({ name }) => quoted(name)))].sort();
  // A name may stand for the whole cluster, in which case its line must stay.
  const records = new Set(
    silent.flatMap(({ name, address }) => (address === null || asHostname(name) === null ? [] : address)),
  );
  const dns =
    records.size === 0
      ? ""
      : ` (if a name has several addresses, remove only ${printable(joinWithAnd([...records]))} from DNS)`;
  return `start the missing servers, or remove or correct the ${lines.length === 1 ? "line" : "lines"} ${joinWithAnd(lines)} in peers.txt on every server${dns}`;
}

/** Returns the remedy to append to the final error of a change that waited for the first voter list, or else "". */
export function formatFirstListHint(finished: ReportOf<"finished"> | null): string {
  const remedy = finished?.noMajority?.epoch === 0 ? formatPeerLineRemedy(finished.noMajority.missing) : null;
  return remedy === null ? "" : `: ${remedy}`;
}

const SLOW_VOTER_REMEDY =
  "check the disks and the load of the slow servers, and allow more time with --deadline";

/** Offers no remedy that can lose a change if the slow voters would complete a majority. */
function remediesFor({ epoch, size, missing }: MissingMajority, path: string): readonly string[] {
  const absent = missing.filter(({ isSlow }) => isSlow !== true);
  if (absent.length === missing.length) return remediesForAbsence(epoch, absent, path);
  const isEnough = size - absent.length >= (epoch === 0 ? size : majorityOf(size));
  return [SLOW_VOTER_REMEDY, ...(isEnough ? [] : remediesForAbsence(epoch, absent, path))];
}

function formatVotersCommand(action: "init" | "reset", path: string): string {
  return `\`ciruela voters ${action} -d ${printable(quoteShellArgument(`/${keyOf(path as VPath)}`))}\``;
}

function remediesForAbsence(
  epoch: number,
  missing: readonly MissingVoter[],
  path: string,
): readonly string[] {
  const unlisted = epoch === 0 ? [] : missing.filter(isUnlisted);
  const isDown = missing.some((voter) => voter.cause !== "abstains" && !unlisted.includes(voter));
  const remedies: string[] = [];
  if (epoch === 0)
    remedies.push(
      formatPeerLineRemedy(missing) ??
        "run `ciruela doctor` to see whether the servers list each other and belong to one cluster",
      `to choose the voters yourself, run ${formatVotersCommand("init", path)} with the running servers`,
    );
  else {
    if (isDown) remedies.push("start the missing servers");
    if (unlisted.length > 0)
      remedies.push(
        "the server's peers.txt omits the unlisted voters, or other machines have their addresses, so correct it unless this is a test copy",
      );
    if (remedies.length === 0)
      remedies.push(
        "run `ciruela doctor` to see whether the voters accept your key, and check the voters' configuration and logs",
      );
    remedies.push(
      `if most voters are permanently lost, or this is a restored copy, run ${formatVotersCommand("reset", path)}`,
    );
  }
  return [...remedies, "--without-majority proceeds at the risk of losing a change"];
}

/** Returns the warning for a list that is blocked or tolerates no failure while the voters in `hosts` are missing. */
export function voterRiskOf(
  {
    path,
    mode,
    voters,
  }: { readonly path: string; readonly mode: string; readonly voters: readonly unknown[] },
  hosts: readonly string[],
  serverCount: number,
  areRunning = false,
): VoterRisk | null {
  const available = voters.length - hosts.length;
  const spare = available - majorityOf(voters.length);
  if (spare > 0 || (spare === 0 && serverCount === 1)) return null;
  const missing = hosts.length === 0 ? "" : `; missing: ${hosts.join(", ")}`;
  const count = printable(`${available} of ${voters.length} voters available${missing}`);
  const command = (verb: string, operands: string): string =>
    `\`ciruela voters ${verb} -d ${printable(shellQuote(path))} ${operands}\``;
  const first = areRunning
    ? "the missing voters are running but do not vote, as after the loss of a database: wait until they have rejoined"
    : "start the missing voters";
  if (spare < 0)
    return {
      reason: "voters_blocked",
      message: `conditional changes of ${printable(path)} are blocked (${count})`,
      remedy: `${first}; if they are permanently lost, or this is a restored copy, run ${command("reset", "HOST...")}`,
      hosts,
    };
  const addition = `use three voters, which ${command("add", "SERVER HOST")} adds one at a time`;
  // A command would make an automatic list manual.
  const isAutomatic = mode === "automatic";
  const growth = isAutomatic
    ? serverCount > 2
      ? "list three servers in every peers.txt, and check `voter-count`"
      : "add a third server"
    : serverCount > 2
      ? addition
      : `add a third server, and ${addition}`;
  const replacement = isAutomatic ? "replace them in peers.txt" : `run ${command("replace", "OLD NEW HOST")}`;
  return {
    reason: "voters_at_risk",
    message: `one more failure would block conditional changes of ${printable(path)} (${count})`,
    remedy: hosts.length === 0 ? growth : `${first}, or ${replacement}`,
    hosts,
  };
}

export const UNKNOWN_OUTCOME_TEXT =
  "the outcome is unknown: the change may have taken effect, or may still do so; check the files before you repeat it";
