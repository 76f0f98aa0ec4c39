/**
 * Benchmarks the overhead of TLS and encrypted gossip by running the same workload in an open and in a closed cluster.
 */
import { join } from "node:path";
import { pause } from "../../rig/process.ts";
import { Cluster } from "../cluster.ts";
import { allProcessorSeconds, Costs, type Group, memoryCheck, type Place, type Row } from "../row.ts";
import { expectSame, makeLargeFile, makeSmallFiles, settle } from "../tree.ts";

const LARGE_BYTES = 1024 * 1024 * 1024;
const SMALL_FILES = 20_000;
const REST_MS = 30_000;
const RESTING = 3;
const [OPEN, CLOSED] = ["ciruela sync, open", "ciruela sync, closed"];
const ROWS = {
  "closed-large": "1024 MiB to a closed server",
  "closed-small": "20000 files of 4 KiB to a closed server",
  "closed-idle": "3 closed servers at rest",
} as const;

export const closedRows: Group = { rows: ROWS, measure };

async function measure(place: Place): Promise<readonly Row[]> {
  const rows: Row[] = [];
  if (place.isSelected("closed-large")) {
    const source = makeLargeFile(join(place.directory, "large"), Math.ceil(LARGE_BYTES / place.scale));
    rows.push(await uploads("closed-large", source, place));
  }
  if (place.isSelected("closed-small")) {
    const source = makeSmallFiles(join(place.directory, "small"), SMALL_FILES / place.scale);
    rows.push(await uploads("closed-small", source, place));
  }
  if (place.isSelected("closed-idle")) rows.push(await rest(place));
  return rows;
}

async function uploads(
  id: Exclude<keyof typeof ROWS, "closed-idle">,
  source: string,
  place: Place,
): Promise<Row> {
  const costs = new Costs();
  for (const round of place.rounds())
    for (const tool of inTurns(round)) {
      const folder = join(place.directory, `${id}-${round}-${tool === CLOSED ? "closed" : "open"}`);
      const cluster = await Cluster.open(folder, 1, { isClosed: tool === CLOSED });
      try {
        await settle(source);
        costs.add(tool, await cluster.replace(source, "current"));
        if (round === 0) await expectSame(source, cluster.imageOf(1, "current"));
      } finally {
        await cluster.close();
      }
    }
  const values = costs.compareByRound(CLOSED, OPEN, (a, b) => allProcessorSeconds(a) / allProcessorSeconds(b));
  return {
    id,
    title: ROWS[id],
    costs,
    checks: [
      { what: "processor time / that of an open one", unit: "x", most: 1.25, values },
      memoryCheck(costs, [OPEN, CLOSED]),
    ],
  };
}

/**
 * Alternates which cluster goes first, because the first upload of a round runs under different conditions from the
 * second.
 */
function inTurns(round: number): readonly string[] {
  return round % 2 === 0 ? [OPEN, CLOSED] : [CLOSED, OPEN];
}

/** Compares the CPU time of an open and a closed cluster that are idle during the same period. */
async function rest(place: Place): Promise<Row> {
  const values: number[] = [];
  const clusters: Cluster[] = [];
  try {
    for (const isClosed of [false, true])
      clusters.push(await Cluster.open(join(place.directory, `idle-${isClosed}`), RESTING, { isClosed }));
    for (const _ of place.rounds()) {
      const before = clusters.map((each) => each.processorSeconds());
      await pause(REST_MS / place.scale);
      const [open = Number.NaN, closed = Number.NaN] = clusters.map(
        (each, at) => each.processorSeconds() - (before[at] ?? 0),
      );
      values.push(closed / open);
    }
  } finally {
    for (const each of clusters) await each.close();
  }
  const what = "processor time / that of an open cluster";
  return {
    id: "closed-idle",
    title: ROWS["closed-idle"],
    costs: new Costs(),
    checks: [{ what, unit: "x", most: 1.2, values }],
  };
}
