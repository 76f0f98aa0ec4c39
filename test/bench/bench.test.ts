/** Unit tests of the benchmark harness: statistics, option parsing and the generated tables. No benchmark runs here. */
import { createHash } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { expect, test } from "vitest";
import { buildTorrent } from "./lines/bittorrent-baseline.ts";
import { parseOptions } from "./options.ts";
import { formatResultsSection, replaceResultsSection } from "./performance-doc.ts";
import { checkDistanceTargets } from "./rows/distant-runner.ts";
import { checkGrowth } from "./rows/server-soak.ts";
import { formatHeadlineTable, formatTargetsTable } from "./result-tables.ts";
import {
  type TargetCheck,
  CostsByTool,
  meetsTarget,
  aggregateValue,
  CIRUELA_TOOL,
  type BenchmarkResult,
} from "./results.ts";

const cost = (seconds: number) => ({
  seconds,
  durableSeconds: seconds,
  processorSeconds: seconds,
  peakMiB: 1,
  servers: null,
});

const optionsOf = (...args: readonly string[]) => {
  const parsed = parseOptions(args);
  return parsed.kind === "run" ? parsed.options : parsed;
};

test("the benchmark harness compares two tools by the median of their per-round time ratios", () => {
  const costs = new CostsByTool();
  for (const seconds of [2, 40, 9]) costs.add("ours", cost(seconds));
  for (const seconds of [1, 10, 3]) costs.add("peer", cost(seconds));
  const values = costs.compareByRound("ours", "peer", (a, b) => a.seconds / b.seconds);
  expect(values).toEqual([2, 4, 3]);
  const check: TargetCheck = { what: "time", unit: "x", most: 3, values };
  expect([aggregateValue(check), meetsTarget(check)]).toEqual([3, true]);
  expect(meetsTarget({ ...check, most: 2.9 })).toBe(false);
});

test("the benchmark harness judges memory use by the highest value of all rounds", () => {
  expect(aggregateValue({ what: "memory", unit: "MiB", most: 150, values: [90, 160, 80] })).toBe(160);
});

test("prints a ratio as not measured when the baseline tool did not run", () => {
  const costs = new CostsByTool();
  costs.add("ours", cost(1));
  const values = costs.compareByRound("ours", "rsync", (a, b) => a.seconds / b.seconds);
  const row: BenchmarkResult = {
    id: "x",
    title: "work",
    costs,
    checks: [{ what: "time", unit: "x", most: 2, values }],
  };
  expect(formatTargetsTable([row])).toMatch(/\| work +\| time +\| 2 x +\| +\| not measured \|/);
});

test("the distance rows average only deployments, and compare other commands with rsync's first", () => {
  const step = (label: string, seconds: number, rsyncSeconds?: number) => ({
    label,
    ciruela: { cost: cost(seconds), connections: 5 },
    rsync: rsyncSeconds === undefined ? null : { cost: cost(rsyncSeconds), connections: 3 },
  });
  const checks = checkDistanceTargets([[step("small", 1, 2), step("site", 32, 4), step("status", 3)]]);
  expect(checks.flatMap(({ values }) => values)).toEqual([0.5, 5, 8, 5, 1.5, 5, 2]);
});

test("--only selects benchmarks by ID or by a substring of the title", () => {
  expect(optionsOf("--only", "small,many")).toMatchObject({ rows: new Set(["small", "many"]) });
  expect(optionsOf("--only", "one file")).toMatchObject({ rows: new Set(["large"]) });
  expect(optionsOf("--only", "smal")).toMatchObject({ rows: new Set(["small"]) });
  expect(optionsOf("--only", "swarm")).toHaveProperty("rows.size", 5);
  expect(optionsOf("--only", "none")).toMatchObject({ kind: "wrong" });
  expect(optionsOf("--only", "")).toMatchObject({ kind: "wrong" });
});

test("accepts --repeat and --small as aliases of --rounds and --quick", () => {
  expect(optionsOf("--repeat", "2", "--small")).toEqual(optionsOf("--rounds", "2", "--quick"));
});

test.each([
  ["--rounds", "0"],
  ["--rounds", "x"],
  ["--files", "many"],
  ["--megabytes", "0"],
  ["--changes", "1"],
  ["--round-trip", "80ms"],
  ["--before", "/missing"],
  ["--dir", "/missing"],
  ["--write-docs", "--quick"],
  ["--write-docs", "--only", "small"],
  ["more"],
])("the benchmark option parser rejects the invalid arguments %s %s", (...args) => {
  expect(optionsOf(...args)).toMatchObject({ kind: "wrong" });
});

