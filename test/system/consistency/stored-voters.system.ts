/** Checks that the databases and settings of a release with derived voters keep working after an upgrade. */
import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeAll, beforeEach, expect, test, vi } from "vitest";
import { build } from "../../support/ensure-built.ts";
import { until } from "../../support/rig/child-processes.ts";
import { ClusterRig, parseJsonRows } from "../../support/rig/cluster-rig.ts";
import { buildOldPrograms, Cluster, PATH } from "./cluster.ts";

vi.setConfig({ testTimeout: 400_000 });

let programs, rig, cluster, files;

beforeAll(async () => {
  await build();
  programs = await buildOldPrograms();
});
beforeEach(async () => {
  rig = await ClusterRig.create("127.0.146");
  files = ["counter"];
});
afterEach(() => rig.close());

const pin = (voters) => `voters: [${voters.map((server) => rig.addressOf(server)).join(", ")}]\n`;
const countEvents = (server, event) => rig.logOf(server).split(`"${event}"`).length - 1;

function writeSettings(text) {
  for (const server of cluster.servers) writeFileSync(join(rig.configOf(server), "server.yaml"), text);
}

/** Adds a file through `server`, and returns the causes of the warnings that the change was unguarded. */
async function patch(server, options) {
  files.push(`file-${files.length}`);
  const put = `${rig.path("source", "counter")}:/${files.at(-1)}`;
  const rows = parseJsonRows(await cluster.succeed(server, ["patch", "-d", PATH, "--put", put], options));
  for (const each of cluster.servers)
    await expect
      .poll(() => readdirSync(join(rig.rootOf(each), "current")).toSorted(), { timeout: 30_000 })
      .toEqual(files.toSorted());
  return rows.filter(({ reason }) => reason === "unguarded").map(({ cause }) => cause);
}

async function startOldCluster(count, voters, settings) {
  cluster = new Cluster(rig, count, { programs });
  if (settings !== undefined) writeSettings(settings);
  await cluster.startAndDeploy();
  await patch(1, { programs });
  await until("the voters are active", () =>
    voters.every((server) => countEvents(server, "voter_active") > 0),
  );
}

/** After each server's upgrade, the old client uses that server, and the new client uses the next one. */
async function upgradeInTurn(causes = []) {
  for (const server of cluster.servers) {
    await cluster.upgrade(server);
    expect(await patch(server, { programs })).toEqual(causes);
    expect(await patch((server % cluster.servers.length) + 1)).toEqual(causes);
  }
}

test.each([
  [1, "derived", [1]],
  [3, "derived", [1, 2, 3]],
  [4, "derived", [1, 2, 3, 4]],
  [2, "pinned", [1, 2]],
  [3, "pinned", [2]],
  [4, "pinned", [1, 2, 4]],
])("%i servers keep the %s voters %j, and get a cluster ID without a reset", async (count, kind, voters) => {
  await startOldCluster(count, voters, kind === "pinned" ? pin(voters) : undefined);
  await upgradeInTurn();
  await cluster.untilVotersAre(voters);
  expect(await patch(1, { programs })).toEqual([]);
  expect(cluster.servers.filter((server) => countEvents(server, "voters_forced") > 0)).toEqual([]);
});

test("servers that are upgraded all at once get a cluster ID without any client", async () => {
  await startOldCluster(3, [1, 2, 3]);
  const before = countEvents(1, "voters_changed");
  await Promise.all(cluster.servers.map((server) => cluster.upgrade(server)));
  await until("the epoch changes", () => countEvents(1, "voters_changed") > before, 90_000);
  await cluster.untilVotersAre([1, 2, 3]);
  expect(await patch(1)).toEqual([]);
});

test.each([2, 3])("two derived voters of originally %i stay unguarded until `voters init`", async (count) => {
  await startOldCluster(count, count === 3 ? [1, 2, 3] : []);
  if (count === 3) {
    const before = countEvents(1, "voter_active");
    await cluster.destroy(3);
    await until("the list has shrunk", () => countEvents(1, "voter_active") > before);
  }
  await upgradeInTurn(["two_voters"]);
  await cluster.changeVoters("init", 2);
  await cluster.untilVotersAre([1, 2]);
  expect([await patch(1), await patch(2, { programs })]).toEqual([[], []]);
});

test.each([
  ["before", "pinned"],
  ["before", "derived"],
  ["after", "pinned"],
  ["after", "derived"],
])("`force-voters` acts once if it is first read %s the upgrade, with %s voters", async (when, kind) => {
  await startOldCluster(3, [1, 2, 3]);
  await Promise.all([cluster.destroy(2), cluster.destroy(3)]);
  const { epoch } = JSON.parse(
    rig
      .logOf(1)
      .match(/^.*"voters_changed".*$/gm)
      .at(-1),
  );
  await rig.stop(1);
  writeSettings(`${kind === "pinned" ? pin([1]) : ""}force-voters: ${epoch}\n`);
  if (when === "before") {
    await cluster.start(1);
    await patch(1, { programs });
  }
  await cluster.upgrade(1);
  expect(await patch(1)).toEqual([]);
  const { cluster_id: id } = await cluster.untilVotersAre([1]);
  await upgradeInTurn();
  expect(await cluster.listVoters(1)).toMatchObject({ cluster_id: id });
  expect(countEvents(1, "voters_forced")).toBe(1);
});
