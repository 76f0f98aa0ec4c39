/**
 * Benchmarks the everyday commands of a new CI runner that is far from three closed servers, beside `rsync -az` over SSH.
 * Round trips and connections dominate these times, and loopback benchmarks show neither.
 */
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { isProgramOnPath } from "../harness/process-usage.ts";
import { createVersions, POSTGRESQL_DOCS } from "../harness/real-workloads.ts";
import type { DistanceSettings, DistanceStep } from "../lines/distance-round.ts";
import { runInNamespaces } from "../lines/namespaces.ts";
import { SSHD } from "../lines/ssh-baseline.ts";
import {
  BASELINE_CHECKOUT,
  type BenchmarkContext,
  type BenchmarkGroup,
  type BenchmarkResult,
  CostsByTool,
  type TargetCheck,
} from "../results.ts";

export const ROUND_TRIP_MS = 80;
const LARGE_BYTES = 100 * 2 ** 20;
const CONNECTIONS_MAX = 3; // One to each server.
const ROUND_SCRIPT = new URL("../lines/distance-round.ts", import.meta.url);

/** The steps of each round. */
type Rounds = readonly (readonly DistanceStep[])[];

export const distantRunnerBenchmarks: readonly BenchmarkGroup[] = [
  groupOf("distance", "a distant runner, 3 servers in one place", false),
  groupOf("distance-regions", "a distant runner, 3 servers in separate regions", true),
];

function groupOf(id: string, title: string, hasRegions: boolean): BenchmarkGroup {
  async function measure(context: BenchmarkContext): Promise<readonly BenchmarkResult[]> {
    if (!existsSync(SSHD) || !isProgramOnPath("rsync"))
      throw new Error("needs sshd and rsync: install Debian's openssh-server and rsync");
    const [site] = createVersions(POSTGRESQL_DOCS, join(context.directory, "site"));
    const roundTripMs = context.roundTripMs ?? ROUND_TRIP_MS;
    const [result, directory] = [join(context.directory, "result.json"), join(context.directory, "cluster")];
    const largeBytes = LARGE_BYTES / context.scale;
    const runRound = async (checkout: string | null): Promise<readonly DistanceStep[]> => {
      const settings: DistanceSettings = { roundTripMs, hasRegions, directory, site, largeBytes, checkout };
      await runInNamespaces(ROUND_SCRIPT, [result, JSON.stringify(settings)]);
      return JSON.parse(readFileSync(result, "utf8")) as readonly DistanceStep[];
    };
    const rounds: Rounds[number][] = [];
    const baseline: Rounds[number][] = [];
    for (const _ of context.rounds()) {
      rounds.push(await runRound(null));
      if (context.baselineCheckout !== null) baseline.push(await runRound(context.baselineCheckout));
    }
    const costs = new CostsByTool();
    for (const { label, ciruela, rsync } of rounds.flat()) {
      costs.add(`${label}: ciruela`, ciruela.cost);
      if (rsync !== null) costs.add(`${label}: 3 x rsync -az`, rsync.cost);
    }
    for (const { label, ciruela } of baseline.flat())
      costs.add(`${label}: ${BASELINE_CHECKOUT}`, ciruela.cost);
    const baselineChecks = checkDistanceTargets(baseline).map(
      (check): TargetCheck => ({ ...check, what: `${check.what}, ${BASELINE_CHECKOUT}`, most: null }),
    );
    const checks = [...checkDistanceTargets(rounds), ...baselineChecks];
    return [{ id, title: `${title}, ${roundTripMs} ms`, costs, checks }];
  }
  return { rows: { [id]: title }, isOptional: true, measure };
}

/** Compares each deployment with rsync's, and every other command with rsync's first deployment, that of one small file. */
export function checkDistanceTargets(rounds: Rounds): readonly TargetCheck[] {
  const [first] = rounds;
  if (first === undefined) return [];
  const ratioOf = ({ ciruela, rsync }: DistanceStep, round: readonly DistanceStep[]): number =>
    ciruela.cost.seconds / ((rsync ?? round[0]?.rsync)?.cost.seconds ?? Number.NaN);
  const checks = first.flatMap(({ label, rsync }, at): readonly TargetCheck[] => {
    const valuesOf = (value: typeof ratioOf): readonly number[] =>
      rounds.flatMap((round) => (round[at] === undefined ? [] : [value(round[at], round)]));
    return [
      {
        what: `${label}: time / rsync's${rsync === null ? " for one small file" : ""}`,
        unit: "x",
        most: rsync === null ? 0.8 : 1,
        values: valuesOf(ratioOf),
      },
      {
        what: `${label}: opened`,
        unit: "connections",
        most: CONNECTIONS_MAX,
        values: valuesOf(({ ciruela }) => ciruela.connections),
      },
    ];
  });
  const means = rounds.map((round) => {
    const ratios = round.filter(({ rsync }) => rsync !== null).map((step) => ratioOf(step, round));
    return ratios.reduce((product, ratio) => product * ratio, 1) ** (1 / ratios.length);
  });
  return [
    ...checks,
    { what: "deployments: geometric mean of time / rsync's", unit: "x", most: 0.75, values: means },
  ];
}
