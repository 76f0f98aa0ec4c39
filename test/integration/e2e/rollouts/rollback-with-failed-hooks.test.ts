/** Tests `history`, `diff`, `rollback` and `release` on a real server where the `after` hook fails for some versions. */
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import type { ProcessResult } from "../../../support/rig/child-processes.ts";
import {
  writeFileTree,
  parseJsonResult,
  ClusterRig,
  parseJsonRows,
} from "../../../support/rig/cluster-rig.ts";

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.164");
  rig.configure(1, [1]);
  const after = rig.script(`test ! -e ${rig.path("broken")}`);
  const settings = `keep-versions: 3\ncheck: [/bin/true]\nafter: [${after}]\n`;
  writeFileSync(join(rig.configOf(1), "server.yaml"), settings);
  await rig.start(1);
});
afterAll(() => rig.close());

/** Uploads one file to `/site/NAME`, making the `after` hook succeed or fail, and returns the image ID. */
async function upload(name: string, page: string, after: "done" | "failed"): Promise<string> {
  if (after === "failed") writeFileSync(rig.path("broken"), "");
  else rmSync(rig.path("broken"), { force: true });
  const source = writeFileTree(rig.path("source"), { page });
  const ended = await rig.sync("--replace", `${source}:/site/${name}`, "--json", rig.addressOf(1));
  expect(ended, ended.stdout).toMatchObject({ status: after === "done" ? 0 : 3 });
  return String(parseJsonResult(ended)["image"]);
}
const runClient = (name: string, ...args: readonly string[]): Promise<ProcessResult> =>
  rig.client([...args, "-d", `/site/${name}`, rig.addressOf(1)]);
const runSignedClient = (name: string, ...args: readonly string[]): Promise<ProcessResult> =>
  runClient(name, ...args, "-i", rig.keyFile);
const served = (name: string): string => readFileSync(join(rig.rootOf(1), name, "page"), "utf8");

test("rollback and release retry report hook results in JSON", async () => {
  await upload("json", "one", "done");
  const second = await upload("json", "two", "done");
  for (const args of [["rollback"], ["release", "retry", "--to", second]]) {
    const ended = await runSignedClient("json", ...args, "--json");
    const hooks = { check: "passed", after: "done" };
    expect(parseJsonRows(ended).filter(({ type }) => type === "received")).toMatchObject([{ hooks }]);
    expect(parseJsonResult(ended)).toMatchObject({ ok: true, uploads: [{ holders: [{ hooks }] }] });
  }
});

test("`history`, `diff` and `rollback` still find retained versions when the `after` hook failed for all of them", async () => {
  for (const page of ["1", "22", "333"]) await upload("broken", page, "failed");
  const versions = parseJsonRows(await runClient("broken", "history", "--json")).filter(
    ({ type }) => type === "version",
  );
  expect(versions.map(({ bytes }) => bytes)).toEqual([3, 2, undefined]);
  expect(await runClient("broken", "diff")).toMatchObject({
    status: 0,
    stdout: "content  /page  2 B -> 3 B\n",
  });
  expect(await runSignedClient("broken", "rollback")).toMatchObject({ status: 3 }); // The hook fails again.
  expect(served("broken")).toBe("22");
});

test("`rollback` from a healthy version to one whose `after` hook failed requires --to", async () => {
  const failed = await upload("fixed", "bad", "failed");
  await upload("fixed", "good", "done");
  const refused = await runSignedClient("fixed", "rollback", "--json");
  expect(parseJsonResult(refused)).toMatchObject({
    status: 3,
    reason: "no_such_version",
    message: expect.stringMatching(`retained.*--to ${failed}`),
  });
  expect(served("fixed")).toBe("good");
  expect(await runSignedClient("fixed", "rollback", "--to", failed)).toMatchObject({ status: 0 });
  expect(served("fixed")).toBe("bad");
});

test("rollback reports a version that it skips because its after hook failed", async () => {
  await upload("skip", "good", "done");
  const failed = await upload("skip", "bad", "failed");
  await upload("skip", "current", "done");
  const note = new RegExp(`skipped ${failed}.*\`after\` hook failed.*--to ${failed}`);
  expect((await runSignedClient("skip", "rollback", "--dry-run")).stderr).toMatch(note);
  expect((await runSignedClient("skip", "rollback")).stderr).toMatch(note);
  expect(served("skip")).toBe("good");
  expect((await runSignedClient("skip", "rollback", "--dry-run")).stderr).not.toContain("skipped");
});
