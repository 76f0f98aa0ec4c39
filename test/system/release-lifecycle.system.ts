/**
 * Simulates two weeks of releases on five real servers: a pipeline deploys versions, some of which fail, and an
 * operator intervenes with a different key. After each step, the servers, the history and the dashboard must agree.
 */
import type { ChildProcess } from "node:child_process";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { parseServersResponse } from "../../adapters/daemon/dashboard/browser/model/response-parser.ts";
import { createClusterState } from "../../adapters/daemon/dashboard/browser/model/cluster-state.ts";
import { formatHoldReason } from "../../adapters/daemon/dashboard/browser/components/format.ts";
import { build } from "../support/ensure-built.ts";
import { type ProcessResult, collectOutput, until } from "../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig, parseJsonRows } from "../support/rig/cluster-rig.ts";
import type { UploadKeyPair } from "../support/rig/server-processes.ts";

const SERVERS = [1, 2, 3, 4, 5] as const;
const DEST = "/site/current";
/** A client must exit within this time after its release is stopped. */
const CLIENT_EXIT_TIMEOUT_MS = 5_000;

let rig: ClusterRig;
let operator: UploadKeyPair;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.198");
  operator = rig.newKey("operator");
  const check = rig.script(`
    [ ! -e broken ] || { echo "line 3: unexpected }"; exit 1; }
    while [ -e "${rig.path("hold")}" ]; do sleep 0.05; done
  `);
  const after = rig.script('[ ! -e awkward ] || { echo "no such unit"; exit 3; }');
  for (const server of SERVERS) {
    const keys = { masterKeys: [rig.publicKey, operator.publicLine] };
    rig.writeFiles(server, SERVERS, { site: {} }, keys);
    const settings = `check: [${check}]\nafter: [${after}]\nkeep-versions: 9\n`;
    writeFileSync(join(rig.configOf(server), "server.yaml"), settings);
  }
  await Promise.all(SERVERS.map((server) => rig.start(server)));
}, 60_000);
afterAll(() => rig.close());

function setCheckBlocked(isBlocked: boolean): void {
  if (isBlocked) writeFileSync(rig.path("hold"), "");
  else rmSync(rig.path("hold"));
}

/** Starts a deployment as the pipeline would. `others` lists extra files, which can make a hook fail. */
function startDeploy(version: string, others: Record<string, string> = {}, canary = false): ChildProcess {
  const source = writeFileTree(rig.path(`build-${version}`), { version, ...others });
  const more = canary ? ["--canary", "1,all"] : [];
  return rig.spawnClient(rig.signed("sync", "--replace", `${source}:${DEST}`, ...more, rig.addressOf(1)));
}

async function deploy(...args: Parameters<typeof startDeploy>): Promise<ProcessResult> {
  return collectOutput(startDeploy(...args));
}

function runAsOperator(server: number, ...args: readonly string[]): Promise<ProcessResult> {
  const [command = "", ...more] = args;
  return rig.client([command, ...more, "-i", operator.file, "-d", DEST, rig.addressOf(server)]);
}

const liveVersionOn = (server: number): string =>
  readFileSync(join(rig.rootOf(server), "current", "version"), "utf8");

async function dashboardStateOf(server: number) {
  const cluster = createClusterState();
  cluster.take(parseServersResponse(await rig.page(server, `/servers/?viewer=test&path=${DEST}`)));
  return cluster.spreadOf(DEST);
}

/**
 * Images that were live on all servers. Any other image must be marked as rolled back, so a rollback never selects it.
 */
const goodImages = new Set<unknown>();

/** Checks that every server serves `version`, and that the history and the dashboard agree. */
async function expectLiveEverywhere(version: string): Promise<void> {
  await until(`all show ${version}`, () => SERVERS.every((server) => liveVersionOn(server) === version));
  const history = await rig.client(["history", "--json", "-d", DEST, rig.addressOf(3)]);
  const rows = parseJsonRows(history).filter(({ type }) => type === "version");
  const present = rows.filter((row) => row["present"]);
  expect(present, history.stdout).toMatchObject([{ servers: SERVERS.length, taken_back: false }]);
  const image = present[0]?.["image"];
  goodImages.add(image);
  for (const row of rows)
    expect([row["image"], row["taken_back"]]).toEqual([row["image"], !goodImages.has(row["image"])]);
  for (const server of [1, 5])
    await until(`the page of server ${server} shows ${version} on all servers`, async () => {
      const spread = await dashboardStateOf(server);
      return spread.image === image && spread.holders.length === SERVERS.length;
    });
}

