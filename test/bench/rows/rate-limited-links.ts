/**
 * Benchmarks one upload to eight servers over rate-limited links, compared with BitTorrent and with one `rsync` per
 * server.
 */
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { LinkRoundResult } from "../lines/inside.ts";
import { LINK_BITS_PER_SECOND } from "../lines/rate-limited-network.ts";
import { runInNamespaces } from "../lines/namespaces.ts";
import {
  type TargetCheck,
  CostsByTool,
  type BenchmarkGroup,
  CIRUELA_TOOL,
  type BenchmarkContext,
  type BenchmarkResult,
} from "../results.ts";
import { seededRandomBytes } from "../harness/source-trees.ts";

const FILES = 40;
const FILE_BYTES = 1_000_000;
const ROWS = { lines: "40 MB to 8 servers, 50 Mbit/s links" } as const;
const ROUND_SCRIPT = new URL("../lines/inside.ts", import.meta.url);
const TIME_LABEL = "time until the last server has it / lower bound";
const COPIES_LABEL = "copies on the client's link";

export const rateLimitedLinksBenchmark: BenchmarkGroup = { rows: ROWS, measure };

async function measure(context: BenchmarkContext): Promise<readonly BenchmarkResult[]> {
  const source = join(context.directory, "files");
  mkdirSync(source);
  const bytes = FILE_BYTES / context.scale;
  for (let at = 0; at < FILES; at++) writeFileSync(join(source, `f${at}`), seededRandomBytes(bytes, at));
  const minimumSeconds = (FILES * bytes * 8) / LINK_BITS_PER_SECOND;

  const costs = new CostsByTool();
  const copies = new Map<string, number[]>();
  const resent: number[] = [];
  const urgent = new Map<string, number[]>();
  for (const round of context.rounds()) {
    const { hasDelay, tools, urgentSeconds } = await measureInNamespaces(
      source,
      join(context.directory, `round-${round}`),
      context.baselineCheckout,
    );
    for (const [tool, seconds] of Object.entries(urgentSeconds))
      urgent.set(tool, [...(urgent.get(tool) ?? []), seconds]);
    if (!hasDelay && round === 0)
      process.stderr.write("lines: this kernel has no netem, so links have no delay\n");
    for (const [tool, { clientBytes, resentBytes, ...cost }] of Object.entries(tools)) {
      costs.add(tool, cost);
      if (tool === CIRUELA_TOOL) resent.push(resentBytes / (FILES * bytes));
      copies.set(tool, [...(copies.get(tool) ?? []), clientBytes / (FILES * bytes)]);
    }
  }
  const timesOf = (tool: string) => costs.of(tool).map(({ seconds }) => seconds / minimumSeconds);
  const otherTools = costs.tools.filter((tool) => tool !== CIRUELA_TOOL);
  const checks: readonly TargetCheck[] = [
    { what: TIME_LABEL, unit: "x", most: 1.25, values: timesOf(CIRUELA_TOOL) },
    { what: COPIES_LABEL, unit: "x", most: 1.06, values: copies.get(CIRUELA_TOOL) ?? [] },
    { what: "of these, retransmitted by TCP", unit: "x", most: null, values: resent },
    ...[...urgent].map(
      ([tool, values]): TargetCheck => ({
        what: `a small image during a large one, \`${tool}\``,
        unit: "s",
        most: null,
        values,
      }),
    ),
    ...otherTools.flatMap((tool): readonly TargetCheck[] => [
      { what: `the same time of \`${tool}\``, unit: "x", most: null, values: timesOf(tool) },
      { what: `copies of \`${tool}\``, unit: "x", most: null, values: copies.get(tool) ?? [] },
    ]),
  ];
  return [{ id: "lines", title: ROWS.lines, costs, checks }];
}

async function measureInNamespaces(
  source: string,
  directory: string,
  baselineCheckout: string | null,
): Promise<LinkRoundResult> {
  const result = `${directory}.json`;
  await runInNamespaces(ROUND_SCRIPT, [
    source,
    directory,
    result,
    ...(baselineCheckout === null ? [] : [baselineCheckout]),
  ]);
  return JSON.parse(readFileSync(result, "utf8")) as LinkRoundResult;
}
