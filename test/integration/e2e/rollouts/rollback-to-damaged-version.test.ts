/** A single real server rolls back to a retained version that another process has modified. */
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import type { ProcessResult } from "../../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig, parseJsonRows } from "../../../support/rig/cluster-rig.ts";

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.124");
  rig.configure(1, [1]);
  writeFileSync(join(rig.configOf(1), "server.yaml"), "keep-versions: 3\n");
  await rig.start(1);
});
afterAll(() => rig.close());

const site = (...names: readonly string[]): string => join(rig.rootOf(1, "site"), ...names);
const rollback = (name: string, ...more: readonly string[]): Promise<ProcessResult> =>
  rig.client([...rig.signed("rollback", "-d", `/site/${name}`), ...more, rig.addressOf(1)]);

async function uploadTwoVersions(name: string): Promise<void> {
  for (const version of ["one", "two"]) {
    const source = writeFileTree(rig.path(`${name}-${version}`), { page: `${name} ${version}`, same: name });
    const ended = await rig.sync("--replace", `${source}:/site/${name}`, rig.addressOf(1));
    expect(ended, ended.stderr).toMatchObject({ status: 0 });
  }
}

test("`rollback` restores the original file modes when chmod has changed them in the retained version", async () => {
  await uploadTwoVersions("modes");
  execFileSync("chmod", ["-R", "g+w", site()]);
  const ended = await rollback("modes", "-t", "60s");
  expect(ended, ended.stderr).toMatchObject({ status: 0 });
  expect(readFileSync(site("modes", "page"), "utf8")).toBe("modes one");
  expect(statSync(site("modes", "page")).mode & 0o777).toBe(0o644);
});

test("fails a rollback when a retained file is missing, names the server and file, and keeps the current version", async () => {
  await uploadTwoVersions("lost");
  for (const tree of readdirSync(site()).filter((name) => name.startsWith(".tmp.lost.")))
    rmSync(site(tree, "page"), { force: true });
  const cause =
    "no source for the file page: it is damaged or missing in the version that this server has retained";

  const json = await rollback("lost", "-t", "60s", "--json");
  expect(json.status).toBe(3);
  expect(parseJsonRows(json).find(({ type }) => type === "aborted")).toMatchObject({
    reason: "cluster_abort_no_file_source",
    detail: expect.stringContaining(cause),
  });

  const text = await rollback("lost", "-t", "60s");
  expect(text.status).toBe(3);
  const last = text.stderr.trimEnd().split("\n").at(-1);
  expect(last).toContain(rig.addressOf(1));
  expect(last).toContain(cause);
  expect(readFileSync(site("lost", "page"), "utf8")).toBe("lost two");
});
