/**
 * Benchmarks copying many small files to one server: the first copy, and an update after 1 % of the files have changed.
 */
import { join } from "node:path";
import { Cluster } from "../cluster.ts";
import { allProcessorSeconds, Costs, type Group, memoryCheck, OURS, type Place, type Row } from "../row.ts";
import { copy, COPY_TOOLS, isInstalled, linkingTool, RSYNC, RSYNC_FSYNC } from "../tools.ts";
import { changeSmallFiles, expectSame, makeSmallFiles, settle } from "../tree.ts";

const FILES = 20_000;
const IN_PLACE = "rsync -a, in place";
const ROWS = {
  first: "20000 files of 4 KiB, first copy",
  changed: "20000 files of 4 KiB, 1 % changed",
} as const;

export const copyRows: Group = { rows: ROWS, measure };

/**
 * Each round uses fresh targets and a fresh cluster. Otherwise the server would hard-link content that it already has,
 * and the client would reuse its cached digests.
 */
async function measure(place: Place): Promise<readonly Row[]> {
  const files = FILES / place.scale;
  const source = makeSmallFiles(join(place.directory, "source"), files);
  const first = new Costs();
  const changed = new Costs();
  for (const round of place.rounds()) {
    const own = join(place.directory, `round-${round}`);
    const targetOf = (tool: string): string => join(own, tool.replaceAll(" ", ""));
    const check = async (target: string): Promise<void> => {
      if (round === 0) await expectSame(source, target);
    };
    for (const tool of COPY_TOOLS.filter(isInstalled)) {
      first.add(tool.name, await copy(tool, source, targetOf(tool.name)));
      await check(targetOf(tool.name));
    }
    const cluster = await Cluster.open(join(own, "cluster"), 1);
    try {
      await settle(source);
      first.add(OURS, await cluster.replace(source, "current"));
      await check(cluster.imageOf(1, "current"));
      if (!place.isSelected("changed")) continue;
      changeSmallFiles(source, files, round + 1);
      if (isInstalled(RSYNC)) {
        const linking = linkingTool(targetOf(RSYNC.name));
        changed.add(linking.name, await copy(linking, source, targetOf(linking.name)));
        await check(targetOf(linking.name));
        changed.add(IN_PLACE, await copy(RSYNC, source, targetOf(RSYNC.name)));
        await check(targetOf(RSYNC.name));
      }
      await settle(source);
      changed.add(OURS, await cluster.replace(source, "current"));
      await check(cluster.imageOf(1, "current"));
    } finally {
      await cluster.close();
    }
  }
  return [firstRow(first), changedRow(changed)];
}

function firstRow(costs: Costs): Row {
  const { name } = RSYNC;
  return {
    id: "first",
    title: ROWS.first,
    costs,
    checks: [
      {
        what: `processor time / \`${name}\``,
        unit: "x",
        most: 2.5,
        values: costs.compareByRound(OURS, name, (a, b) => allProcessorSeconds(a) / b.processorSeconds),
      },
      {
        what: `time / (\`${name}\` + \`sync -f\`)`,
        unit: "x",
        most: 2,
        values: costs.compareByRound(OURS, name, (a, b) => a.seconds / b.durableSeconds),
      },
      {
        what: `time / \`${RSYNC_FSYNC.name}\``,
        unit: "x",
        most: 1,
        values: costs.compareByRound(OURS, RSYNC_FSYNC.name, (a, b) => a.seconds / b.seconds),
      },
      memoryCheck(costs),
    ],
  };
}

function changedRow(costs: Costs): Row {
  const { name } = linkingTool("");
  return {
    id: "changed",
    title: ROWS.changed,
    costs,
    checks: [
      {
        what: `processor time / \`${name}\``,
        unit: "x",
        most: 2,
        values: costs.compareByRound(OURS, name, (a, b) => allProcessorSeconds(a) / b.processorSeconds),
      },
      {
        what: `time / \`${name}\``,
        unit: "x",
        most: 2,
        values: costs.compareByRound(OURS, name, (a, b) => a.seconds / b.seconds),
      },
      memoryCheck(costs),
    ],
  };
}
