/** Benchmarks a series of small changes to a large directory, on a server that has received the previous versions. */
import { mkdirSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pause } from "../../rig/process.ts";
import { Cluster } from "../cluster.ts";
import { end, run, start } from "../process.ts";
import { openRelay } from "../relay.ts";
import {
  allProcessorSeconds,
  type Check,
  type Cost,
  costOf,
  Costs,
  type Group,
  OURS,
  type Place,
  type Row,
} from "../row.ts";
import { isInstalled, linkingTool, RSYNC } from "../tools.ts";
import { expectSame, randomBytes } from "../tree.ts";

export const UPDATE_FILES = 50_000;
const FILE_BYTES = 500;
const FILES_A_FOLDER = 100;
const GROWTH = 4;
/** One second longer than the server keeps a replaced tree, so that deleting the tree is measured too. */
const APART_MS = 3_000;
const KEPT_VERSIONS = 5;
const RELAY = "127.0.0.99";
const LINKING = "rsync -a --link-dest";
const IN_PLACE = "rsync -a, in place";
const PUT_FILE = "ciruela put-file";
const ROWS = {
  "update-one": "update of a large directory, 1 file",
  "update-spread": "update of a large directory, 1 % in all folders",
  "update-put": "update of a large directory by a second put-file",
  "update-kept-one": `update with ${KEPT_VERSIONS} kept versions, 1 file`,
  "update-kept-spread": `update with ${KEPT_VERSIONS} kept versions, 1 % in all folders`,
  growth: `1 file changed among ${GROWTH} times as many`,
} as const;
type Id = keyof typeof ROWS;

export const updateRows: Group = { rows: ROWS, measure };

async function measure(place: Place): Promise<readonly Row[]> {
  const files = place.files ?? Math.ceil(UPDATE_FILES / place.scale);
  const rows: Row[] = [];
  async function on(name: string, count: number, kept: number, work: (site: Site) => Promise<void>) {
    const site = await openSite(join(place.directory, name), count, kept);
    try {
      for (let version = 1; version < (kept === 0 ? 2 : kept + 2); version++) await site.update("one");
      await work(site);
    } finally {
      await site.close();
    }
  }
  const wants = (...ids: readonly Id[]): boolean => ids.some((id) => place.isSelected(id));
  if (wants("update-one", "update-spread", "update-put", "growth"))
    await on("plain", files, 0, async (site) => {
      if (wants("update-one", "growth")) rows.push(await compared(place, site, "update-one", "one"));
      if (wants("update-spread")) rows.push(await compared(place, site, "update-spread", "spread"));
      if (wants("update-put")) rows.push(await putRow(place, site));
    });
  if (wants("update-kept-one", "update-kept-spread"))
    await on("kept", files, KEPT_VERSIONS, async (site) => {
      if (wants("update-kept-one")) rows.push(await compared(place, site, "update-kept-one", "one"));
      if (wants("update-kept-spread")) rows.push(await compared(place, site, "update-kept-spread", "spread"));
    });
  if (wants("growth"))
    await on("large", files * GROWTH, 0, async (site) => {
      rows.push(await growthRow(place, site, rows[0]?.costs.of(OURS) ?? []));
    });
  return rows;
}

type Change = "one" | "spread";
type Measured = { readonly cost: Cost; readonly wireBytes: number };

async function compared(place: Place, site: Site, id: Id, change: Change): Promise<Row> {
  const costs = new Costs();
  const wire: number[] = [];
  const peers = isInstalled(RSYNC) ? await site.peers() : null;
  for (const _ of place.rounds()) {
    const { cost, wireBytes } = await site.update(change);
    costs.add(OURS, cost);
    wire.push(wireBytes / 1000);
    await peers?.(costs);
  }
  const calls = change === "one" && isInstalled({ program: "strace" }) ? [await site.countCalls()] : [];
  await site.expectSame();
  const ratio = (peer: string, most: number): Check => ({
    what: `processor time / \`${peer}\``,
    unit: "x",
    most,
    values: costs.compareByRound(OURS, peer, (ours, theirs) => allProcessorSeconds(ours) / theirs.processorSeconds),
  });
  const onWire: Check = { what: "bytes on the wire", unit: "kB", most: null, values: wire };
  const checks: readonly Check[] =
    change === "one"
      ? [
          ratio(LINKING, 0.2),
          ratio(IN_PLACE, 2.5),
          { ...onWire, most: 40 },
          { what: "calls of the server to its system", unit: "calls", most: 1500, values: calls },
        ]
      : [ratio(LINKING, 0.5), ratio(IN_PLACE, 5), onWire];
  return { id, title: ROWS[id], costs, checks };
}

