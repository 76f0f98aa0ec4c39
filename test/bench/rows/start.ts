/** Benchmarks an empty server: the time from its start to its first response, and its memory usage when idle. */
import { join } from "node:path";
import { pause } from "../../rig/process.ts";
import { Cluster } from "../cluster.ts";
import { Costs, type Group, type Place, type Row } from "../row.ts";

const REST_MS = 10_000;
const ROWS = { start: "a server from its start to its first answer", idle: "a server at rest" } as const;

export const startRows: Group = { rows: ROWS, measure };

async function measure(place: Place): Promise<readonly Row[]> {
  const seconds: number[] = [];
  const memory: number[] = [];
  const cluster = await Cluster.open(join(place.directory, "cluster"), 1);
  try {
    for (const _ of place.rounds()) {
      await cluster.stop(1, "SIGKILL");
      seconds.push(await cluster.start(1));
      if (!place.isSelected("idle")) continue;
      await pause(REST_MS);
      memory.push(cluster.memoryMiBOf(1, "VmRSS"));
    }
  } finally {
    await cluster.close();
  }
  return [
    {
      id: "start",
      title: ROWS.start,
      costs: new Costs(),
      checks: [{ what: "time", unit: "s", most: 0.6, values: seconds }],
    },
    {
      id: "idle",
      title: ROWS.idle,
      costs: new Costs(),
      checks: [{ what: `memory after ${REST_MS / 1_000} s`, unit: "MiB", most: 75, values: memory }],
    },
  ];
}
