/** Benchmarks the bytes that a client sends for an update of real data to eight servers, compared with one server. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { createVersions, REAL_WORKLOADS, type RealWorkload } from "../harness/real-workloads.ts";
import { runInNamespaces } from "../lines/namespaces.ts";
import type { UpdateRoundResult } from "../lines/update-round.ts";
import {
  type BenchmarkContext,
  type BenchmarkGroup,
  type BenchmarkResult,
  CIRUELA_TOOL,
  CostsByTool,
  type TargetCheck,
} from "../results.ts";

const ID = "fan-out";
const TITLE = "update of HTML documentation to 8 servers, 50 Mbit/s links";
const ROUND_SCRIPT = new URL("../lines/update-round.ts", import.meta.url);

export const clusterUpdateBenchmark: BenchmarkGroup = { rows: { [ID]: TITLE }, isOptional: true, measure };

async function measure(context: BenchmarkContext): Promise<readonly BenchmarkResult[]> {
  const versions = createVersions(REAL_WORKLOADS["docs"] as RealWorkload, context.directory);
  const [result, directory] = [join(context.directory, "result.json"), join(context.directory, "cluster")];
  const costs = new CostsByTool();
  async function kilobytesSentTo(servers: number): Promise<number> {
    await runInNamespaces(ROUND_SCRIPT, [result, directory, String(servers), ...versions]);
    const { cost, clientBytes } = JSON.parse(readFileSync(result, "utf8")) as UpdateRoundResult;
    costs.add(`${CIRUELA_TOOL}, cluster of ${servers}`, cost);
    return clientBytes / 1000;
  }
  const rounds: { readonly one: number; readonly eight: number }[] = [];
  for (const _ of context.rounds())
    rounds.push({ one: await kilobytesSentTo(1), eight: await kilobytesSentTo(8) });
  const checks: readonly TargetCheck[] = [
    { what: "bytes sent to 1 server", unit: "kB", most: null, values: rounds.map(({ one }) => one) },
    { what: "bytes sent to 8 servers", unit: "kB", most: null, values: rounds.map(({ eight }) => eight) },
    {
      what: "8 servers / 1 server",
      unit: "x",
      most: 1.5,
      values: rounds.map(({ one, eight }) => eight / one),
    },
  ];
  return [{ id: ID, title: TITLE, costs, checks }];
}
