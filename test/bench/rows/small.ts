/**
 * Benchmarks the latency of tiny uploads to three warmed-up servers, relative to the start-up time of an empty Node
 * process.
 */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pause } from "../../rig/process.ts";
import { Cluster } from "../cluster.ts";
import { run } from "../process.ts";
import { costOf, Costs, type Group, memoryCheck, OURS, type Place, type Row } from "../row.ts";
import { expectSame, randomBytes, settle } from "../tree.ts";

const FILES = 5;
const FILE_BYTES = 200;
const PUT_BYTES = 1_000;
const SERVERS = 3;
/**
 * Pause between uploads, because a version uploaded within a second of the previous one waits for the clock to advance.
 */
const REST_MS = 1_500;
const EMPTY = "node -e 0";
const PUT = "ciruela put-file";
const ROWS = {
  small: "5 small files to 3 warm servers",
  "put-file": "put-file of 1 kB to 3 warm servers",
} as const;

export const smallRows: Group = { rows: ROWS, measure };

async function measure(place: Place): Promise<readonly Row[]> {
  const small = new Costs();
  const put = new Costs();
  const source = join(place.directory, "source");
  const file = join(place.directory, "file");
  mkdirSync(source);
  const cluster = await Cluster.open(join(place.directory, "cluster"), SERVERS);
  const upload = async (version: number): ReturnType<Cluster["replace"]> => {
    for (let at = 0; at < FILES; at++)
      writeFileSync(join(source, `f${at}`), randomBytes(FILE_BYTES, version * FILES + at));
    await atRest(source);
    return cluster.replace(source, "small");
  };
  const putFile = async (version: number): ReturnType<Cluster["replace"]> => {
    writeFileSync(file, randomBytes(PUT_BYTES, version));
    await atRest(source);
    return cluster.putFile(file, "small", "/file");
  };
  try {
    await upload(0);
    for (let server = 1; server <= SERVERS; server++)
      await expectSame(source, cluster.imageOf(server, "small"));
    await putFile(0);
    for (let server = 1; server <= SERVERS; server++)
      await expectSame(file, join(cluster.imageOf(server, "small"), "file"));
    for (const round of place.rounds()) {
      const empty = costOf(await run([process.execPath, "-e", "0"]));
      small.add(EMPTY, empty);
      put.add(EMPTY, empty);
      small.add(OURS, await upload(round + 1));
      put.add(PUT, await putFile(round + 1));
    }
  } finally {
    await cluster.close();
  }
  return [rowOf("small", small, OURS), rowOf("put-file", put, PUT)];
}

async function atRest(source: string): Promise<void> {
  await settle(source);
  await pause(REST_MS);
}

function rowOf(id: keyof typeof ROWS, costs: Costs, tool: string): Row {
  return {
    id,
    title: ROWS[id],
    costs,
    checks: [
      {
        what: `time above an empty \`${EMPTY}\``,
        unit: "s",
        most: 0.3,
        values: costs.compareByRound(tool, EMPTY, (a, b) => a.seconds - b.seconds),
      },
      memoryCheck(costs, [tool]),
    ],
  };
}
