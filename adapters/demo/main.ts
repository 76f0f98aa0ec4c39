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
import { fileURLToPath } from "node:url";
import { type Cluster, createCluster, pause } from "./cluster.ts";
import { readTree } from "./tree.ts";

const CATCH_UP_MS_MAX = 60_000;
const DEFAULT_SOURCE = fileURLToPath(new URL("../../../docs", import.meta.url)); // This package's own documentation.
const USAGE = `Usage: npm start [-- [--once] [DIRECTORY]]

Starts three servers on 127.0.0.1, 127.0.0.2 and 127.0.0.3, and deploys DIRECTORY
(by default, this project's docs) to them. A fourth server then joins and catches
up, and a second deployment shows that the switch between versions is atomic.

The cluster runs until you press Ctrl-C. With --once, or without a terminal, the
demo exits when it has finished.
`;

type Row = { readonly what: string; readonly ms: number; readonly note: string };

async function main(args: readonly string[]): Promise<number> {
  const once = args.includes("--once") || !process.stdout.isTTY;
  const [named, ...more] = args.filter((each) => each !== "--once");
  if (named === "--help" || named === "-h") {
    process.stdout.write(USAGE);
    return 0;
  }
  if (more.length > 0 || (named?.startsWith("-") ?? false)) {
    process.stderr.write(`npm start: unexpected argument ${more[0] ?? named}\n${USAGE}`);
    return 64;
  }
  const source = resolve(named ?? DEFAULT_SOURCE);
  if (!existsSync(source) || !statSync(source).isDirectory()) {
    process.stderr.write(`npm start: ${source} is not a directory: specify an existing directory\n`);
    return 64;
  }
  const cluster = await createCluster(4);
  const interrupted = new Promise<void>((done) => {
    process.once("SIGINT", () => done());
    process.once("SIGTERM", () => done());
  });
  try {
    const shown = await Promise.race([show(cluster, source, once), interrupted.then(() => null)]);
    if (shown === null) return 130;
    if (!shown) return 1;
    if (!once) {
      say("\nThe cluster keeps running until you press Ctrl-C.");
      await interrupted;
    }
    return 0;
  } finally {
    await cluster.close();
  }
}

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}

/** Runs every step of the demo. Returns false if any check fails. */
async function show(cluster: Cluster, original: string, once: boolean): Promise<boolean> {
  const rows: Row[] = [];
  const timed = async <T>(what: string, note: string, run: () => Promise<T>): Promise<T> => {
    const start = performance.now();
    const value = await run();
    rows.push({ what, ms: performance.now() - start, note });
    return value;
  };
  const source = join(cluster.directory, "source");
  cpSync(original, source, { recursive: true, verbatimSymlinks: true });
  const tree = readTree(source);
  const upload = [
    "sync",
    "-i",
    cluster.keyFile,
    "--replace",
    `${source}:/site/current`,
    cluster.addressOf(1),
  ];

  say(`Starting three servers on 127.0.0.1, 127.0.0.2 and 127.0.0.3, port ${cluster.port}.`);
  await timed("Start three servers", "", () => Promise.all([1, 2, 3].map((each) => cluster.start(each))));

  say(`\n$ ciruela sync --replace ${basename(original)}:/site/current 127.0.0.1\n`);
  const note = `${tree.files} files, ${tree.bytes} bytes`;
  const status = await timed("Deploy to three servers", note, () => cluster.client(upload, "inherit"));
  if (status !== 0) return complain(`the deployment failed with exit status ${status}`);
  if (!equalEverywhere(cluster, [1, 2, 3], tree.digest))
    return complain("the files on a server differ from the source");
  say("\nVerified: all three servers have the same files as the source.");

  say("\nThe client has exited. Starting a fourth, empty server that no other server lists.");
  const caught = await timed("Fourth server catches up", "downloaded from its peers", async () => {
    await cluster.start(4);
    return waitFor(() => hasTree(cluster, 4, tree.digest));
  });
  if (!caught) return complain("the fourth server did not catch up");

  say("\nChanging one file and deploying again, while a reader continuously reads the directory.");
  appendFileSync(join(source, "CHANGED.txt"), `changed\n`);
  const changed = readTree(source);
  const reader = startReader(join(cluster.siteOf(1), "current"), [tree.digest, changed.digest]);
  const again = await timed("Deploy the change", "unchanged files are hard-linked", () =>
    cluster.client(upload, "ignore"),
  );
  if (again !== 0) return complain(`the second deployment failed with exit status ${again}`);
  await timed("Fourth server gets the change", "it polls its peers, because they do not list it", () =>
    waitFor(() => equalEverywhere(cluster, [1, 2, 3, 4], changed.digest)),
  );
  const read = await reader.stop();
  if (!equalEverywhere(cluster, [1, 2, 3, 4], changed.digest))
    return complain("a server does not have the new version");
  if (read.torn > 0) return complain(`${read.torn} reads saw a mixture of the two versions`);
  say(`Verified: each of ${read.reads} reads saw either the old version or the new one, never a mixture.\n`);

  printTable(rows);
  await printServers(cluster);
  printNext(cluster, source, once);
  return true;
}

