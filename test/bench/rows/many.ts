/** Checks that the cost per file stays constant when an upload has ten times as many small files. */
import { join } from "node:path";
import { Cluster } from "../cluster.ts";
import { allProcessorSeconds, Costs, type Group, memoryCheck, type Place, type Row } from "../row.ts";
import { expectSame, makeSmallFiles, settle } from "../tree.ts";

const FEW = 20_000;
const MANY = 200_000;
const TITLE = "200000 files of 4 KiB, first copy";

export const manyRow: Group = { rows: { many: TITLE }, measure };

async function measure(place: Place): Promise<readonly Row[]> {
  const costs = new Costs();
  const sizes = [FEW, MANY].map((files) => ({
    name: `ciruela sync, ${files} files`,
    source: makeSmallFiles(join(place.directory, `source-${files}`), files / place.scale),
  }));
  for (const round of place.rounds())
    for (const { name, source } of sizes) {
      const cluster = await Cluster.open(join(place.directory, `round-${round}`, name.replaceAll(" ", "-")), 1);
      try {
        await settle(source);
        costs.add(name, await cluster.replace(source, "current"));
        if (round === 0) await expectSame(source, cluster.imageOf(1, "current"));
      } finally {
        await cluster.close();
      }
    }
  const [few, many] = sizes.map(({ name }) => name) as [string, string];
  return [
    {
      id: "many",
      title: TITLE,
      costs,
      checks: [
        {
          what: "processor time / that of 20000 files",
          unit: "x",
          most: 11,
          values: costs.compareByRound(many, few, (a, b) => allProcessorSeconds(a) / allProcessorSeconds(b)),
        },
        {
          what: "time / that of 20000 files",
          unit: "x",
          most: 11,
          values: costs.compareByRound(many, few, (a, b) => a.seconds / b.seconds),
        },
        memoryCheck(costs, [few, many]),
      ],
    },
  ];
}
