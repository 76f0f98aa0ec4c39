/**
 * At startup, a server detects whether its previous run shut down cleanly, and whether the clock has gone back since
 * then.
 *
 * @module-tag ci
 */
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { ClusterRig } from "../../../support/rig/cluster-rig.ts";

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.34");
  rig.configure(1, [1]);
});
afterAll(() => rig.close());

/** Returns true if the running server logged at startup that its previous run did not shut down cleanly. */
async function loggedUncleanShutdown(): Promise<boolean> {
  await until("the server has finished recovery", () => rig.logOf(1).includes('"recovered"'));
  return rig.logOf(1).includes('"last_run_cut"');
}

const clockProblem = async (): Promise<string | undefined> => {
  const { problems } = (await rig.page(1)) as { problems: { about: string; what: string }[] };
  return problems.find(({ about }) => about === "clock")?.what;
};

test("a server scrubs its images immediately at startup when the previous run left no clean-shutdown marker", async () => {
  await rig.start(1);
  const source = rig.path("source");
  mkdirSync(source);
  writeFileSync(`${source}/file`, "a");
  expect((await rig.sync("--replace", `${source}:/site/app`, rig.addressOf(1))).status).toBe(0);
  expect(await rig.stop(1)).toBe(0);
  const marker = rig.path("server-1/db/clean");
  expect(existsSync(marker)).toBe(true);
  await rig.start(1);
  expect([await loggedUncleanShutdown(), existsSync(marker)]).toEqual([false, false]);
  await rig.stop(1, "SIGKILL");
  expect(existsSync(marker)).toBe(false);
  await rig.start(1);
  expect(await loggedUncleanShutdown()).toBe(true);
  writeFileSync(`${rig.rootOf(1)}/app/file`, "b");
  await rig.stop(1, "SIGKILL");
  await rig.start(1);
  await until("the damage is found", async () => rig.logOf(1).includes('"image_damaged"'));
  await rig.stop(1);
});

test("reports a problem when the clock is earlier than it was during the previous run", {
  tags: "full",
}, async () => {
  const file = rig.path("offset");
  writeFileSync(file, String(3_600_000));
  await rig.start(1, "--override-clock", file);
  await rig.stop(1);
  await rig.start(1);
  expect(await clockProblem()).toMatch(
    /^the clock is 3\d\d\d s behind this server's last run: auto-clean is paused/,
  );
  await rig.stop(1);
});