test("the generated section of docs/performance.md has the format that --write-docs produces", () => {
  const page = readFileSync("docs/performance.md", "utf8");
  const [, machine = ""] = /^Machine: (.+)\.$/m.exec(page) ?? [];
  const [table = ""] = /^\| Workload [^]*?\n(?=\n)/m.exec(page) ?? [];
  const rounds = Number(/--rounds (\d+)/.exec(page)?.[1]);
  expect(machine).toMatch(/GiB of memory/);
  expect(replaceResultsSection(page, formatResultsSection({ machine, rounds, table }))).toBe(page);
});

test("--write-docs uses the same options as the command shown in docs/performance.md", () => {
  const [, command = ""] = /^npm run bench -- (.+)$/m.exec(readFileSync("docs/performance.md", "utf8")) ?? [];
  expect(optionsOf("--write-docs")).toEqual({ ...optionsOf(...command.split(" ")), writesDocs: true });
});

test("the headline table compares Ciruela with rsync only, including the time to flush", () => {
  const costs = new CostsByTool();
  costs.add("cp -a", cost(1));
  costs.add("rsync -a", { ...cost(2), durableSeconds: 3 });
  for (const seconds of [4, 9, 5])
    costs.add(CIRUELA_TOOL, {
      ...cost(seconds),
      servers: { processorSeconds: seconds + 2, peakMiB: seconds * 10 },
    });
  const [, , ...lines] = formatHeadlineTable([{ id: "x", title: "work", costs, checks: [] }]).split("\n");
  expect(lines.map((line) => line.replaceAll(/ +/g, " "))).toEqual([
    "| work | ciruela sync | 5.00 | 5.00 | 7.00 | 90 |",
    "| | rsync -a | 3.00 | 2.00 | | |",
    "",
  ]);
});

test("replaceResultsSection replaces the text between the markers in docs/performance.md, and throws if a marker is missing", () => {
  const page = readFileSync("docs/performance.md", "utf8");
  const once = replaceResultsSection(page, "first");
  expect(once).toContain("\nfirst\n");
  expect(replaceResultsSection(once, "second")).toBe(replaceResultsSection(page, "second"));
  expect(() => replaceResultsSection("no marks", "x")).toThrow("docs/performance.md is missing the line");
});

test("the benchmark targets table leaves the target and verdict cells empty for a measurement that has no target", () => {
  const check: TargetCheck = { what: "time of aria2c", unit: "x", most: null, values: [2] };
  expect(meetsTarget(check)).toBeNull();
  const row: BenchmarkResult = { id: "x", title: "work", costs: new CostsByTool(), checks: [check] };
  expect(formatTargetsTable([row])).toMatch(/\| work +\| time of aria2c +\| +\| 2\.00 x +\| +\|/);
});

test.each(["memory", "descriptors", "database", "disk"])(
  "the soak accepts cycles of the %s, and fails if one server leaks",
  (resource) => {
    const level = { memory: [90, 90], descriptors: [40, 40], database: [70, 70], disk: [5, 5] };
    const samplesOf = (use: (nth: number) => number) =>
      Array.from({ length: 50 }, (_, nth) => ({ ...level, [resource]: [200, use(nth)] }));
    const [cycling, leaking] = [samplesOf((nth) => 10 + 4 * (nth % 16)), samplesOf((nth) => 50 + nth)];
    expect(checkGrowth(cycling, 50_000).map(meetsTarget)).toEqual([true, true, true, true]);
    expect(() => checkGrowth(leaking, 50_000)).toThrow(`the growth of the ${resource} is 34%`);
  },
);

test("buildTorrent hashes pieces over the concatenated content of all files", () => {
  const directory = mkdtempSync(join(tmpdir(), "ciruela-torrent-"));
  try {
    writeFileSync(join(directory, "b"), "world");
    writeFileSync(join(directory, "a"), "hello ");
    const hash = createHash("sha1").update("hello world").digest().toString("latin1");
    const name = basename(directory);
    expect(buildTorrent(directory, "http://x/").toString("latin1")).toBe(
      `d8:announce9:http://x/4:infod5:filesld6:lengthi6e4:pathl1:aeed6:lengthi5e4:pathl1:beee4:name${name.length}:${name}12:piece lengthi65536e6:pieces20:${hash}ee`,
    );
  } finally {
    rmSync(directory, { recursive: true });
  }
});
