/**
 * Checks that the current version stays readable and editable while the upload of a newer version is stalled or has
 * been killed.
 */
import type { ChildProcess } from "node:child_process";
import { randomBytes } from "node:crypto";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig } from "../../../support/rig/cluster-rig.ts";

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.77");
  await rig.startAll(2);
});
afterAll(() => rig.close());

const DIRECTORY = ["-d", "/site/current"];

/** Starts uploading a large new version, and returns the client process once server 2 is downloading it. */
async function startLargeUpload(name: string): Promise<ChildProcess> {
  const source = writeFileTree(rig.path(name), { small: "" });
  writeFileSync(`${source}/large`, randomBytes(60_000_000));
  const uploader = rig.spawnClient(
    rig.signed("sync", "--replace", `${source}:/site/current`, rig.addressOf(1)),
  );
  const isDownloading = async (): Promise<boolean> =>
    Object.keys((await rig.page(2, "/downloading/")) as object).length > 0;
  await until("the new version is downloading", isDownloading);
  return uploader;
}

test("the current version stays readable while a newer upload is stalled, and `put-file` waits for that upload to finish", async () => {
  const first = writeFileTree(rig.path("first"), { "flags.json": "{}" });
  expect((await rig.sync("--replace", `${first}:/site/current`, rig.addressOf(1))).status).toBe(0);
  const uploader = await startLargeUpload("second");
  uploader.kill("SIGSTOP"); // Simulates a stalled connection.
  for (const server of [1, 2]) {
    const host = rig.addressOf(server);
    const read = await rig.client(["cat", ...DIRECTORY, "-f", "/flags.json", host]);
    expect(read, read.stderr).toMatchObject({ status: 0, stdout: "{}" });
    expect(read.stderr).toContain("the servers are downloading a newer version");
    const listed = await rig.client(["status", ...DIRECTORY, host]);
    expect(listed.stdout).toMatch(/complete[^]*downloading/);
  }
  const pendingPut = rig.client(
    rig.signed("put-file", ...DIRECTORY, "-s", `${first}/flags.json`, "-f", "/more.json", rig.addressOf(1)),
  );
  uploader.kill("SIGCONT");
  const put = await pendingPut;
  expect(put, put.stderr).toMatchObject({ status: 0 });
  expect(readdirSync(`${rig.rootOf(1)}/current`).toSorted()).toEqual(["large", "more.json", "small"]);
});

test("warns about the stalled download, and patches the current version, when the uploader of a newer version has been killed", async () => {
  const first = writeFileTree(rig.path("third"), { "flags.json": "{}" });
  expect((await rig.sync("--replace", `${first}:/site/current`, rig.addressOf(1))).status).toBe(0);
  const uploader = await startLargeUpload("fourth");
  uploader.kill("SIGKILL");
  const outputOf = async (...args: readonly string[]): Promise<string> =>
    (await rig.client([...args, ...DIRECTORY, rig.addressOf(1)])).stdout;
  await until("`status` warns", async () =>
    (await outputOf("status", "--json")).includes('"download_stalled"'),
  );
  const warning = /WARN +data +no reachable server has all of .*release stop -d \/site\/current/s;
  await until("`doctor` warns", async () => warning.test(await outputOf("doctor")));
  const change = rig.signed("patch", ...DIRECTORY, "--set-exec", "/flags.json", rig.addressOf(2));
  const changed = await rig.client(change);
  expect(changed, changed.stderr).toMatchObject({ status: 0 });
  expect(readFileSync(`${rig.rootOf(1)}/current/flags.json`, "utf8")).toBe("{}");
});
