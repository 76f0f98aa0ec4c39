/** Formats benchmark results as JSON, and as Markdown tables that are also readable in a terminal. */
import {
  type TargetCheck,
  type RunCost,
  meetsTarget,
  aggregateValue,
  median,
  CIRUELA_TOOL,
  type BenchmarkResult,
} from "./results.ts";

type Cells = readonly string[];

/** Formats a table that compares each measurement with its target. */
export function formatTargetsTable(rows: readonly BenchmarkResult[]): string {
  const lines = rows.flatMap(({ title, checks }) =>
    checks.map((check, at): Cells => {
      const reached = meetsTarget(check);
      return [
        at === 0 ? title : "",
        check.what,
        check.most === null ? "" : `${check.most} ${check.unit}`,
        formatMeasurement(check),
        check.values.length === 0 ? "not measured" : reached === null ? "" : reached ? "yes" : "no",
      ];
    }),
  );
  return formatTable(["Work", "What is compared", "At most", "Measured", "Reached"], lines);
}

/** Formats a table of each tool's elapsed time, CPU time and peak memory. */
export function formatCostsTable(rows: readonly BenchmarkResult[]): string {
  const lines = rows.flatMap(({ title, costs }) =>
    costs.tools.map((tool, at): Cells => {
      const rounds = costs.of(tool);
      const column = (value: (cost: RunCost) => number): string => formatCell(median(rounds.map(value)), 2);
      const hasServers = rounds.every(({ servers }) => servers !== null);
      return [
        at === 0 ? title : "",
        tool,
        String(rounds.length),
        `${column((cost) => cost.seconds)} ${formatRange(
          rounds.map((cost) => cost.seconds),
          2,
        )}`,
        column((cost) => cost.durableSeconds),
        column((cost) => cost.processorSeconds),
        hasServers ? column((cost) => cost.servers?.processorSeconds ?? 0) : "",
        formatCell(Math.max(...rounds.map((cost) => cost.peakMiB)), 0),
        hasServers ? Math.max(...rounds.map((cost) => cost.servers?.peakMiB ?? 0)).toFixed(0) : "",
      ];
    }),
  );
  if (lines.length === 0) return "";
  const head = ["Time s", "On disk s", "CPU s", "of servers", "Peak MiB", "of a server"];
  return formatTable(["Work", "Program", "Rounds", ...head], lines);
}

/** Formats the comparison of Ciruela and rsync for docs/performance.md. Times include flushing the copy to disk. */
export function formatHeadlineTable(rows: readonly BenchmarkResult[]): string {
  const lines = rows.flatMap(({ title, costs }) =>
    [CIRUELA_TOOL, ...costs.tools.filter((tool) => tool.startsWith("rsync"))].map((tool, at): Cells => {
      const rounds = costs.of(tool);
      const servers = rounds.flatMap((cost) => cost.servers ?? []);
      const hasServers = servers.length > 0;
      return [
        at === 0 ? title : "",
        tool,
        median(rounds.map((cost) => cost.durableSeconds)).toFixed(2),
        median(rounds.map((cost) => cost.processorSeconds)).toFixed(2),
        hasServers ? median(servers.map((cost) => cost.processorSeconds)).toFixed(2) : "",
        hasServers ? Math.max(...servers.map((cost) => cost.peakMiB)).toFixed(0) : "",
      ];
    }),
  );
  return formatTable(
    ["Workload", "Program", "Time (s)", "CPU (s)", "Server CPU (s)", "Server memory (MiB)"],
    lines,
  );
}

export function resultsToJson(rows: readonly BenchmarkResult[]): unknown {
  return rows.map(({ id, title, costs, checks }) => ({
    id,
    title,
    targets: checks.map((check) => ({
      ...check,
      measured: aggregateValue(check),
      reached: meetsTarget(check),
    })),
    costs: Object.fromEntries(costs.tools.map((tool) => [tool, costs.of(tool)])),
  }));
}

function formatMeasurement(check: TargetCheck): string {
  const measured = aggregateValue(check);
  if (measured === null) return "";
  const digits = ["MiB", "calls", "connections"].includes(check.unit) ? 0 : 2;
  return `${measured.toFixed(digits)} ${check.unit} ${formatRange(check.values, digits)}`;
}

function formatRange(values: readonly number[], digits: number): string {
  if (values.length === 1) return "";
  return `(${Math.min(...values).toFixed(digits)} to ${Math.max(...values).toFixed(digits)})`;
}

function formatTable(head: Cells, lines: readonly Cells[]): string {
  const widths = head.map((_, at) => Math.max(...[head, ...lines].map((line) => (line[at] ?? "").length), 3));
  const print = (line: Cells): string =>
    `| ${widths.map((width, at) => (line[at] ?? "").padEnd(width)).join(" | ")} |\n`;
  return [head, widths.map((width) => "-".repeat(width)), ...lines].map(print).join("");
}

/** Leaves the cell of a value that was not measured empty. */
function formatCell(value: number, digits: number): string {
  return Number.isNaN(value) ? "" : value.toFixed(digits);
}
