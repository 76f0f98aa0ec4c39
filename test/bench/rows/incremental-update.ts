/** Benchmarks a series of small changes to a large directory, on a server that has received the previous versions. */
import { mkdirSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pause } from "../../support/rig/child-processes.ts";
import { BenchCluster } from "../harness/cluster.ts";
import { stopProcess, runMeasured, startBackground } from "../harness/process-usage.ts";
import { openCountingRelay } from "../harness/byte-counting-relay.ts";
import {
  allProcessorSeconds,
  type TargetCheck,
  type RunCost,
  costFromUsage,
  CostsByTool,
  type BenchmarkGroup,
  CIRUELA_TOOL,
  type BenchmarkContext,
  type BenchmarkResult,
} from "../results.ts";
import { isInstalled, rsyncLinkDestTool, RSYNC } from "../harness/copy-tools.ts";
import { expectSameTree, seededRandomBytes } from "../harness/source-trees.ts";

export const UPDATE_FILES = 50_000;
const FILE_BYTES = 500;
const FILES_PER_DIRECTORY = 100;
const GROWTH = 4;
/** One second longer than the server keeps a replaced tree, so that deleting the tree is measured too. */
const UPDATE_INTERVAL_MS = 3_000;
const RETAINED_VERSIONS = 5;
const RELAY = "127.0.0.99";
const LINKING = "rsync -a --link-dest";
const IN_PLACE = "rsync -a, in place";
const PUT_FILE = "ciruela put-file";
const ROWS = {
  "update-one": "update of a large directory, 1 file",
  "update-spread": "update of a large directory, 1 % in all directories",
  "update-put": "update of a large directory by a second put-file",
  "update-kept-one": `update with ${RETAINED_VERSIONS} retained versions, 1 file`,
  "update-kept-spread": `update with ${RETAINED_VERSIONS} retained versions, 1 % in all directories`,
  growth: `1 file changed among ${GROWTH} times as many`,
} as const;
type UpdateBenchmarkId = keyof typeof ROWS;

export const incrementalUpdateBenchmarks: BenchmarkGroup = { rows: ROWS, measure };

async function measure(context: BenchmarkContext): Promise<readonly BenchmarkResult[]> {
  const files = context.files ?? Math.ceil(UPDATE_FILES / context.scale);
  const rows: BenchmarkResult[] = [];
  async function withSite(
    name: string,
    count: number,
    retainedVersions: number,
    work: (site: BenchSite) => Promise<void>,
  ) {
    const site = await openSite(join(context.directory, name), count, retainedVersions);
    try {
      for (let version = 1; version < (retainedVersions === 0 ? 2 : retainedVersions + 2); version++)
        await site.update("one");
      await work(site);
    } finally {
      await site.close();
    }
  }
  const isAnySelected = (...ids: readonly UpdateBenchmarkId[]): boolean =>
    ids.some((id) => context.isSelected(id));
  if (isAnySelected("update-one", "update-spread", "update-put", "growth"))
    await withSite("plain", files, 0, async (site) => {
      if (isAnySelected("update-one", "growth"))
        rows.push(await compareWithRsync(context, site, "update-one", "one"));
      if (isAnySelected("update-spread"))
        rows.push(await compareWithRsync(context, site, "update-spread", "spread"));
      if (isAnySelected("update-put")) rows.push(await measurePutFile(context, site));
    });
  if (isAnySelected("update-kept-one", "update-kept-spread"))
    await withSite("kept", files, RETAINED_VERSIONS, async (site) => {
      if (isAnySelected("update-kept-one"))
        rows.push(await compareWithRsync(context, site, "update-kept-one", "one"));
      if (isAnySelected("update-kept-spread"))
        rows.push(await compareWithRsync(context, site, "update-kept-spread", "spread"));
    });
  if (isAnySelected("growth"))
    await withSite("large", files * GROWTH, 0, async (site) => {
      rows.push(await measureGrowth(context, site, rows[0]?.costs.of(CIRUELA_TOOL) ?? []));
    });
  return rows;
}

type ChangePattern = "one" | "spread";
type UpdateMeasurement = { readonly cost: RunCost; readonly wireBytes: number };

async function compareWithRsync(
  context: BenchmarkContext,
  site: BenchSite,
  id: UpdateBenchmarkId,
  change: ChangePattern,
): Promise<BenchmarkResult> {
  const costs = new CostsByTool();
  const wire: number[] = [];
  const measureRsync = isInstalled(RSYNC) ? await site.peers() : null;
  for (const _ of context.rounds()) {
    const { cost, wireBytes } = await site.update(change);
    costs.add(CIRUELA_TOOL, cost);
    wire.push(wireBytes / 1000);
    await measureRsync?.(costs);
  }
  const calls = change === "one" && isInstalled({ program: "strace" }) ? [await site.countCalls()] : [];
  await site.expectSame();
  const ratio = (baseline: string, most: number): TargetCheck => ({
    what: `CPU time / \`${baseline}\``,
    unit: "x",
    most,
    values: costs.compareByRound(
      CIRUELA_TOOL,
      baseline,
      (ours, theirs) => allProcessorSeconds(ours) / theirs.processorSeconds,
    ),
  });
  const onWire: TargetCheck = { what: "bytes on the wire", unit: "kB", most: null, values: wire };
  const checks: readonly TargetCheck[] =
    change === "one"
      ? [
          ratio(LINKING, 0.2),
          ratio(IN_PLACE, 2.5),
          { ...onWire, most: 40 },
          // The server must stat every unchanged file, so that an update repairs a file that was edited by hand.
          {
            what: "system calls of the server, besides one per file",
            unit: "calls",
            most: 1500,
            values: calls.map((count) => count - site.files),
          },
        ]
      : [ratio(LINKING, 0.5), ratio(IN_PLACE, 5), onWire];
  return { id, title: ROWS[id], costs, checks };
}

