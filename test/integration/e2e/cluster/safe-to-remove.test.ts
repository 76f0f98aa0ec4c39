/** Retires one of two servers of a closed cluster with `ciruela safe-to-remove`. */
import { expect, onTestFinished, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { configureClosedMode } from "../../../support/rig/closed-mode.ts";
import { ClusterRig, parseJsonRows, writeFileTree } from "../../../support/rig/cluster-rig.ts";

test("succeeds only once a running server is delisted and has no seat", async () => {
  await build();
  const rig = await ClusterRig.create("127.0.187");
  onTestFinished(() => rig.close());
  const siteKey = rig.newKey("site-key");
  const keys = { masterKeys: [rig.key.publicLine], namedKeys: { site: [siteKey.publicLine] } };
  const start = (server: number, peers: readonly number[]) => {
    rig.writeFiles(server, peers, { site: { more: "upload-keys: [site]\n" }, other: {} }, keys);
    configureClosedMode(rig.configOf(server));
    return rig.start(server);
  };
  const run = async (command: string, ...words: readonly string[]) => {
    const result = await rig.client(rig.signed(command, ...words));
    expect(result.status, result.stderr).toBe(0);
    return result.stdout;
  };
  const [old, kept] = [rig.addressOf(1), rig.addressOf(2)];
  const check = async (key = rig.key) => {
    const result = await rig.client(["safe-to-remove", "-i", key.file, "--json", "-t", "0s", old, kept]);
    return [result.status, ...parseJsonRows(result).flatMap((row) => row["kind"] ?? [])];
  };
  await Promise.all([start(1, [1, 2]), start(2, [1, 2])]);
  const source = writeFileTree(rig.path("source"), { file: "content" });
  await run("sync", "--confirm=2", `--replace=${source}:/site/a`, `--replace=${source}:/site/b`, old);
  await run("voters", "init", "-d", "/site", old, kept);
  expect(await check()).toEqual([75, "listed", "voter"]);

  await run("voters", "remove", "-d", "/site", old, kept);
  await rig.stop(2);
  await start(2, [2]);
  await run("delete", "-d", "/site/b", kept);
  expect(await run("safe-to-remove", "-t", "50s", old)).toBe(`It is safe to remove ${old}.\n`);
  expect(await check(siteKey)).toEqual([77]);

  await rig.stop(1);
  expect(await check()).toEqual([75, "unreachable"]);
});

test("the only voter hands over its seat although it was down when it was delisted", async () => {
  await build();
  const rig = await ClusterRig.create("127.0.187");
  onTestFinished(() => rig.close());
  const start = (server, peers) => {
    rig.configure(server, peers);
    configureClosedMode(rig.configOf(server));
    return rig.start(server);
  };
  const run = async (...words) => expect(await rig.client(rig.signed(...words))).toMatchObject({ status: 0 });
  const [old, kept] = [rig.addressOf(1), rig.addressOf(2)];
  const source = writeFileTree(rig.path("source"), { file: "content" });
  const put = (name, host) => run("put-file", "-d", "/site/a", "-s", `${source}/file`, "-f", name, host);
  await start(1, [1]);
  await run("sync", `--replace=${source}:/site/a`, old);
  await put("/before", old);
  await start(2, [1, 2]);
  await until("the new server has the version", () => rig.logOf(2).includes('"download_done"'));
  await Promise.all([rig.stop(1), rig.stop(2)]);
  await Promise.all([start(1, [2]), start(2, [2])]);
  await run("safe-to-remove", "-t", "40s", old, kept);
  await rig.stop(1);
  await put("/after", kept);
});
