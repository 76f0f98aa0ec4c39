/**
 * The data model of the benchmarks. A "row" is one benchmark: each tool's cost in each round, and the measurements that
 * are compared with targets. `RunCost` and `TargetCheck` appear in the `--json` output, so their field names must not change.
 */
import type { ResourceUsage } from "./harness/process-usage.ts";

export const CIRUELA_TOOL = "ciruela sync";

export const BASELINE_CHECKOUT = "the other checkout";

export type RunCost = {
  /** Elapsed time until the process exits. */
  readonly seconds: number;
  /** Elapsed time until the copy is durable. Includes a `sync -f` for tools that do not flush to disk themselves. */
  readonly durableSeconds: number;
  /** CPU time of the command that was run. For Ciruela, this is the client. */
  readonly processorSeconds: number;
  readonly peakMiB: number;
  /** Total CPU time of all servers and the highest peak memory of any server, or null if no server was measured. */
  readonly servers: { readonly processorSeconds: number; readonly peakMiB: number } | null;
};

/** A measurement, and the target that it is compared with. */
export type TargetCheck = {
  readonly what: string;
  readonly unit: "x" | "s" | "MiB" | "%" | "ms" | "kB" | "calls" | "connections";
  /** The target, as an upper limit. Null for a measurement that is reported only for comparison. */
  readonly most: number | null;
  /** One value per round. Empty if a tool needed for the comparison is not installed. */
  readonly values: readonly number[];
};

export type BenchmarkResult = {
  readonly id: string;
  readonly title: string;
  readonly costs: CostsByTool;
  readonly checks: readonly TargetCheck[];
};

/** The settings and work directory that a group of benchmarks runs with. */
export type BenchmarkContext = {
  /** The group's private directory, which is deleted when the run ends. */
  readonly directory: string;
  /** Divisor applied to all workload sizes; greater than 1 with `--quick`. */
  readonly scale: number;
  /** Number of files in the large-directory update benchmarks, or null for the default. */
  readonly files: number | null;
  /** Size of the file in the swarm benchmarks, or null for the default. */
  readonly megabytes: number | null;
  /** Number of changes in the soak of the servers, or null for the default. */
  readonly changes: number | null;
  /** Round-trip time between the distant runner and the servers, or null for the default. */
  readonly roundTripMs: number | null;
  /** Path of another built checkout to compare with in alternating runs, or null. */
  readonly baselineCheckout: string | null;
  /** Returns true if the user selected the benchmark with this ID. */
  isSelected(id: string): boolean;
  /** Yields the numbers of the rounds to run, starting at 0. */
  rounds(): Iterable<number>;
};

/** Benchmarks that run together because they share their setup. */
export type BenchmarkGroup = {
  /** Maps each benchmark's ID to its title, in display order. */
  readonly rows: Readonly<Record<string, string>>;
  /** If true, the group takes so long that it runs only when `--only` names its ID. */
  readonly isOptional?: true;
  measure(context: BenchmarkContext): Promise<readonly BenchmarkResult[]>;
};

/** Collects each tool's cost for every round. */
export class CostsByTool {
  readonly #rounds = new Map<string, RunCost[]>();

  add(tool: string, cost: RunCost): void {
    this.#rounds.set(tool, [...this.of(tool), cost]);
  }

  of(tool: string): readonly RunCost[] {
    return this.#rounds.get(tool) ?? [];
  }

  get tools(): readonly string[] {
    return [...this.#rounds.keys()];
  }

  /**
   * Compares two tools round by round, because background load affects adjacent runs similarly.
   *
   * @returns one value per round, or an empty list if either tool was not measured
   */
  compareByRound(
    tool: string,
    peer: string,
    value: (ours: RunCost, theirs: RunCost) => number,
  ): readonly number[] {
    const baselineCosts = this.of(peer);
    return this.of(tool).flatMap((cost, round) => {
      const other = baselineCosts[round];
      return other === undefined ? [] : [value(cost, other)];
    });
  }
}

export function costFromUsage(usage: ResourceUsage): RunCost {
  return { ...usage, durableSeconds: usage.seconds, servers: null };
}

/** Returns the total cost of commands that ran sequentially against servers. */
export function sumCosts(costs: readonly RunCost[]): RunCost {
  const sum = (value: (cost: RunCost) => number): number => costs.reduce((all, cost) => all + value(cost), 0);
  const most = (value: (cost: RunCost) => number): number => Math.max(...costs.map(value));
  return {
    seconds: sum(({ seconds }) => seconds),
    durableSeconds: sum(({ durableSeconds }) => durableSeconds),
    processorSeconds: sum(({ processorSeconds }) => processorSeconds),
    peakMiB: most(({ peakMiB }) => peakMiB),
    servers: { processorSeconds: sum(serverSeconds), peakMiB: most(({ servers }) => servers?.peakMiB ?? 0) },
  };
}

/** Returns the combined CPU time of the client and its servers. */
export function allProcessorSeconds(cost: RunCost): number {
  return cost.processorSeconds + (cost.servers?.processorSeconds ?? 0);
}

export function serverSeconds(cost: RunCost): number {
  return cost.servers?.processorSeconds ?? Number.NaN;
}

/** Returns the check that neither the client nor any server exceeds 150 MiB of memory. */
export function memoryCheck(costs: CostsByTool, tools: readonly string[] = [CIRUELA_TOOL]): TargetCheck {
  const values = tools.flatMap((tool) =>
    costs.of(tool).map((cost) => Math.max(cost.peakMiB, cost.servers?.peakMiB ?? 0)),
  );
  return { what: "peak memory of the client and of each server", unit: "MiB", most: 150, values };
}

/** Aggregates a check's values: the maximum for memory, and the median for everything else. */
export function aggregateValue(check: TargetCheck): number | null {
  if (check.values.length === 0) return null;
  return check.unit === "MiB" ? Math.max(...check.values) : median(check.values);
}

export function meetsTarget(check: TargetCheck): boolean | null {
  const measured = aggregateValue(check);
  return measured === null || check.most === null ? null : measured <= check.most;
}

export function median(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b);
  const middle = sorted.length >> 1;
  const upper = sorted[middle] ?? Number.NaN;
  return sorted.length % 2 === 1 ? upper : ((sorted[middle - 1] ?? Number.NaN) + upper) / 2;
}
