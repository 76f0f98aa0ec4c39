/** Checks that CPU time grows linearly when one client uploads to several servers on the same machine. */
import { join } from "node:path";
import { Cluster } from "../cluster.ts";
import { allProcessorSeconds, Costs, type Group, memoryCheck, type Place, type Row } from "../row.ts";
import { expectSame, makeSmallFiles, settle } from "../tree.ts";

const FILES = 20_000;
const ROWS = {
  "servers-3": "20000 files of 4 KiB to 3 servers of one machine",
  "servers-8": "20000 files of 4 KiB to 8 servers of one machine",
} as const;
const COUNTS = [
  ["servers-3", 3],
  ["servers-8", 8],
] as const;

export const serversRows: Group = { rows: ROWS, measure };

async function measure(place: Place): Promise<readonly Row[]> {
  const source = makeSmallFiles(join(place.directory, "source"), FILES / place.scale);
  const rows = COUNTS.filter(([id]) => place.isSelected(id)).map(([id, count]) => ({
    id,
    count,
    costs: new Costs(),
  }));
  for (const round of place.rounds()) {
    const own = join(place.directory, `round-${round}`);
    const one = await upload(source, join(own, "1"), 1, round === 0);
    for (const { count, costs } of rows) {
      costs.add(nameOf(1), one);
      costs.add(nameOf(count), await upload(source, join(own, String(count)), count, round === 0));
    }
  }
  return rows.map(({ id, count, costs }) => ({
    id,
    title: ROWS[id],
    costs,
    checks: [
      {
        what: `processor time / (client + ${count} x server, of an upload to one)`,
        unit: "x",
        most: 1.3,
        values: costs.compareByRound(
          nameOf(count),
          nameOf(1),
          (all, one) =>
            allProcessorSeconds(all) / (one.processorSeconds + count * (one.servers?.processorSeconds ?? 0)),
        ),
      },
      memoryCheck(costs, [nameOf(count)]),
    ],
  }));
}

async function upload(
  source: string,
  folder: string,
  count: number,
  compares: boolean,
): ReturnType<Cluster["replace"]> {
  const cluster = await Cluster.open(folder, count);
  try {
    await settle(source);
    const cost = await cluster.replace(source, "current");
    if (compares)
      for (let server = 1; server <= count; server++)
        await expectSame(source, cluster.imageOf(server, "current"));
    return cost;
  } finally {
    await cluster.close();
  }
}

function nameOf(servers: number): string {
  return `ciruela sync, ${servers} ${servers === 1 ? "server" : "servers"}`;
}