async function putRow(place: Place, site: Site): Promise<Row> {
  const costs = new Costs();
  const wire: number[] = [];
  await site.putFile();
  for (const _ of place.rounds()) {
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
      { what: "processor time of the client", unit: "s", most: 0.6, values: seconds },
      { what: "bytes on the wire", unit: "kB", most: 40, values: wire },
    ],
  };
}

async function growthRow(place: Place, site: Site, fewer: readonly Cost[]): Promise<Row> {
  const costs = new Costs();
  const FEWER = `${OURS}, a quarter of the files`;
  for (const cost of fewer) costs.add(FEWER, cost);
  for (const _ of place.rounds()) costs.add(OURS, (await site.update("one")).cost);
  const values = costs.compareByRound(OURS, FEWER, (a, b) => allProcessorSeconds(a) / allProcessorSeconds(b));
  const checks: readonly Check[] = [
    { what: "processor time / that of a quarter", unit: "x", most: 4.5, values },
  ];
  return { id: "growth", title: ROWS.growth, costs, checks };
}

type Site = Awaited<ReturnType<typeof openSite>>;

/**
 * Creates a source directory and a server that has its first version. The client connects through a byte-counting
 * relay.
 */
async function openSite(folder: string, files: number, kept: number) {
  const source = join(folder, "source");
  const nameOf = (file: number): string => `d${Math.floor(file / FILES_A_FOLDER)}/f${file}`;
  let version = 0;
  const write = (file: number): string => {
    writeFileSync(join(source, nameOf(file)), randomBytes(FILE_BYTES, file + version * 1_000_003));
    return nameOf(file);
  };
  for (let file = 0; file < files; file++) {
    if (file % FILES_A_FOLDER === 0) mkdirSync(join(source, nameOf(file), ".."), { recursive: true });
    write(file);
  }
  const cluster = await Cluster.open(join(folder, "cluster"), 1, {
    options: ["--keep-replaced", "2s"],
    settings: kept === 0 ? "" : `keep-versions: ${kept}\n`,
    settleMs: APART_MS,
  });
  const relay = await openRelay(RELAY, cluster.port, cluster.addressOf(1));
  const changeOne = (): string => write((++version * 7919) % files);

  async function measured(upload: () => Promise<Cost>): Promise<Measured> {
    const before = relay.counted.sent + relay.counted.received;
    const cost = await upload();
    return { cost, wireBytes: relay.counted.sent + relay.counted.received - before };
  }
  function update(change: Change): Promise<Measured> {
    if (change === "one") changeOne();
    else for (let file = ++version % FILES_A_FOLDER; file < files; file += FILES_A_FOLDER) write(file);
    return measured(() => cluster.replace(source, "current", [RELAY]));
  }
  await pause(APART_MS); // The client caches a file's digest only once the file is two seconds old.
  await cluster.replace(source, "current", [RELAY]);

  return {
    update,
    putFile(): Promise<Measured> {
      const name = changeOne();
      return measured(() => cluster.putFile(join(source, name), "current", `/${name}`, [RELAY]));
    },
    /**
     * Makes an initial `rsync` copy. Returns a function that measures one update, both in place and with `--link-dest`.
     */
    async peers(): Promise<(costs: Costs) => Promise<void>> {
      const inPlace = join(folder, "in-place");
      await run(RSYNC.command(source, inPlace));
      return async (costs) => {
        // Hard-link to the in-place copy, which is one version behind. This is safe because rsync replaces changed
        // files.
        const linked = join(folder, `linked-${version}`);
        costs.add(LINKING, costOf(await run(linkingTool(inPlace).command(source, linked))));
        costs.add(IN_PLACE, costOf(await run(RSYNC.command(source, inPlace))));
        await run(["rm", "-r", linked]);
        await run(["sync", "-f", source]);
      };
    },
    /** Counts the system calls of all server threads during one more update. */
    async countCalls(): Promise<number> {
      const log = join(folder, "calls");
      const tracer = start(["strace", "-f", "-c", "-p", String(cluster.pidOf(1))], openSync(log, "w"), {});
      await pause(300);
      await update("one");
      await end(tracer, "SIGINT");
      const total = /^.* total$/m.exec(readFileSync(log, "utf8"))?.[0];
      if (total === undefined) throw new Error(`strace has counted nothing: ${readFileSync(log, "utf8")}`);
      return Number(total.trim().split(/ +/)[3]);
    },
    expectSame: (): Promise<void> => expectSame(source, cluster.imageOf(1, "current")),
    async close(): Promise<void> {
      relay.close();
      await cluster.close();
      rmSync(folder, { recursive: true });
    },
  };
}
