/** A retired key can no longer upload, but new servers still accept the images that it signed before its retirement. */
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { ClusterRig } from "../../../support/rig/cluster-rig.ts";

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.53");
});
afterAll(() => rig.close());

const DAY_MS = 86_400_000;
const dayOf = (ms: number): string => new Date(ms).toISOString().slice(0, 10).replaceAll("-", "");

/** Removes a server's master key. If a date is given, lists the key as retired from that date. */
function retire(server: number, expiryDate: string | null): void {
  writeFileSync(rig.path(`server-${server}/config/master.key`), "");
  if (expiryDate === null) return;
  const directory = rig.path(`server-${server}/config/retired-keys`);
  mkdirSync(directory, { recursive: true });
  writeFileSync(`${directory}/master.key`, `expiry-time="${expiryDate}Z" ${rig.publicKey}\n`);
}

test("a new server replicates an image signed before its key was retired, but only while that key is still in the key file", async () => {
  for (const each of [1, 2, 3, 4]) rig.configure(each, [1, 2, 3, 4]);
  await rig.start(1);
  mkdirSync(rig.path("source"));
  writeFileSync(rig.path("source/file"), "1");
  const upload = (name: string) =>
    rig.sync("--append", `${rig.path("source")}:/site/${name}`, rig.addressOf(1));
  expect((await upload("old")).status).toBe(0);

  // Today's date would mean the past midnight.
  const tomorrow = dayOf(Date.now() + DAY_MS);
  mkdirSync(rig.path("server-1/config/retired-keys"));
  await rig.changeKeys(1, "retired-keys/master.key", `expiry-time="${tomorrow}Z" ${rig.publicKey}\n`);
  await rig.changeKeys(1, "master.key", "");
  expect((await upload("new")).status).toBe(3);
  retire(2, tomorrow);
  retire(3, dayOf(Date.now() - DAY_MS));
  retire(4, null);
  await Promise.all([2, 3, 4].map((each) => rig.start(each)));
  await until("the new server has the image", () => existsSync(rig.rootOf(2, "site/old/file")));
  for (const each of [3, 4]) {
    await until("the other servers reject the image", () => rig.logOf(each).includes("upload-keys of site"));
    expect(existsSync(rig.rootOf(each, "site/old"))).toBe(false);
  }
});
