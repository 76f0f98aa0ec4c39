/** A row of the table: what each tool cost in each round, and the ratios that have a target. */
import type { Used } from "./process.ts";

export const OURS = "ciruela sync";

export const BEFORE = "the other checkout";

export type Cost = {
  /** Until the program has ended. */
  readonly seconds: number;
  /** Until the copy is on the disk: with `sync -f` after programs that do not see to it themselves. */
  readonly durableSeconds: number;
  /** Of the program that is started: ours is the client. */
  readonly processorSeconds: number;
  readonly peakMiB: number;
  /** Of all servers together, and the most of one. */
  readonly servers: { readonly processorSeconds: number; readonly peakMiB: number } | null;
};

export type Check = {
  readonly what: string;
  readonly unit: "x" | "s" | "MiB" | "%" | "ms" | "kB" | "calls";
  /** Null: a figure for comparison, without a target. */
  readonly most: number | null;
  /** One value a round; none when a tool of the comparison is not installed. */
  readonly values: readonly number[];
};

export type Row = {
  readonly id: string;
  readonly title: string;
  readonly costs: Costs;
  readonly checks: readonly Check[];
};

/** What a group of rows is given. */
export type Place = {
  /** A folder of its own, which is removed at the end of the run. */
  readonly folder: string;
  /** Sizes are divided by it. */
  readonly scale: number;
  /** Of the large directory that is updated; null for the usual number. */
  readonly files: number | null;
  /** Of the file that goes to a swarm; null for the usual size. */
  readonly megabytes: number | null;
  /** Another built checkout that runs in turns with this one; null for none. */
  readonly before: string | null;
  /** Whether a row of the group was asked for. */
  wants(id: string): boolean;
  /** Numbers of the rounds, from 0. */
  rounds(): Iterable<number>;
};

/** Rows that are measured together, because one needs what another has made. */
export type Group = {
  /** Titles by id, in the order of the table. */
  readonly rows: Readonly<Record<string, string>>;
  measure(place: Place): Promise<readonly Row[]>;
};

/** What tools cost, a list of rounds for each. */
export class Costs {
  readonly #rounds = new Map<string, Cost[]>();

  add(tool: string, cost: Cost): void {
    this.#rounds.set(tool, [...this.of(tool), cost]);
  }

  of(tool: string): readonly Cost[] {
    return this.#rounds.get(tool) ?? [];
  }

  get tools(): readonly string[] {
    return [...this.#rounds.keys()];
  }

  /**
   * Compares two tools round by round: what disturbs one disturbs its neighbour.
   *
   * @returns one value a round; none when one of the tools was not measured
   */
  pairs(tool: string, peer: string, value: (ours: Cost, theirs: Cost) => number): readonly number[] {
    const peers = this.of(peer);
    return this.of(tool).flatMap((cost, round) => {
      const other = peers[round];
      return other === undefined ? [] : [value(cost, other)];
    });
  }
}

export function costOf(used: Used): Cost {
  return { ...used, durableSeconds: used.seconds, servers: null };
}

/** Of commands that ran one after the other, with servers. */
export function sumOf(costs: readonly Cost[]): Cost {
  const sum = (value: (cost: Cost) => number): number => costs.reduce((all, cost) => all + value(cost), 0);
  const most = (value: (cost: Cost) => number): number => Math.max(...costs.map(value));
  return {
    seconds: sum(({ seconds }) => seconds),
    durableSeconds: sum(({ durableSeconds }) => durableSeconds),
    processorSeconds: sum(({ processorSeconds }) => processorSeconds),
    peakMiB: most(({ peakMiB }) => peakMiB),
    servers: { processorSeconds: sum(serverSeconds), peakMiB: most(({ servers }) => servers?.peakMiB ?? 0) },
  };
}

/** Processor time of a client and its servers. */
export function allProcessorSeconds(cost: Cost): number {
  return cost.processorSeconds + (cost.servers?.processorSeconds ?? 0);
}

export function serverSeconds(cost: Cost): number {
  return cost.servers?.processorSeconds ?? Number.NaN;
}

/** The bound that every row has, of the client and of each server. */
export function memoryCheck(costs: Costs, tools: readonly string[] = [OURS]): Check {
  const values = tools.flatMap((tool) =>
    costs.of(tool).map((cost) => Math.max(cost.peakMiB, cost.servers?.peakMiB ?? 0)),
  );
  return { what: "peak memory of the client and of each server", unit: "MiB", most: 150, values };
}

/** Of a memory check the most counts, of all others the median. */
export function measuredOf(check: Check): number | null {
  if (check.values.length === 0) return null;
  return check.unit === "MiB" ? Math.max(...check.values) : median(check.values);
}

export function isReached(check: Check): boolean | null {
  const measured = measuredOf(check);
  return measured === null || check.most === null ? null : measured <= check.most;
}

export function median(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b);
  const middle = sorted.length >> 1;
  const upper = sorted[middle] ?? Number.NaN;
  return sorted.length % 2 === 1 ? upper : ((sorted[middle - 1] ?? Number.NaN) + upper) / 2;
}
