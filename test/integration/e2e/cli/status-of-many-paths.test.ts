/** Runs `ciruela status` against one real server that has many paths, and then loses the state file of one. */
import { rmSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { ClusterRig, parseJsonRows, writeFileTree } from "../../../support/rig/cluster-rig.ts";

const PATHS = 34;
let rig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.249");
  await rig.startAll(1);
  const source = writeFileTree(rig.path("source"), { page: "text" });
  const uploads = Array.from({ length: PATHS }, (_, at) => ["--replace", `${source}:/site/p${at}`]);
  const sent = await rig.sync(...uploads.flat(), "--message", "Preview", rig.addressOf(1));
  if (sent.status !== 0) throw new Error(sent.stderr);
});
afterAll(() => rig.close());

const status = (...args) => rig.client(["status", ...args, rig.addressOf(1)]);

test("the table has the details of every version", async () => {
  expect((await status("--concise")).stdout.match(/Preview$/gm)).toHaveLength(PATHS);
});

test("does not report a path as absent while its files have no state file", async () => {
  await rig.stop(1);
  for (const suffix of ["state", "floor"]) rmSync(`${rig.dbOf(1)}/signatures/site/p0.${suffix}`);
  await rig.start(1);
  await expect
    .poll(async () => parseJsonRows(await status("-d", "/site/p0", "--json")))
    .toContainEqual(expect.objectContaining({ type: "server", state: "unknown" }));
  expect((await status("--plain")).stderr).toMatch(/^warning: .*state of \/site\/p0: /m);
});
