/** Formats the summary of a chaos run as text or JSON. */
import type { AttackCount } from "./attack-results.ts";
import type { ChaosChecker } from "./disk-checker.ts";
import { type ChaosFault, LINK_FAULTS, SERVER_FAULTS } from "./fault-schedule.ts";

/** Minimum upload rate, both before the first fault and in every minute. A run with less load is inconclusive. */
const MIN_UPLOADS_PER_MINUTE = 20;
/** Limit on the peak resident memory of each server, under any fault. */
export const SERVER_MEMORY_MAX_MIB = 256;

export type ChaosSummary = {
  readonly seed: number;
  readonly minutes: number;
  readonly faults: readonly ChaosFault[];
  readonly attacks: Readonly<Record<string, AttackCount>>;
  readonly figures: ReturnType<ChaosChecker["uploadCounts"]>;
  /** Confirmed uploads per minute before the first fault. */
  readonly before: number;
  /** Number of uploads started in each minute. */
  readonly perMinute: readonly number[];
  /** Number of disk snapshots that were checked. */
  readonly looks: number;
  /** Time from the end of the last fault until all servers had converged. */
  readonly settledMs: number;
  readonly mebibytes: readonly number[];
  readonly wrong: readonly string[];
  /** The reason for which a run without violations proves too little, or null. */
  readonly inconclusive: string | null;
};

/** Both rates depend on the machine and the length of the run, so neither shows a fault of the servers. */
export function describeInsufficientLoad(before: number, perMinute: readonly number[]): string | null {
  const least = Math.min(...perMinute);
  if (before < MIN_UPLOADS_PER_MINUTE)
    return `only ${before} uploads per minute were confirmed before the first fault`;
  return least < MIN_UPLOADS_PER_MINUTE ? `only ${least} uploads started in one of the minutes` : null;
}

export function summaryToJson({ faults, perMinute, ...rest }: ChaosSummary): object {
  return {
    ...rest,
    faults: faults.length,
    kinds: countFaultsByKind(faults),
    least_uploads_a_minute: Math.min(...perMinute),
  };
}

export function formatChaosSummary(summary: ChaosSummary): string {
  const { seed, minutes, faults, figures, before, perMinute, looks, settledMs, mebibytes, wrong } = summary;
  const kinds = Object.entries(countFaultsByKind(faults)).map(
    ([kind, count]) => `  ${kind.padEnd(26)} ${count}`,
  );
  return [
    `seed ${seed}, ${minutes} minutes, ${faults.length} faults`,
    ...kinds,
    "attacks: total, reached the server, server unavailable, traffic sent, evidence of arrival",
    ...Object.entries(summary.attacks).map(
      ([name, each]) => `  ${name.padEnd(26)} ${formatAttackCount(each)}`,
    ),
    `uploads: ${figures.uploads} started, ${figures.accepted} accepted, ${figures.received} confirmed by a server`,
    `uploads per minute: ${before} confirmed before the first fault, at least ${Math.min(...perMinute)} started in every minute`,
    `disk inspections: ${looks}`,
    `all servers converged and idle ${(settledMs / 1_000).toFixed(0)} s after the last fault`,
    `peak memory per server in MiB: ${mebibytes.join(" ")}`,
    `violations: ${wrong.length}`,
    ...wrong.map((violation) => `  ${violation}`),
    ...(summary.inconclusive === null
      ? []
      : [`inconclusive: ${summary.inconclusive}; run for longer, or on an idle machine`]),
    "",
  ].join("\n");
}

function formatAttackCount({ attacks, reached, away, tries, seen }: AttackCount): string {
  const evidence = Object.entries(seen).map(([kind, count]) => `${count} ${kind}`);
  return `${attacks}, ${reached}, ${away}, ${tries}, ${evidence.join(" ")}`;
}

function countFaultsByKind(faults: readonly ChaosFault[]): Readonly<Record<string, number>> {
  const count = (kind: string): number => faults.filter((fault) => fault.kind === kind).length;
  const kinds = [...SERVER_FAULTS, ...LINK_FAULTS, "hostile"];
  const cuts = faults.filter((fault) => fault.kind === "power_cut" && fault.journal === "written").length;
  const counts = kinds.map((kind): [string, number] => [kind, count(kind)]);
  return { ...Object.fromEntries(counts), "power_cut, journal written": cuts };
}
