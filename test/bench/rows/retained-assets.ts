/**
 * Benchmarks the cost of `--retain`: the same releases of a Vite application are deployed with and without it, in turn.
 * No retained file expires during a round, so the later deployments carry the assets of all earlier ones.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { runInNamespaces } from "../lines/namespaces.ts";
import type { DeploymentPair, MeasuredDeployment } from "../lines/retain-round.ts";
import {
  type BenchmarkContext,
  type BenchmarkGroup,
  type BenchmarkResult,
  CIRUELA_TOOL,
  CostsByTool,
  type TargetCheck,
} from "../results.ts";

const ID = "retain";
const DEPLOYMENTS = 20;
const TITLE = `${DEPLOYMENTS} releases of a Vite application to 3 servers`;
const ROUND_SCRIPT = new URL("../lines/retain-round.ts", import.meta.url);

export const retainedAssetsBenchmark: BenchmarkGroup = { rows: { [ID]: TITLE }, isOptional: true, measure };

async function measure(context: BenchmarkContext): Promise<readonly BenchmarkResult[]> {
  // Imported here, so that the other benchmarks do not load Vite.
  const { buildRelease } = await import("../../system/browser/vite-application.ts");
  const builds: string[] = [];
  for (let number = 0; number <= Math.ceil(DEPLOYMENTS / context.scale); number++)
    builds.push((await buildRelease(context.directory, number)).directory);
  const [result, directory] = [join(context.directory, "result.json"), join(context.directory, "clusters")];
  const pairs: DeploymentPair[] = [];
  for (const _ of context.rounds()) {
    await runInNamespaces(ROUND_SCRIPT, [result, directory, ...builds]);
    pairs.push(...(JSON.parse(readFileSync(result, "utf8")) as readonly DeploymentPair[]));
  }
  const costs = new CostsByTool();
  for (const { plain, retained } of pairs) {
    costs.add(CIRUELA_TOOL, plain.cost);
    costs.add(`${CIRUELA_TOOL} --retain`, retained.cost);
  }
  const checks = [
    ...compare(pairs, "time", "s", 1.6, ({ cost }) => cost.seconds),
    ...compare(pairs, "sent_bytes", "kB", 1.1, ({ payloadBytes }) => payloadBytes / 1000),
    ...compare(pairs, "bytes on the client's link", "kB", 1.1, ({ linkBytes }) => linkBytes / 1000),
  ];
  return [{ id: ID, title: TITLE, costs, checks }];
}

/** Returns one measurement for both variants, and its ratio for each release. */
function compare(
  pairs: readonly DeploymentPair[],
  what: string,
  unit: TargetCheck["unit"],
  ratioMax: number,
  valueOf: (deployment: MeasuredDeployment) => number,
): readonly TargetCheck[] {
  const ratios = pairs.map(({ plain, retained }) => valueOf(retained) / valueOf(plain));
  return [
    { what: `${what} without --retain`, unit, most: null, values: pairs.map(({ plain }) => valueOf(plain)) },
    {
      what: `${what} with --retain`,
      unit,
      most: null,
      values: pairs.map(({ retained }) => valueOf(retained)),
    },
    { what: `${what}, with / without`, unit: "x", most: ratioMax, values: ratios },
  ];
}
