/**
 * Runs one round of `rows/distant-runner.ts` in its own namespaces, like `inside.ts`.
 *
 *   distance-round.ts RESULT SETTINGS_AS_JSON
 */
import { execFileSync, spawnSync } from "node:child_process";
import { appendFileSync, cpSync, mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pause, until } from "../../support/rig/child-processes.ts";
import { writeFileTree } from "../../support/rig/cluster-rig.ts";
import { BenchCluster } from "../harness/cluster.ts";
import { type CommandLine, type ProcessEnvironment, runMeasured } from "../harness/process-usage.ts";
import { flushAndWarmCache, makeLargeFile, seededRandomBytes } from "../harness/source-trees.ts";
import { costFromUsage, type RunCost } from "../results.ts";
import { CLIENT_HOST, createDistantNetwork, type Distance } from "./distant-network.ts";
import { tcpCounterOf } from "./rate-limited-network.ts";
import { startSshServers } from "./ssh-baseline.ts";

export type DistanceSettings = Distance & {
  readonly directory: string;
  /** A directory of HTML pages, which the round does not modify. */
  readonly site: string;
  readonly largeBytes: number;
  readonly checkout: string | null;
};
export type MeasuredCommand = { readonly cost: RunCost; readonly connections: number };
/** `rsync` is null for a command that is not a deployment. */
export type DistanceStep = {
  readonly label: string;
  readonly ciruela: MeasuredCommand;
  readonly rsync: MeasuredCommand | null;
};

const NETNS_DIRECTORY = "/run/netns";
const SERVERS = 3;
const ASSET_BYTES = 50_000;
const CHANGED_PAGE_STRIDE = 100;
/** Lets the servers become idle. It also exceeds the resolution of modification times, by which rsync detects changes. */
const SETTLE_MS = 2_000;

const [resultFile = "", json = ""] = process.argv.slice(2);
const settings = JSON.parse(json) as DistanceSettings;
mkdirSync(NETNS_DIRECTORY, { recursive: true });
execFileSync("mount", ["-t", "tmpfs", "lines", NETNS_DIRECTORY]);
const network = await createDistantNetwork(SERVERS, settings);
const cluster = await BenchCluster.open(settings.directory, SERVERS, {
  network,
  isClosed: true,
  settings: "keep-versions: 5\n",
  checkout: settings.checkout,
});
const rsyncCommand = await startSshServers(cluster, network);
const steps: DistanceStep[] = [];
try {
  await measureDeployments();
  await measureOtherCommands();
  writeFileSync(resultFile, JSON.stringify(steps));
} finally {
  await cluster.close();
}
process.exit(0);

async function measureDeployments(): Promise<void> {
  const small = writeFileTree(cluster.path("small"), { "flags.json": "1" });
  await runClient("sync", "--confirm", "all", "--replace", `${small}:/site/small`);
  await until("the servers have chosen their voters", () =>
    cluster.started.every((server) => cluster.logOf(server).includes("voter_active")),
  );
  await deploy("one small file", writeFileTree(small, { "flags.json": "2" }), "small");

  const site = cluster.path("pages");
  cpSync(settings.site, site, { recursive: true });
  const pages = readdirSync(site)
    .filter((name) => name.endsWith(".html"))
    .toSorted();
  const editPages = (stride: number, text: string): void => {
    for (const page of pages.filter((_, at) => at % stride === 0)) appendFileSync(join(site, page), text);
  };
  await deploy("first copy of the site", site, "site");
  editPages(CHANGED_PAGE_STRIDE, "<!-- 1 -->");
  await deploy("1% of the pages changed", site, "site");
  editPages(1, "<!-- 2 -->");
  await deploy("every page changed", site, "site");
  for (const release of [1, 2]) {
    const asset = `assets/app-${release}.js`;
    rmSync(join(site, "assets"), { recursive: true, force: true });
    writeFileTree(site, { [asset]: Buffer.from(seededRandomBytes(ASSET_BYTES, release)).toString("hex") });
    editPages(pages.length, `<script src="${asset}"></script>`);
    await deploy(`release ${release} with --retain`, site, "site", "--retain", "assets/**");
  }

  const large = makeLargeFile(cluster.path("large"), settings.largeBytes);
  await deploy(`${settings.largeBytes / 2 ** 20} MiB of random bytes`, large, "large");
}

async function measureOtherCommands(): Promise<void> {
  writeFileSync(cluster.path("flags.json"), "3");
  for (const [label, ...args] of [
    ["put-file", "-d", "/site/small", "-f", "/flags.json", "-s", cluster.path("flags.json")],
    ["rollback", "--confirm", "majority", "-d", "/site/site"],
    ["status"],
    ["history", "-d", "/site/site"],
  ] as const) {
    await pause(SETTLE_MS);
    steps.push({ label, ciruela: await runClient(label, ...args), rsync: null });
  }
}

async function deploy(
  label: string,
  source: string,
  name: string,
  ...options: readonly string[]
): Promise<void> {
  await runMeasured(["find", source, "-exec", "touch", "{}", "+"]); // A fresh checkout gives every file a new time.
  await flushAndWarmCache(source);
  await pause(SETTLE_MS);
  const ciruela = await runClient(
    "sync",
    "--confirm",
    "majority",
    ...options,
    "--replace",
    `${source}:/site/${name}`,
  );
  // The last server must not compete with rsync for the CPU. Only the servers have the retained files and their list.
  const compare = ["-rq", "-x", "app-1.js", "-x", ".ciruela-retain", source];
  for (const server of cluster.started)
    await until(
      `server ${server} has ${label}`,
      () => spawnSync("diff", [...compare, cluster.imageOf(server, name)]).status === 0,
    );
  steps.push({ label, ciruela, rsync: await measure(rsyncCommand(source, name)) });
}

/** Runs the client with an empty home directory, as on a new CI runner. */
function runClient(command: string, ...args: readonly string[]): Promise<MeasuredCommand> {
  rmSync(cluster.path("home"), { recursive: true });
  mkdirSync(cluster.path("home"));
  return measure(...cluster.client(command, "-i", cluster.key.file, ...args));
}

async function measure(command: CommandLine, environment?: ProcessEnvironment): Promise<MeasuredCommand> {
  const before = tcpCounterOf(CLIENT_HOST, "ActiveOpens");
  const cost = costFromUsage(await runMeasured(command, environment));
  return { cost, connections: tcpCounterOf(CLIENT_HOST, "ActiveOpens") - before };
}
