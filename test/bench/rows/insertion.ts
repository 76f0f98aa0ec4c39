/**
 * Benchmarks how much of a large file is transferred after data is inserted in its middle, when the servers have the
 * previous version.
 */
import {
  closeSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  readSync,
  rmSync,
  statSync,
  writeSync,
} from "node:fs";
import { join } from "node:path";
import { Cluster } from "../cluster.ts";
import { run } from "../process.ts";
import { costOf, Costs, type Group, memoryCheck, OURS, type Place, type Row } from "../row.ts";
import { isInstalled } from "../tools.ts";
import { expectSame, makeLargeFile, randomBytes, settle } from "../tree.ts";

const BYTES = 1_000_000_000;
const SERVERS = 3;
const RSYNC = "rsync -a --no-whole-file";
const CASYNC = "casync make, extract";
const TITLE = "1 % inserted in the middle of a file of 1 GB, to 3 servers";
const PART_BYTES = 1 << 20;

export const insertionRow: Group = { rows: { insertion: TITLE }, measure };

async function measure(place: Place): Promise<readonly Row[]> {
  const costs = new Costs();
  const moved = new Map<string, number[]>([OURS, RSYNC, CASYNC].map((tool) => [tool, []]));
  const bytes = Math.ceil(BYTES / place.scale);
  const before = makeLargeFile(join(place.directory, "before"), bytes);
  const after = withInsertion(before, join(place.directory, "after"), bytes);
  const count = (tool: string, sent: number): void => void moved.get(tool)?.push((sent / bytes) * 100);
  for (const round of place.rounds()) {
    const own = join(place.directory, `round-${round}`);
    const copy = join(own, "copy");
    mkdirSync(own);
    if (isInstalled({ program: "rsync" })) {
      await run(["cp", "-a", before, copy]);
      await settle(after);
      const log = join(own, "log");
      const asked = ["-a", "--no-whole-file", `--log-file=${log}`, `${after}/`, `${copy}/`];
      costs.add(RSYNC, costOf(await run(["rsync", ...asked])));
      const [, sent = "", received = ""] =
        /sent ([0-9,]+) bytes +received ([0-9,]+) bytes/.exec(readFileSync(log, "utf8")) ?? [];
      count(RSYNC, numberOf(sent) + numberOf(received));
      await expectSame(after, copy);
    }
    if (isInstalled({ program: "casync" })) count(CASYNC, await chunked(before, after, own, costs));
    const cluster = await Cluster.open(join(own, "cluster"), SERVERS);
    try {
      await cluster.replace(before, "current");
      const fetched = await cluster.fetchedBytes();
      await settle(after);
      costs.add(OURS, await cluster.replace(after, "current"));
      const now = await cluster.fetchedBytes();
      count(OURS, Math.max(...now.map((each, at) => each - (fetched[at] ?? 0))));
      if (round === 0) await expectSame(after, cluster.imageOf(1, "current"));
    } finally {
      await cluster.close();
    }
    rmSync(own, { recursive: true });
  }
  const share = (tool: string): readonly number[] => moved.get(tool) ?? [];
  return [
    {
      id: "insertion",
      title: TITLE,
      costs,
      checks: [
        { what: "share of the file that a server fetches", unit: "%", most: 2, values: share(OURS) },
        { what: `the same with \`${RSYNC}\``, unit: "%", most: 2, values: share(RSYNC) },
        { what: `the same with \`${CASYNC}\``, unit: "%", most: 2, values: share(CASYNC) },
        memoryCheck(costs),
      ],
    },
  ];
}

/**
 * Runs casync and returns the bytes it would transfer: the new chunks and the index. Other chunks come from the
 * previous version.
 */
async function chunked(before: string, after: string, own: string, costs: Costs): Promise<number> {
  const [store, index] = [join(own, "store.castr"), join(own, "large.caibx")];
  const make = (from: string) => run(["casync", "make", `--store=${store}`, index, join(from, "large")]);
  await make(before);
  const old = bytesIn(store);
  await settle(after);
  const made = await make(after);
  const target = join(own, "extracted");
  const extracted = await run([
    ...(["casync", "extract", `--store=${store}`, `--seed=${join(before, "large")}`] as const),
    index,
    target,
  ]);
  await run(["cmp", join(after, "large"), target]);
  costs.add(
    CASYNC,
    costOf({
      seconds: made.seconds + extracted.seconds,
      processorSeconds: made.processorSeconds + extracted.processorSeconds,
      peakMiB: Math.max(made.peakMiB, extracted.peakMiB),
    }),
  );
  return bytesIn(store) - old + statSync(index).size;
}

function bytesIn(folder: string): number {
  const names = readdirSync(folder, { recursive: true, withFileTypes: true });
  return names
    .filter((each) => each.isFile())
    .reduce((sum, each) => sum + statSync(join(each.parentPath, each.name)).size, 0);
}

function withInsertion(from: string, folder: string, bytes: number): string {
  mkdirSync(folder);
  const source = openSync(join(from, "large"), "r");
  const target = openSync(join(folder, "large"), "w");
  const part = new Uint8Array(PART_BYTES);
  const middle = Math.floor(bytes / 2);
  for (let at = 0; at < bytes; ) {
    const end = at < middle ? middle : bytes;
    const length = readSync(source, part, 0, Math.min(PART_BYTES, end - at), at);
    writeSync(target, part, 0, length);
    at += length;
    if (at === middle) writeSync(target, randomBytes(Math.floor(bytes / 100), -1));
  }
  closeSync(source);
  closeSync(target);
  return folder;
}

function numberOf(text: string): number {
  return Number(text.replaceAll(",", ""));
}