function complain(what: string): false {
  process.stderr.write(`\nnpm start: ${what}\n`);
  return false;
}

function hasTree(cluster: Cluster, number: number, digest: string): boolean {
  const path = join(cluster.siteOf(number), "current");
  try {
    return existsSync(path) && readTree(path).digest === digest;
  } catch {
    return false; // The tree was replaced while we read it; the caller retries.
  }
}

function equalEverywhere(cluster: Cluster, numbers: readonly number[], digest: string): boolean {
  return numbers.every((number) => hasTree(cluster, number, digest));
}

async function waitFor(holds: () => boolean): Promise<boolean> {
  const deadline = performance.now() + CATCH_UP_MS_MAX;
  while (!holds()) {
    if (performance.now() > deadline) return false;
    await pause(50);
  }
  return true;
}

type Reads = { reads: number; torn: number };

/**
 * Reads the directory in a loop, each time through a single descriptor as an application would, and counts torn reads.
 */
function startReader(path: string, digests: readonly string[]): { stop(): Promise<Reads> } {
  const counts: Reads = { reads: 0, torn: 0 };
  const stopped = new AbortController();
  const loop = (async () => {
    while (!stopped.signal.aborted) {
      const version = readOnce(path);
      if (version !== null) counts.reads += 1;
      if (version !== null && !digests.includes(version)) counts.torn += 1;
      await pause(1);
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
    return readTree(`/proc/self/fd/${fd}/.`).digest;
  } catch (error) {
    if (statSync(path).ino !== fstatSync(fd).ino) return null;
    throw error;
  } finally {
    closeSync(fd);
  }
}

function printTable(rows: readonly Row[]): void {
  const width = Math.max(...rows.map(({ what }) => what.length));
  for (const { what, ms, note } of rows) {
    const seconds = `${(ms / 1000).toFixed(2)} s`;
    say(`${what.padEnd(width)}  ${seconds.padStart(8)}  ${note}`.trimEnd());
  }
}

async function printServers(cluster: Cluster): Promise<void> {
  say("");
  for (const number of [1, 2, 3, 4]) {
    const answer = await fetch(`http://${cluster.addressOf(number)}:${cluster.port}/list-dir/site`);
    const page: unknown = await answer.json();
    const current = typeof page === "object" && page !== null && "current" in page ? page.current : null;
    const image =
      typeof current === "object" && current !== null && "image" in current
        ? String(current.image)
        : "nothing";
    say(`${cluster.addressOf(number)}  /site/current  ${image}`);
  }
}

function printNext(cluster: Cluster, source: string, once: boolean): void {
  const file = join(cluster.siteOf(1), "current", "CHANGED.txt");
  say(`\nApplications read ordinary files: ${file} contains "${readFileSync(file, "utf8").trim()}".`);
  if (once) {
    say("\nNext, run `npm start` in a terminal to keep the cluster running, or try:");
    say("  npm start -- DIRECTORY      deploy your own directory");
    say("  npx ciruela help            list the client's commands");
    say("  npm run sim -- --seed 1     simulate network partitions and power failures");
    return;
  }
  say("\nTry these commands in another terminal:");
  say(`  echo hello > ${join(source, "hello.txt")}`);
  say(
    `  npx ciruela --port ${cluster.port} sync -i ${cluster.keyFile} --replace ${source}:/site/current 127.0.0.1`,
  );
  say(`  cat ${join(cluster.siteOf(3), "current", "hello.txt")}`);
  say(`  npx ciruela --port ${cluster.port} status 127.0.0.1`);
  say(`\nThe dashboard is at http://127.0.0.1:${cluster.port}/`);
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
