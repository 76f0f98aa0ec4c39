/**
 * Tests `history`, `diff` and `rollback` on real servers that retain old versions.
 *
 * @module-tag ci
 */
import { readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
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

const SERVERS = [1, 2, 3] as const;
const DEST = "/site/current";

let rig: ClusterRig;
const images: string[] = [];
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.153");
  for (const server of SERVERS) {
    rig.configure(server, SERVERS);
    // Server 3 retains no versions, so a rollback makes it fetch the old version from its peers.
    if (server !== 3) writeFileSync(join(rig.configOf(server), "server.yaml"), "keep-versions: 3\n");
  }
  await Promise.all(SERVERS.map((server) => rig.start(server)));
  for (const files of [
    { page: "one", same: "x" },
    { page: "two", same: "x", more: "22" },
    { page: "three", same: "x" },
  ]) {
    const ended = await upload(files);
    expect(ended, ended.stderr).toMatchObject({ status: 0 });
    images.push(String(parseJsonResult(ended)["image"]));
  }
});
afterAll(() => rig.close());

const upload = (files: Record<string, string>): Promise<ProcessResult> => {
  const source = rig.path("source");
  rmSync(source, { recursive: true, force: true });
  return rig.sync("--replace", `${writeFileTree(source, files)}:${DEST}`, "--json", rig.addressOf(1));
};
const runReadCommand = (command: string, ...more: readonly string[]): Promise<ProcessResult> =>
  rig.client([command, "-d", DEST, ...more, rig.addressOf(1)]);
const rollback = (...more: readonly string[]): Promise<ProcessResult> =>
  rig.client([...rig.signed("rollback", "-d", DEST), ...more, rig.addressOf(1)]);
const page = (server: number): string => join(rig.rootOf(server, "site"), "current", "page");
const pages = (): readonly string[] => SERVERS.map((server) => readFileSync(page(server), "utf8"));

test("`history` lists each version with its signing key and the number of files added, changed and removed", async () => {
  const ended = await runReadCommand("history", "--json");
  expect(ended, ended.stderr).toMatchObject({ status: 0 });
  const rows = parseJsonRows(ended).filter(({ type }) => type === "version");
  expect(rows).toMatchObject([
    { image: images[2], present: true, servers: 3, added: 0, changed: 1, removed: 1, bytes: 5 },
    { image: images[1], present: false, servers: 2, added: 1, changed: 1, removed: 0, bytes: 5 },
    { image: images[0], present: false, servers: 2 },
  ]);
  for (const { key } of rows) expect(key).toMatch(/^ssh-ed25519 /);
  expect((await runReadCommand("history")).stdout).toContain(`${images[2]}  present  signed 20`);
});

test("diff lists the files that differ between two versions", async () => {
  expect((await runReadCommand("diff")).stdout).toBe("removed  /more  2 B\ncontent  /page  3 B -> 5 B\n");
  const [first = "", second = ""] = images;
  const named = await runReadCommand("diff", "--from", first.slice(0, 8), "--to", second.slice(0, 8));
  expect(named.stdout).toBe("content  /page  3 B -> 3 B\nadded  /more  2 B\n");
  expect(await runReadCommand("diff", "--to", "0000")).toMatchObject({ status: 66 });
});

test("rollback restores the previous version on every server, with newer modification times", async () => {
  const before = statSync(page(1)).mtimeMs;
  const dryRun = await rollback("--dry-run");
  expect(dryRun, dryRun.stderr).toMatchObject({
    status: 0,
    stdout: "content  /page  5 B -> 3 B\nadded  /more  2 B\n",
  });
  expect(pages()).toEqual(["three", "three", "three"]);
  const ended = await rollback("--confirm", "all");
  expect(ended, ended.stderr).toMatchObject({ status: 0 });
  expect(ended.stderr).toContain(`back to ${images[1]}`);
  expect(pages()).toEqual(["two", "two", "two"]);
  expect(statSync(page(1)).mtimeMs).toBeGreaterThan(before);
});

test("`rollback --to` restores an older version after the servers restart, and does nothing when given the current version", {
  tags: "full",
}, async () => {
  for (const server of SERVERS) await rig.stop(server);
  await Promise.all(SERVERS.map((server) => rig.start(server)));
  const [first = "", second = ""] = images;
  const again = await rollback("--to", second.slice(0, 12));
  expect(again, again.stderr).toMatchObject({ status: 0 });
  expect(again.stderr).toContain("nothing to do");
  const ended = await rollback("--to", first.slice(0, 12), "--json");
  expect(ended, ended.stderr).toMatchObject({ status: 0 });
  expect(parseJsonResult(ended)).toMatchObject({ ok: true, image: first, bytes: 0 });
  expect(pages()).toEqual(["one", "one", "one"]);
  expect(await rollback("--to", "0000")).toMatchObject({ status: 3 });
});
