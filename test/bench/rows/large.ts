/** Benchmarks uploading one large file to one server, compared with hashing it and copying it locally. */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { Cluster } from "../cluster.ts";
import { run } from "../process.ts";
import { costOf, Costs, type Group, memoryCheck, OURS, type Place, type Row } from "../row.ts";
import { copy, COPY_TOOLS, CP, isInstalled } from "../tools.ts";
import { expectSame, makeLargeFile, settle } from "../tree.ts";

const BYTES = 1024 * 1024 * 1024;
const B2SUM = "b2sum -l 256";
const TITLE = "one file of 1024 MiB";

export const largeRow: Group = { rows: { large: TITLE }, measure };

async function measure(place: Place): Promise<readonly Row[]> {
  const costs = new Costs();
  const source = makeLargeFile(join(place.directory, "source"), Math.ceil(BYTES / place.scale));
  for (const round of place.rounds()) {
    const own = join(place.directory, `round-${round}`);
    if (isInstalled({ program: "b2sum" })) {
      await settle(source);
      costs.add(B2SUM, costOf(await run(["b2sum", "-l", "256", join(source, "large")])));
    }
    for (const tool of COPY_TOOLS.filter(isInstalled)) {
      const target = join(own, tool.name.replaceAll(" ", ""));
      costs.add(tool.name, await copy(tool, source, target));
      if (round === 0) await expectSame(source, target);
    }
    const cluster = await Cluster.open(join(own, "cluster"), 1);
    try {
      await settle(source);
      costs.add(OURS, await cluster.replace(source, "current"));
      if (round === 0) await expectSame(source, cluster.imageOf(1, "current"));
    } finally {
      await cluster.close();
    }
    rmSync(own, { recursive: true }); // Deleting so few files does not slow down later rounds.
  }
  return [
    {
      id: "large",
      title: TITLE,
      costs,
      checks: [
        {
          what: `processor time of the client / \`${B2SUM}\``,
          unit: "x",
          most: 3,
          values: costs.compareByRound(OURS, B2SUM, (a, b) => a.processorSeconds / b.processorSeconds),
        },
        {
          what: `processor time of the server / \`${B2SUM}\``,
          unit: "x",
          most: 3,
          values: costs.compareByRound(OURS, B2SUM, (a, b) => (a.servers?.processorSeconds ?? 0) / b.processorSeconds),
        },
        {
          what: `time / (\`${CP.name}\` + \`sync -f\`)`,
          unit: "x",
          most: 4,
          values: costs.compareByRound(OURS, CP.name, (a, b) => a.seconds / b.durableSeconds),
        },
        memoryCheck(costs),
      ],
    },
  ];
}
