/** Tests feature negotiation between servers and clients that support different sets of optional protocol features. */
import { existsSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { FEATURES } from "../../../../kernel/core/features/feature.ts";
import { build } from "../../../support/ensure-built.ts";
import { collectOutput, until } from "../../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig, parseJsonRows } from "../../../support/rig/cluster-rig.ts";

const DISABLE_ALL_FEATURES = FEATURES.flatMap((feature) => ["--disable-feature", feature]);

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.97");
  for (const server of [1, 2]) rig.configure(server, [1, 2]);
  await Promise.all([rig.start(1), rig.start(2, ...DISABLE_ALL_FEATURES)]);
});
afterAll(() => rig.close());

test("lists a server's features on its status page, along with the peers whose features differ", async () => {
  const pageOf = async (server: number) =>
    (await rig.page(server)) as { peers: { other_features: unknown[] } };
  await until(
    "the servers have learnt each other's features",
    async () =>
      (await pageOf(1)).peers.other_features.length + (await pageOf(2)).peers.other_features.length === 2,
  );
  const other = (server: number, features: readonly string[]) => ({
    other_features: [{ addr: `${rig.addressOf(server)}:${rig.port}`, name: rig.addressOf(server), features }],
  });
  expect(await pageOf(1)).toMatchObject({ features: FEATURES, peers: other(2, []) });
  expect(await pageOf(2)).toMatchObject({ features: [], peers: other(1, FEATURES) });
});

test("`status` prints one line that lists the protocol features that each server is missing", async () => {
  const ended = await rig.client(["status", rig.addressOf(1)]);
  const lines = ended.stderr.split("\n").filter((line) => line.includes("servers differ in features"));
  const missing = FEATURES.toSorted().map((name) => String.raw`n2 \(\S+\) without ${name}`);
  expect(lines).toEqual([
    expect.stringMatching(new RegExp(`: ${missing.join("; ")}: run the same release on every server`)),
  ]);
  expect(parseJsonRows(await rig.client(["status", "--json", rig.addressOf(1)]))).toContainEqual(
    expect.objectContaining({
      reason: "features_differ",
      features: Object.fromEntries(FEATURES.map((name) => [name, [expect.any(String)]])),
    }),
  );
});

test.each([
  ["with", []],
  ["without", DISABLE_ALL_FEATURES],
])("a client %s optional features can upload through either server", async (name, options) => {
  const source = writeFileTree(rig.path(name), { file: name, "other/file": "content" });
  const args = ["--append", `${source}:/site/${name}`, "--confirm", "all"];
  for (const [at, server] of [1, 2].entries()) {
    const ended = await rig.client([
      ...options,
      ...rig.signed("sync", ...args.with(1, `${source}:/site/${name}${at}`), rig.addressOf(server)),
    ]);
    expect(ended, ended.stderr).toMatchObject({ status: 0 });
  }
});

test("--disable-feature rejects an unknown name and lists the valid ones", async () => {
  const ended = await rig.client(["--disable-feature", "wings", "status", rig.addressOf(1)]);
  expect(ended).toMatchObject({ status: 64, stderr: expect.stringContaining(FEATURES.join(", ")) });
});

test("`delete` names a server without records, and proceeds only if the user allows that", async () => {
  const source = writeFileTree(rig.path("deleted"), { file: "content" });
  const run = (command: string, ...more: string[]) =>
    rig.client(rig.signed(command, ...more, rig.addressOf(1)));
  const holders = () => [1, 2].filter((server) => existsSync(rig.rootOf(server, "site/deleted")));
  await run("sync", "--replace", `${source}:/site/deleted`, "--confirm", "all");
  const refused = await run("delete", "-d", "/site/deleted");
  expect(refused.stderr).toContain(`${rig.addressOf(2)} does not support records`);
  expect(holders()).toEqual([1, 2]);
  const allowed = await run("delete", "-d", "/site/deleted", "--allow-older-servers");
  expect(allowed).toMatchObject({
    status: 0,
    stderr: expect.stringContaining("remove the path by hand on n2"),
  });
  expect(holders()).toEqual([2]);
});

test("`status` and `doctor` name the server that kept the deleted path, not the one that deleted it", async () => {
  const results = await Promise.all([
    rig.client(["status", "-d", "/site/deleted", rig.addressOf(1)]),
    collectOutput(rig.spawnAtTerminal(["status", rig.addressOf(1)])),
    rig.client(rig.signed("doctor", rig.addressOf(1))),
  ]);
  for (const { stdout, stderr } of results) {
    const output = (stdout + stderr).replaceAll(/\s+/g, " ");
    expect(output).toContain(
      "n2 does not support records, and still serves the deleted or expired /site/deleted",
    );
    expect(output).not.toContain("newest version");
  }
});

test("`delete` does not guarantee that a stopped server will apply the deletion", async () => {
  await rig.stop(2);
  expect(await rig.client(rig.signed("delete", "-d", "/site/deleted", rig.addressOf(1)))).toMatchObject({
    status: 0,
    stderr: expect.stringContaining("unless its release is too old for deletions"),
  });
});
