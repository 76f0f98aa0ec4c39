/**
 * Tests a check hook that writes to a file of the new version. Unchanged files are hard links, so the write also
 * corrupts the live version.
 */
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig } from "../../../support/rig/cluster-rig.ts";

const SERVERS = [1, 2] as const;

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.152");
  const check = rig.script(
    `[ ! -e writes ] || printf LINE | dd of=same.log conv=notrunc; exit "$(cat status)"`,
  );
  for (const server of SERVERS) {
    rig.configure(server, SERVERS);
    if (server === 1) writeFileSync(join(rig.configOf(server), "server.yaml"), `check: [${check}]\n`);
  }
  await Promise.all(SERVERS.map((server) => rig.start(server)));
});
afterAll(() => rig.close());

const upload = (files: Record<string, string>) => {
  const source = rig.path("source");
  rmSync(source, { recursive: true, force: true });
  writeFileTree(source, { "same.log": "line", status: "0", ...files });
  return rig.sync("--replace", `${source}:/site/current`, "--early-timeout", "1s", rig.addressOf(1));
};
const fileOf = (server: number, name: string): string =>
  readFileSync(join(rig.rootOf(server, "site"), "current", name), "utf8");

test.each(["0", "1"])(
  "repairs from peers a file that the check hook modified (hook exit status %s)",
  async (status) => {
    const first = await upload({ version: `before ${status}` });
    expect(first, first.stderr).toMatchObject({ status: 0 });
    const second = await upload({ version: `after ${status}`, writes: "", status });
    expect(second.stderr).toContain("check_changed");
    expect(second.stderr).toContain("the hook modified the version's files (same.log)");
    await until("the file is repaired", () => fileOf(1, "same.log") === "line");
    expect([fileOf(1, "version"), fileOf(2, "version")]).toEqual([`before ${status}`, `after ${status}`]);
    await until("no problem is left", async () => !JSON.stringify(await rig.page(1)).includes("damage of"));
  },
);
