/** Builds the last release, and adds a snapshot of its stored data. Run it after adding a commit to `RELEASES`. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../support/rig/child-processes.ts";
import { writeFileTree } from "../../support/rig/cluster-rig.ts";
import { buildRelease, RELEASES } from "../interop/harness/build-old-release.ts";
import { createServer, SNAPSHOTS } from "./snapshot.ts";

const DESCRIBED_PATHS = [
  "/site/edited",
  "/site/retained",
  "/prod/current",
  "/site/deleted",
  "/site/preview",
  "/app/code",
];

const release = RELEASES.at(-1) ?? "";
const built = await buildRelease(release);
if (!built.ok) throw new Error(built.why);
const { version } = JSON.parse(readFileSync(join(built.programs, "../../package.json"), "utf8"));
const { rig, configure, spawnClient, run, start, describePaths, pack } = await createServer(
  built.programs,
  0,
);
try {
  configure({ "download-rate": "100kB" });
  await start();
  for (const page of ["first", "second", "rejected", "failed"])
    writeFileTree(rig.path(page), { page, [`assets/${page}.js`]: page });
  await storeVersionsAndRecords();
  await storeKeptBuilds();
  await run("sync --replace rejected:/app/rejected", { status: 3 });
  await run("sync --replace failed:/app/failed", { status: 3 });
  const paths = await describePaths(DESCRIBED_PATHS);
  await stopDuringHookAndUpload();
  writeFileSync(join(SNAPSHOTS, `${version}.json`), `${JSON.stringify({ release, paths }, null, 2)}\n`);
  pack(join(SNAPSHOTS, `${version}.tar.gz`));
} finally {
  await rig.close();
}

async function storeVersionsAndRecords(): Promise<void> {
  for (const page of ["first", "second"]) {
    const image = (await run(`sync --replace ${page}:/site/edited --message ${page}`)).at(-1)?.["image"];
    await run(`sync --replace ${page}:/site/retained --retain /assets/`);
    await run(`approve -d /prod/current --version ${String(image)}`, { key: "approver" });
    await run("promote --from /site/edited --to /prod/current");
  }
  await run("put-file -d /site/edited -s first/page -f /copy");
  await run("sync --replace first:/site/deleted");
  await run("delete -d /site/deleted --message Moved");
  await run("sync --replace first:/site/preview --expires 1h");
}

/** The changes exceed `keep-versions`, so the first version remains only because it is the previous build. */
async function storeKeptBuilds(): Promise<void> {
  for (const page of ["first", "second"]) await run(`sync --replace ${page}:/app/code --message ${page}`);
  for (const name of ["a", "b", "c"]) await run(`put-file -d /app/code -s first/page -f /${name}`);
}

async function stopDuringHookAndUpload(): Promise<void> {
  writeFileSync(rig.path("hold"), "");
  const clients = [spawnClient("sync --replace first:/app/pending")];
  await until("the hook runs", () => readFileSync(rig.path("hook-runs"), "utf8").includes("/app/pending"));
  const before = await rig.bytesOf(1, "fetched");
  clients.push(spawnClient("sync --replace large:/site/unfinished"));
  await until("a block has arrived", async () => (await rig.bytesOf(1, "fetched")) > before);
  for (const client of clients) client.kill("SIGKILL");
  await rig.stop(1);
}
