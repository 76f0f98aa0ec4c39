/**
 * Takes a closed cluster behind one name through 3, 7 and 3 servers, a rolling restart with new addresses, and the
 * replacement of every server. Deployments and edits run throughout, and no operator changes the voters.
 * Requires root and the Debian packages `iproute2` and `util-linux`.
 */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../support/ensure-built.ts";
import { pause, type ProcessResult } from "../support/rig/child-processes.ts";
import { type JsonRow, parseJsonRows, writeFileTree } from "../support/rig/cluster-rig.ts";
import { FLEET_NAME, NamedFleet, requireSuccess } from "./rig/named-fleet.ts";

/** Well below the ten minutes after which a delisted address is forgotten anyway. */
const WAIT = { timeout: 150_000, interval: 2_000 };
const DEADLINE = ["--deadline", "60s"];
const LOOP_PAUSE_MS = 1_000;
/** Edits have their own path, because a deployment replaces all files of the project's. */
const EDITED_PATH = "/site/edited";

let fleet: NamedFleet;
let serial = 0;
const acknowledged = { deployment: 0, edits: [] as string[] };

beforeAll(async () => {
  await build();
  fleet = new NamedFleet();
  await fleet.initialise();
});
afterAll(() => fleet.close());

async function deploy(...options: readonly string[]): Promise<ProcessResult> {
  const number = ++serial;
  writeFileTree(join(fleet.home, "build"), { number: String(number) });
  const result = await fleet.client("sync", ...DEADLINE, ...options);
  if (result.status === 0) acknowledged.deployment = number;
  return result;
}

async function edit(): Promise<ProcessResult> {
  const name = `edit-${++serial}`;
  const result = await fleet.client("patch", ...DEADLINE, "-d", EDITED_PATH, "--put", `key.pub:/${name}`);
  if (result.status === 0) acknowledged.edits.push(name);
  expect.soft(result.stdout).not.toContain('"unguarded"');
  return result;
}

/** Runs a step while one client deploys and two compete to edit. Their commands may fail, but not all of them. */
async function underLoad(step: () => Promise<void>): Promise<void> {
  const ended = new AbortController();
  const loops = [deploy, edit, edit].map(async (command) => {
    const statuses = [];
    while (!ended.signal.aborted) {
      statuses.push((await command()).status);
      await pause(LOOP_PAUSE_MS);
    }
    return statuses;
  });
  await step().finally(() => ended.abort());
  const [deployments, ...edits] = await Promise.all(loops);
  expect(deployments).toContain(0);
  expect(edits.flat()).toContain(0);
}

/** Waits until `voterCount` of these servers vote, and `doctor` has no warning. */
async function untilSettled(servers: readonly number[], voterCount: number): Promise<void> {
  const listSeats = async () => {
    const rows = parseJsonRows(await fleet.client("voters", "list", "-d", "/site"));
    const seats = rows.find(({ type }) => type === "voters")?.["voters"] as readonly JsonRow[] | undefined;
    return seats?.map(({ machine_id: id, state }) => (servers.includes(Number(id)) ? state : "delisted"));
  };
  const voting = Array.from({ length: voterCount }, () => expect.stringMatching(/^(ready|fetching)$/));
  await expect.poll(listSeats, WAIT).toEqual(voting);
  const listFindings = async () =>
    parseJsonRows(await fleet.client("doctor")).filter(
      ({ type, status }) => type === "error" || status === "warning" || status === "failed",
    );
  await expect.poll(listFindings, WAIT).toEqual([]);
}

/** Checks the disks for every acknowledged change, and then that each command succeeds at its first attempt. */
async function expectHealthy(servers: readonly number[]): Promise<void> {
  for (const root of servers.map((server) => fleet.rootOf(server))) {
    await expect
      .poll(() => Number(readFileSync(join(root, "current/number"), "utf8")), WAIT)
      .toBeGreaterThanOrEqual(acknowledged.deployment);
    await expect
      .poll(() => readdirSync(join(root, "edited")), WAIT)
      .toEqual(expect.arrayContaining(acknowledged.edits));
  }
  requireSuccess(await edit());
  requireSuccess(await deploy());
  requireSuccess(await deploy("--confirm", "all"));
  requireSuccess(await fleet.client("doctor", "--strict"));
  const audited = parseJsonRows(requireSuccess(await fleet.client("audit"))).filter((row) => "state" in row);
  expect(audited.map(({ state }) => state)).toEqual(servers.map(() => "ok"));
}

async function changeFleet(
  servers: readonly number[],
  voterCount: number,
  change: () => Promise<void>,
): Promise<void> {
  await underLoad(async () => {
    await change();
    await untilSettled(servers, voterCount);
  });
  await expectHealthy(servers);
}

async function addServers(added: readonly number[], existing: readonly number[]): Promise<void> {
  await Promise.all(added.map((server) => fleet.start(server)));
  fleet.publish([...existing, ...added]);
}

async function removeServers(removed: readonly number[], remaining: readonly number[]): Promise<void> {
  fleet.publish(remaining);
  const addresses = removed.map((server) => fleet.addressOf(server)).join();
  requireSuccess(await fleet.client("safe-to-remove", "--deadline", "3min", addresses));
  await Promise.all(removed.map((server) => fleet.stop(server)));
}

test("loses no change and needs no operator while servers are added, removed, moved and replaced", async () => {
  const first = [1, 2, 3];
  await addServers(first, []);
  requireSuccess(await deploy());
  requireSuccess(await fleet.client("sync", ...DEADLINE, "--replace", `build:${EDITED_PATH}`, FLEET_NAME));
  await untilSettled(first, 3);
  await expectHealthy(first);

  const added = [4, 5, 6, 7];
  await changeFleet([...first, ...added], 5, () => addServers(added, first));

  const blue = [3, 6, 7];
  await changeFleet(blue, 3, () => removeServers([1, 2, 4, 5], blue));

  await changeFleet(blue, 3, async () => {
    for (const server of blue) {
      await fleet.stop(server);
      await fleet.start(server);
      fleet.publish(blue);
      await untilSettled(blue, 3);
    }
  });

  const green = [8, 9, 10];
  await changeFleet(green, 3, async () => {
    await addServers(green, blue);
    await removeServers(blue, green);
  });
  expect(fleet.logs()).not.toContain('"voters_forced"');
}, 1_800_000);
