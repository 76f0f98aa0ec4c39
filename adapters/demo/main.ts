/**
 * The `npm start` demo: deploys a real directory over real sockets to three servers, and to a fourth that joins late.
 * All files live in one temporary directory, which is removed on exit.
 */
import {
  appendFileSync,
  closeSync,
  cpSync,
  existsSync,
  fstatSync,
  openSync,
  readFileSync,
  statSync,
} from "node:fs";
import { basename, join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { type DemoCluster, createDemoCluster } from "./local-cluster.ts";
import { isManualEntry } from "./manual-files.ts";
import { digestTree } from "./tree-digest.ts";
import { tryOr } from "../process/io/os-error.ts";
import { asObject } from "../../kernel/boundary/status/json-values.ts";
import { stringFieldOf } from "../../kernel/boundary/status/status-page-parser.ts";

const CATCH_UP_MS_MAX = 60_000;
const DEFAULT_SOURCE = fileURLToPath(new URL("../../../docs", import.meta.url)); // This package's own documentation.
const USAGE = `Usage: npm start [-- [--once] [DIRECTORY]]

Starts three servers on 127.0.0.1, 127.0.0.2 and 127.0.0.3, and deploys DIRECTORY
(by default, this project's docs) to them. A fourth server then joins and catches
up, and a second deployment shows that the switch between versions is atomic.

The cluster runs until you press Ctrl-C. With --once, or without a terminal, the
demo exits when it has finished.
`;

type TimingRow = { readonly what: string; readonly ms: number; readonly note: string };

async function main(args: readonly string[]): Promise<number> {
  const once = args.includes("--once") || !process.stdout.isTTY;
  const [sourceArgument, ...more] = args.filter((each) => each !== "--once");
  if (sourceArgument === "--help" || sourceArgument === "-h") {
    process.stdout.write(USAGE);
    return 0;
  }
  if (more.length > 0 || (sourceArgument?.startsWith("-") ?? false)) {
    process.stderr.write(`npm start: unexpected argument ${more[0] ?? sourceArgument}\n${USAGE}`);
    return 64;
  }
  const source = resolve(sourceArgument ?? DEFAULT_SOURCE);
  if (!existsSync(source) || !statSync(source).isDirectory()) {
    process.stderr.write(`npm start: ${source} is not a directory: specify an existing directory\n`);
    return 64;
  }
  const cluster = await createDemoCluster(4);
  const interrupted = new Promise<void>((done) => {
    process.once("SIGINT", () => done());
    process.once("SIGTERM", () => done());
  });
  try {
    const succeeded = await Promise.race([runDemo(cluster, source, once), interrupted.then(() => null)]);
    if (succeeded === null) return 130;
    if (!succeeded) return 1;
    if (!once) {
      printLine("\nThe cluster keeps running until you press Ctrl-C.");
      await interrupted;
    }
    return 0;
  } finally {
    await cluster.close();
  }
}

function printLine(line: string): void {
  process.stdout.write(`${line}\n`);
}

/** Runs every step of the demo. Returns false if any check fails. */
async function runDemo(cluster: DemoCluster, original: string, once: boolean): Promise<boolean> {
  const rows: TimingRow[] = [];
  const timed = async <T>(what: string, note: string, run: () => Promise<T>): Promise<T> => {
    const start = performance.now();
    const value = await run();
    rows.push({ what, ms: performance.now() - start, note });
    return value;
  };
  const source = join(cluster.directory, "source");
  const filter = (path: string): boolean => original !== DEFAULT_SOURCE || isManualEntry(path);
  cpSync(original, source, { recursive: true, verbatimSymlinks: true, filter });
  const tree = digestTree(source);
  const upload = [
    "sync",
    "--concise", // A person reads this output, even through a pipe.
    "-i",
    cluster.keyFile,
    "--replace",
    `${source}:/site/current`,
    cluster.addressOf(1),
  ];

  printLine(`Starting three servers on 127.0.0.1, 127.0.0.2 and 127.0.0.3, port ${cluster.port}.`);
  await timed("Start three servers", "", () => Promise.all([1, 2, 3].map((each) => cluster.start(each))));

  printLine(`\n$ ciruela sync --replace ${basename(original)}:/site/current 127.0.0.1\n`);
  const note = `${tree.files} files, ${tree.bytes} bytes`;
  const status = await timed("Deploy to three servers", note, () => cluster.client(upload, "stdout"));
  if (status !== 0) return fail(`the deployment failed with exit status ${status}`);
  if (!equalEverywhere(cluster, [1, 2, 3], tree.digest))
    return fail("the files on a server differ from the source");
  printLine("\nVerified: all three servers have the same files as the source.");

  printLine("\nThe client has exited. Starting a fourth, empty server that no other server lists.");
  const caughtUp = await timed("Fourth server catches up", "downloaded from its peers", async () => {
    await cluster.start(4);
    return waitFor(() => hasTree(cluster, 4, tree.digest));
  });
  if (!caughtUp) return fail("the fourth server did not catch up");

  printLine("\nChanging one file and deploying again, while a reader continuously reads the directory.");
  appendFileSync(join(source, "CHANGED.txt"), `changed\n`);
  const changed = digestTree(source);
  const reader = startReader(join(cluster.siteOf(1), "current"), [tree.digest, changed.digest]);
  const again = await timed("Deploy the change", "unchanged files are hard-linked", () =>
    cluster.client(upload, "ignore"),
  );
  if (again !== 0) return fail(`the second deployment failed with exit status ${again}`);
  await timed("Fourth server gets the change", "it polls its peers, because they do not list it", () =>
    waitFor(() => equalEverywhere(cluster, [1, 2, 3, 4], changed.digest)),
  );
  const read = await reader.stop();
  if (!equalEverywhere(cluster, [1, 2, 3, 4], changed.digest))
    return fail("a server does not have the new version");
  if (read.torn > 0) return fail(`${read.torn} reads saw a mixture of the two versions`);
  printLine(
    `Verified: each of ${read.reads} reads saw either the old version or the new one, never a mixture.\n`,
  );

  printTable(rows);
  await printServers(cluster);
  printNextSteps(cluster, source, once);
  return true;
}

function fail(what: string): false {
  process.stderr.write(`\nnpm start: ${what}\n`);
  return false;
}

function hasTree(cluster: DemoCluster, number: number, digest: string): boolean {
  const path = join(cluster.siteOf(number), "current");
  // The tree may be replaced while we read it; the caller retries.
  return tryOr(false, () => existsSync(path) && digestTree(path).digest === digest);
}

function equalEverywhere(cluster: DemoCluster, numbers: readonly number[], digest: string): boolean {
  return numbers.every((number) => hasTree(cluster, number, digest));
}

async function waitFor(condition: () => boolean): Promise<boolean> {
  const deadline = performance.now() + CATCH_UP_MS_MAX;
  while (!condition()) {
    if (performance.now() > deadline) return false;
    await sleep(50);
  }
  return true;
}

type ReadCounts = { reads: number; torn: number };

/**
 * Reads the directory in a loop, each time through a single descriptor as an application would, and counts torn reads.
 */
function startReader(path: string, digests: readonly string[]): { stop(): Promise<ReadCounts> } {
  const counts: ReadCounts = { reads: 0, torn: 0 };
  const stopped = new AbortController();
  const loop = (async () => {
    while (!stopped.signal.aborted) {
      const version = readOnce(path);
      if (version !== null) counts.reads += 1;
      if (version !== null && !digests.includes(version)) counts.torn += 1;
      await sleep(1);
    }
  })();
  return {
    async stop() {
      stopped.abort();
      await loop;
      return counts;
    },
  };
}

/** Returns the tree's digest, or null if the read took so long that the server deleted that version meanwhile. */
function readOnce(path: string): string | null {
  const fd = openSync(path, "r");
  try {
    return digestTree(`/proc/self/fd/${fd}/.`).digest;
  } catch (error) {
    if (statSync(path).ino !== fstatSync(fd).ino) return null;
    throw error;
  } finally {
    closeSync(fd);
  }
}

function printTable(rows: readonly TimingRow[]): void {
  const width = Math.max(...rows.map(({ what }) => what.length));
  for (const { what, ms, note } of rows) {
    const seconds = `${(ms / 1000).toFixed(2)} s`;
    printLine(`${what.padEnd(width)}  ${seconds.padStart(8)}  ${note}`.trimEnd());
  }
}

async function printServers(cluster: DemoCluster): Promise<void> {
  printLine("");
  for (const number of [1, 2, 3, 4]) {
    const response = await fetch(`http://${cluster.addressOf(number)}:${cluster.port}/list-dir/site`);
    const image = stringFieldOf(asObject(await response.json())["current"], "image") ?? "nothing";
    printLine(`${cluster.addressOf(number)}  /site/current  ${image}`);
  }
}

function printNextSteps(cluster: DemoCluster, source: string, once: boolean): void {
  const file = join(cluster.siteOf(1), "current", "CHANGED.txt");
  printLine(`\nApplications read ordinary files: ${file} contains "${readFileSync(file, "utf8").trim()}".`);
  if (once) {
    printLine("\nNext, run `npm start` in a terminal to keep the cluster running, or try:");
    printLine("  npm start -- DIRECTORY         deploy your own directory");
    printLine("  npx --no-install ciruela help  list the client's commands");
    printLine("  npm run sim -- --seed 1        simulate network partitions and power failures");
    return;
  }
  printLine("\nTry these commands in another terminal:");
  printLine(`  echo hello > ${join(source, "hello.txt")}`);
  printLine(
    `  npx --no-install ciruela --port ${cluster.port} sync -i ${cluster.keyFile} --replace ${source}:/site/current 127.0.0.1`,
  );
  printLine(`  cat ${join(cluster.siteOf(3), "current", "hello.txt")}`);
  printLine(`  npx --no-install ciruela --port ${cluster.port} status 127.0.0.1`);
  printLine(`\nThe dashboard is at http://127.0.0.1:${cluster.port}/`);
}

main(process.argv.slice(2)).then(
  (status) => {
    process.exitCode = status;
  },
  (error: unknown) => {
    process.stderr.write(`npm start: ${error instanceof Error ? error.message : String(error)}\n`);
    process.exitCode = 70;
  },
);
