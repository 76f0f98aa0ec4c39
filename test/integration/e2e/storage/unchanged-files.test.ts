/** Checks that a real server does not read unchanged files, even after a restart, and still repairs an edited one. */
import { randomBytes } from "node:crypto";
import { mkdirSync, readFileSync, statSync, utimesSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { bytesReadBy } from "../../../bench/harness/process-usage.ts";
import { build } from "../../../support/ensure-built.ts";
import { ClusterRig } from "../../../support/rig/cluster-rig.ts";

const FILE_BYTES = 1024 * 1024;
const FILES = 24;

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.218");
  rig.configure(1, [1]);
  await rig.start(1);
});
afterAll(() => rig.close());

test("an update after a restart reads only a file that was edited by hand, and replaces it", async () => {
  const source = rig.path("source");
  mkdirSync(source);
  for (let file = 0; file < FILES; file++) writeFileSync(`${source}/${file}`, randomBytes(FILE_BYTES));
  async function deploy(version: string): Promise<void> {
    writeFileSync(`${source}/version`, version);
    const sent = await rig.sync("--replace", `${source}:/site/a`, rig.addressOf(1));
    expect(sent.status, sent.stderr).toBe(0);
  }
  await deploy("first");
  await deploy("second");
  await rig.stop(1);
  const edited = `${rig.rootOf(1)}/a/3`;
  const { atime, mtime } = statSync(edited);
  writeFileSync(edited, "edited", { flag: "r+" });
  utimesSync(edited, atime, mtime);
  await rig.start(1);
  const before = bytesReadBy(rig.pidOf(1));
  await deploy("third");
  // The server also reads the code of any storage thread that it starts.
  expect(bytesReadBy(rig.pidOf(1)) - before).toBeLessThan((FILES * FILE_BYTES) / 2);
  expect(readFileSync(edited).equals(readFileSync(`${source}/3`))).toBe(true);
});