/** Waits until every server has downloaded all blocks of the pending version. */
async function waitForAllBlocks(): Promise<void> {
  const isComplete = async (server: number): Promise<boolean> => {
    const page = (await rig.page(server, "/downloading/")) as Record<string, Record<string, unknown>>;
    return page[DEST]?.["missing_blocks"] === 0;
  };
  await until("all servers have the version", async () =>
    (await Promise.all(SERVERS.map(isComplete))).every((is) => is),
  );
}

test("servers, history and dashboard agree through a series of deploys, failures and rollbacks", async () => {
  expect(await deploy("one")).toMatchObject({ status: 0 });
  await expectLiveEverywhere("one");
  expect(await deploy("two", {}, true)).toMatchObject({ status: 0 });
  await expectLiveEverywhere("two");

  // The `check` hook rejects this version, so it never goes live on any server.
  const refused = await deploy("three", { broken: "" }, true);
  expect(refused).toMatchObject({ status: 3, stderr: expect.stringContaining("unexpected }") });
  await expectLiveEverywhere("two");

  // This version goes live on the canary server, and then its `after` hook fails.
  const failed = await deploy("four", { awkward: "" }, true);
  expect(failed).toMatchObject({ status: 3, stderr: expect.stringContaining("no such unit") });
  await expectLiveEverywhere("two");

  // An operator rolls back through another server. The rollback skips both failed versions.
  expect(await runAsOperator(4, "rollback")).toMatchObject({ status: 0 });
  await expectLiveEverywhere("one");
  const [newest] = parseJsonRows(await rig.client(["history", "--json", "-d", DEST, rig.addressOf(2)]));
  expect(newest).toMatchObject({ key_comment: "operator", published_key_comment: "key" });

  // When the pipeline job is cancelled, the client reports that the upload will continue, and the servers finish it.
  setCheckBlocked(true);
  const job = startDeploy("five");
  const cancelled = collectOutput(job);
  await waitForAllBlocks();
  // Wait for the client to poll the servers, which it does once a second.
  await new Promise((done) => setTimeout(done, 1_500));
  job.kill("SIGTERM");
  expect((await cancelled).stderr).toMatch(
    /have all blocks of .* continues without this client; to cancel it, run `ciruela release stop/,
  );
  setCheckBlocked(false);
  await expectLiveEverywhere("five");

  // Stop a canary release while the first server's `check` hook is still running. The client must exit promptly with
  // the reason.
  setCheckBlocked(true);
  const canaryDeploy = collectOutput(startDeploy("six", {}, true));
  await waitForAllBlocks();
  await until("the page shows what the servers are waiting for", async () =>
    formatHoldReason((await dashboardStateOf(5)).hold).startsWith("canary rollout, step 1 of 2: waiting for"),
  );
  const status = await rig.client(["status", "-d", DEST, rig.addressOf(1)]);
  expect(status.stdout).toMatch(/downloading .*\(canary rollout, step 1 of 2: waiting for /);
  const stopped = await runAsOperator(3, "release", "stop");
  expect(stopped, stopped.stderr).toMatchObject({ status: 0 });
  const since = performance.now();
  expect(await canaryDeploy).toMatchObject({ status: 3, stderr: expect.stringContaining("taken_back") });
  expect(performance.now() - since).toBeLessThan(CLIENT_EXIT_TIMEOUT_MS);
  setCheckBlocked(false);
  await expectLiveEverywhere("five");
  expect(await runAsOperator(3, "release", "stop")).toMatchObject({
    status: 3,
    stderr: expect.stringContaining("nothing to stop"),
  });

  // Retry the stopped release from the servers' own copy, without the machine that built it.
  const again = await runAsOperator(2, "release", "retry");
  expect(again, again.stderr).toMatchObject({ status: 0 });
  await expectLiveEverywhere("six");

  expect(await runAsOperator(5, "rollback")).toMatchObject({ status: 0 });
  await expectLiveEverywhere("five");
  expect(await deploy("seven")).toMatchObject({ status: 0 });
  await expectLiveEverywhere("seven");
}, 120_000);
