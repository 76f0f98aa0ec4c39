/** Benchmarks the life of a large data file beside rsync's delta transfer: its first copy, two updates and a download. */
import { execFileSync } from "node:child_process";
import {
  appendFileSync,
  closeSync,
  mkdirSync,
  openSync,
  rmSync,
  statfsSync,
  statSync,
  writeSync,
} from "node:fs";
import { join } from "node:path";
import { BenchCluster } from "../harness/cluster.ts";
import { isInstalled } from "../harness/copy-tools.ts";
import { runMeasured } from "../harness/process-usage.ts";
import {
  expectSameTree,
  flushAndWarmCache,
  makeLargeFile,
  seededRandomBytes,
} from "../harness/source-trees.ts";
import {
  type BenchmarkContext,
  type BenchmarkGroup,
  type BenchmarkResult,
  CIRUELA_TOOL,
  CostsByTool,
  costFromUsage,
  memoryCheck,
  type RunCost,
} from "../results.ts";

const MIB = 1024 * 1024;
const PAGE_BYTES = 4_096;
const CHANGED_PAGES = 500;
const RSYNC = ["rsync", "-a", "--fsync", "--no-whole-file"] as const;
const RSYNC_TOOL = RSYNC.join(" ");
const TABLE_ROWS = 2_000_000;
const CHANGED_ROWS = 500;

/** A step changes the source, which is then deployed. Without `change`, the version is downloaded instead. */
type Step = {
  readonly title: string;
  readonly most: number | null;
  readonly change?: (source: string) => void;
};
type Life = {
  readonly servers: number;
  readonly steps: (sizes: Pick<BenchmarkContext, "megabytes" | "scale">) => Record<string, Step>;
};

const fileIn = (source: string): string => join(source, "large");

const RANDOM_FILE: Life = {
  servers: 1,
  steps: ({ megabytes, scale }) => ({
    "data-first": {
      title: "a data file, first copy",
      most: null,
      change: (source) => void makeLargeFile(source, Math.ceil(((megabytes ?? 1_024) * MIB) / scale)),
    },
    "data-pages": { title: `a data file, ${CHANGED_PAGES} pages changed`, most: 1.75, change: changePages },
    "data-append": {
      title: "a data file, 1 % appended",
      most: 1.75,
      change: (source) =>
        appendFileSync(fileIn(source), seededRandomBytes(Math.ceil(statSync(fileIn(source)).size / 100), -1)),
    },
    "data-get": { title: "a data file, get", most: null },
  }),
};

const DATABASE: Life = {
  servers: 3,
  steps: ({ scale }) => ({
    "sqlite-first": {
      title: "an SQLite database to 3 servers, first copy",
      most: null,
      change(source) {
        mkdirSync(source);
        runSql(
          source,
          `CREATE TABLE items (id INTEGER PRIMARY KEY, name TEXT, body TEXT);
           INSERT INTO items SELECT value, hex(randomblob(8)), hex(randomblob(100)) FROM generate_series(1, ${Math.ceil(TABLE_ROWS / scale)});
           CREATE INDEX names ON items (name);`,
        );
      },
    },
    "sqlite-update": {
      title: `an SQLite database to 3 servers, ${CHANGED_ROWS} rows updated`,
      most: 1.75,
      change: (source) =>
        runSql(
          source,
          `UPDATE items SET name = hex(randomblob(8)) WHERE id % ${TABLE_ROWS / CHANGED_ROWS} = 1;`,
        ),
    },
  }),
};

export const largeFileUpdateBenchmarks: readonly BenchmarkGroup[] = [
  groupOf(RANDOM_FILE),
  { ...groupOf(DATABASE), isOptional: true },
];

function changePages(source: string): void {
  const stride = Math.floor(statSync(fileIn(source)).size / PAGE_BYTES / CHANGED_PAGES);
  const file = openSync(fileIn(source), "r+");
  for (let page = 0; page < CHANGED_PAGES; page++)
    writeSync(file, seededRandomBytes(PAGE_BYTES, -2 - page), 0, PAGE_BYTES, page * stride * PAGE_BYTES);
  closeSync(file);
}

function runSql(source: string, sql: string): void {
  execFileSync("sqlite3", [fileIn(source), sql]);
}

function groupOf({ servers, steps: stepsOf }: Life): BenchmarkGroup {
  const titles = Object.entries(stepsOf({ megabytes: null, scale: 1 }));
  return {
    rows: Object.fromEntries(titles.map(([id, { title }]) => [id, title])),
    async measure(context): Promise<readonly BenchmarkResult[]> {
      const steps = Object.entries(stepsOf(context)).map(([id, step]) => ({
        ...step,
        id,
        costs: new CostsByTool(),
        growth: [] as number[],
        fetched: [] as number[],
      }));
      for (const round of context.rounds()) {
        const work = join(context.directory, `round-${round}`);
        const [source, got] = [join(work, "source"), join(work, "got")];
        const cluster = await BenchCluster.open(join(work, "cluster"), servers, {
          settings: "keep-versions: 5\n",
        });
        const fetchedBytes = async (): Promise<number> => Math.max(...(await cluster.fetchedBytes()));
        try {
          for (const { change, costs, growth, fetched } of steps) {
            change?.(source);
            await flushAndWarmCache(source);
            const [used, before] = [usedBytesOf(work), await fetchedBytes()];
            costs.add(
              CIRUELA_TOOL,
              await (change ? cluster.replace(source, "index") : cluster.get("index", got)),
            );
            growth.push((100 * (usedBytesOf(work) - used)) / statSync(fileIn(source)).size / servers);
            fetched.push(((await fetchedBytes()) - before) / 1_000);
            await expectSameTree(source, change ? cluster.imageOf(servers, "index") : got);
            if (isInstalled({ program: "rsync" }))
              costs.add(
                RSYNC_TOOL,
                await measureRsync(source, join(work, change ? "copy" : "fresh"), servers),
              );
          }
        } finally {
          await cluster.close();
        }
        rmSync(work, { recursive: true });
      }
      return steps.map(({ id, title, most, costs, growth, fetched }) => ({
        id,
        title,
        costs,
        checks: [
          {
            what: "time / rsync",
            unit: "x",
            most,
            values: costs.compareByRound(CIRUELA_TOOL, RSYNC_TOOL, (a, b) => a.seconds / b.seconds),
          },
          { what: "added disk space / file size", unit: "%", most: null, values: growth },
          { what: "fetched by a server", unit: "kB", most: null, values: fetched },
          memoryCheck(costs),
        ],
      }));
    },
  };
}

/** Runs one rsync for each server, in parallel. */
async function measureRsync(source: string, prefix: string, servers: number): Promise<RunCost> {
  const copies = Array.from({ length: servers }, (_, at) => `${prefix}-${at}/`);
  const usages = await Promise.all(copies.map((copy) => runMeasured([...RSYNC, `${source}/`, copy])));
  return costFromUsage({
    seconds: Math.max(...usages.map(({ seconds }) => seconds)),
    processorSeconds: usages.reduce((sum, { processorSeconds }) => sum + processorSeconds, 0),
    peakMiB: Math.max(...usages.map(({ peakMiB }) => peakMiB)),
  });
}

function usedBytesOf(directory: string): number {
  const { blocks, bfree, bsize } = statfsSync(directory);
  return (blocks - bfree) * bsize;
}