async function measurePutFile(context: BenchmarkContext, site: BenchSite): Promise<BenchmarkResult> {
  const costs = new CostsByTool();
  const wire: number[] = [];
  await site.putFile();
  for (const _ of context.rounds()) {
    const { cost, wireBytes } = await site.putFile();
    costs.add(PUT_FILE, cost);
    wire.push(wireBytes / 1000);
  }
  await site.expectSame();
  const seconds = costs.of(PUT_FILE).map((cost) => cost.processorSeconds);
  return {
    id: "update-put",
    title: ROWS["update-put"],
    costs,
    checks: [
      { what: "client CPU time", unit: "s", most: 0.6, values: seconds },
      { what: "bytes on the wire", unit: "kB", most: 40, values: wire },
    ],
  };
}

async function measureGrowth(
  context: BenchmarkContext,
  site: BenchSite,
  fewer: readonly RunCost[],
): Promise<BenchmarkResult> {
  const costs = new CostsByTool();
  const FEWER = `${CIRUELA_TOOL}, a quarter of the files`;
  for (const cost of fewer) costs.add(FEWER, cost);
  for (const _ of context.rounds()) costs.add(CIRUELA_TOOL, (await site.update("one")).cost);
  const values = costs.compareByRound(
    CIRUELA_TOOL,
    FEWER,
    (a, b) => allProcessorSeconds(a) / allProcessorSeconds(b),
  );
  const checks: readonly TargetCheck[] = [
    { what: "CPU time / that of a quarter", unit: "x", most: 4.5, values },
  ];
  return { id: "growth", title: ROWS.growth, costs, checks };
}

type BenchSite = Awaited<ReturnType<typeof openSite>>;

/**
 * Creates a source directory and a server that has its first version. The client connects through a byte-counting
 * relay.
 */
async function openSite(directory: string, files: number, retainedVersions: number) {
  const source = join(directory, "source");
  const nameOf = (file: number): string => `d${Math.floor(file / FILES_PER_DIRECTORY)}/f${file}`;
  let version = 0;
  const write = (file: number): string => {
    writeFileSync(join(source, nameOf(file)), seededRandomBytes(FILE_BYTES, file + version * 1_000_003));
    return nameOf(file);
  };
  for (let file = 0; file < files; file++) {
    if (file % FILES_PER_DIRECTORY === 0) mkdirSync(join(source, nameOf(file), ".."), { recursive: true });
    write(file);
  }
  const cluster = await BenchCluster.open(join(directory, "cluster"), 1, {
    options: ["--keep-replaced", "2s"],
    settings: retainedVersions === 0 ? "" : `keep-versions: ${retainedVersions}\n`,
    settleMs: UPDATE_INTERVAL_MS,
  });
  const relay = await openCountingRelay(RELAY, cluster.port, cluster.addressOf(1));
  const changeOne = (): string => write((++version * 7919) % files);

  async function measureTraffic(upload: () => Promise<RunCost>): Promise<UpdateMeasurement> {
    const before = relay.counted.sent + relay.counted.received;
    const cost = await upload();
    return { cost, wireBytes: relay.counted.sent + relay.counted.received - before };
  }
  function update(change: ChangePattern): Promise<UpdateMeasurement> {
    if (change === "one") changeOne();
    else
      for (let file = ++version % FILES_PER_DIRECTORY; file < files; file += FILES_PER_DIRECTORY) write(file);
    return measureTraffic(() => cluster.replace(source, "current", [RELAY]));
  }
  await pause(UPDATE_INTERVAL_MS); // The client caches a file's digest only once the file is two seconds old.
  await cluster.replace(source, "current", [RELAY]);

  return {
    files,
    update,
    putFile(): Promise<UpdateMeasurement> {
      const name = changeOne();
      return measureTraffic(() => cluster.putFile(join(source, name), "current", `/${name}`, [RELAY]));
    },
    /**
     * Makes an initial `rsync` copy. Returns a function that measures one update, both in place and with `--link-dest`.
     */
    async peers(): Promise<(costs: CostsByTool) => Promise<void>> {
      const inPlace = join(directory, "in-place");
      await runMeasured(RSYNC.command(source, inPlace));
      return async (costs) => {
        // Hard-link to the in-place copy, which is one version behind. This is safe because rsync replaces changed
        // files.
        const linked = join(directory, `linked-${version}`);
        costs.add(
          LINKING,
          costFromUsage(await runMeasured(rsyncLinkDestTool(inPlace).command(source, linked))),
        );
        costs.add(IN_PLACE, costFromUsage(await runMeasured(RSYNC.command(source, inPlace))));
        await runMeasured(["rm", "-r", linked]);
        await runMeasured(["sync", "-f", source]);
      };
    },
    /** Counts the system calls of all server threads during one more update. */
    async countCalls(): Promise<number> {
      const log = join(directory, "calls");
      const tracer = startBackground(
        ["strace", "-f", "-c", "-p", String(cluster.pidOf(1))],
        openSync(log, "w"),
        {},
      );
      await pause(300);
      await update("one");
      await stopProcess(tracer, "SIGINT");
      const total = /^.* total$/m.exec(readFileSync(log, "utf8"))?.[0];
      if (total === undefined) throw new Error(`strace counted no calls: ${readFileSync(log, "utf8")}`);
      return Number(total.trim().split(/ +/)[3]);
    },
    expectSame: (): Promise<void> => expectSameTree(source, cluster.imageOf(1, "current")),
    async close(): Promise<void> {
      relay.close();
      await cluster.close();
      rmSync(directory, { recursive: true });
    },
  };
}
