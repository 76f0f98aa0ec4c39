/** Formats the results of an interop run as text or JSON. */
import type { InteropRow } from "./harness/row.ts";
import type { RowResult } from "./runner.ts";

export type InteropSummary = {
  readonly type: "summary";
  readonly rows: number;
  readonly green: number;
  readonly red: number;
  readonly skipped: number;
  readonly seconds: number;
  /** True for a `--plant` run, in which a green row is one that detected its injected fault. */
  readonly planted: boolean;
};

const OUTCOME_LABELS = { green: "ok", red: "FAILED", skipped: "skipped" } as const;
const FAULT_OUTCOME_LABELS = { green: "found", red: "NOT FOUND", skipped: "skipped" } as const;

export function summaryOf(results: readonly RowResult[], seconds: number, planted: boolean): InteropSummary {
  const count = (kind: RowResult["outcome"]["kind"]) =>
    results.filter(({ outcome }) => outcome.kind === kind).length;
  const [green, red, skipped] = [count("green"), count("red"), count("skipped")];
  return { type: "summary", rows: results.length, green, red, skipped, seconds, planted };
}

export function formatRowResult({ row, outcome, seconds }: RowResult, planted: boolean): string {
  const label = (planted ? FAULT_OUTCOME_LABELS : OUTCOME_LABELS)[outcome.kind];
  const why = outcome.kind === "skipped" ? outcome.why : planted ? row.plant.what : row.title;
  const first =
    outcome.kind === "green" && outcome.firstTry !== undefined ? formatRetryNote(outcome.firstTry) : "";
  return `${row.id.padEnd(38)} ${label.padEnd(10)} ${seconds.toFixed(1).padStart(5)}  ${why}${first}`;
}

function formatRetryNote(why: string): string {
  return ` (on the second attempt; first attempt: ${why.split("\n")[0]?.slice(0, 100)})`;
}

/** Formats the details of a failed row: its title, the failure and the tails of the logs. */
export function formatRowFailure({ row, outcome }: RowResult): string {
  if (outcome.kind !== "red") return "";
  return `\n${row.id}: ${row.title}\n  ${outcome.why}\n${outcome.logs.replace(/^/gm, "  | ")}\n`;
}

export function rowResultToJson({ row, outcome, seconds }: RowResult, planted: boolean): object {
  const why = outcome.kind === "green" ? { first_try: outcome.firstTry } : { why: outcome.why };
  return {
    type: "row",
    id: row.id,
    title: row.title,
    outcome: (planted ? FAULT_OUTCOME_LABELS : OUTCOME_LABELS)[outcome.kind].toLowerCase().replace(" ", "_"),
    ...(planted ? { plant: row.plant.what } : {}),
    ...why,
    seconds: Math.round(seconds * 10) / 10,
  };
}

export function summaryLine({ rows, green, red, skipped, seconds, planted }: InteropSummary): string {
  const [good, bad] = planted ? ["found", "not found"] : ["ok", "failed"];
  return `${rows} rows: ${green} ${good}, ${red} ${bad}, ${skipped} skipped; ${seconds.toFixed(0)} s`;
}

export function listLine({ id, cluster, title, needs = [] }: InteropRow): string {
  const features = needs.map(({ role, feature }) => `${role}: ${feature}`).join("; ");
  return `${id.padEnd(38)} ${cluster.padEnd(5)} ${title}${features === "" ? "" : ` (needs ours: ${features})`}`;
}
