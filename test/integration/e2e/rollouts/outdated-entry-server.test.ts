/** Runs commands through a server that is out of date because its check hook rejected the latest version. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { type ProcessResult, until } from "../../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig } from "../../../support/rig/cluster-rig.ts";

const SERVERS = [1, 2, 3, 4] as const;
const DEST = "/site/current";

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.199");
  const check = rig.script(
    `case "$CIRUELA_DIR" in */server-3/*) [ -e "${rig.path("fixed")}" ] || ! grep -q two page || ! cat other >> "${rig.path("refused")}";; esac`,
  );
  for (const server of SERVERS) {
    rig.configure(server, SERVERS);
    writeFileSync(join(rig.configOf(server), "server.yaml"), `check: [${check}]\nkeep-versions: 3\n`);
  }
  await Promise.all(SERVERS.map((server) => rig.start(server)));
  for (const [page, status] of [
    ["one", 0],
    ["two", 3],
  ] as const) {
    const source = writeFileTree(rig.path(page), { page, other: "x" });
    expect(await rig.sync("--replace", `${source}:${DEST}`, rig.addressOf(1))).toMatchObject({ status });
  }
});
afterAll(() => rig.close());

const contentsOnServers = (file: string): readonly string[] =>
  SERVERS.map((server) => readFileSync(join(rig.rootOf(server), "current", file), "utf8"));
const runViaOutdatedServer = (...args: readonly string[]): Promise<ProcessResult> =>
  rig.client([...rig.signed(args[0] ?? "", "-d", DEST), ...args.slice(1), rig.addressOf(3)]);

test("`put-file` modifies the newest version in the cluster even when the server on its command line has an older one", async () => {
  writeFileSync(rig.path("local"), "y");
  const ended = await runViaOutdatedServer("put-file", "-s", rig.path("local"), "-f", "/other");
  // The outdated server rejects the client's upload. It fetches the version from its peers instead, so its check hook
  // may run after the command has exited.
  const reason = expect.stringMatching(/check_refused|replace_doesnt_match_index/);
  expect(ended, ended.stderr).toMatchObject({ status: 3, stderr: reason });
  expect([contentsOnServers("page"), contentsOnServers("other")]).toEqual([
    ["two", "two", "one", "two"],
    ["y", "y", "x", "y"],
  ]);
  await until("the check hook of server 3 has rejected the change", () =>
    readFileSync(rig.path("refused"), "utf8").includes("y"),
  );
});

test("`release retry` installs a previously rejected version once the check hook passes, without a new upload", async () => {
  writeFileSync(rig.path("fixed"), "");
  const ended = await rig.client([...rig.signed("release", "retry", "-d", DEST), rig.addressOf(3)]);
  expect(ended, ended.stderr).toMatchObject({ status: 0 });
  expect(contentsOnServers("page")).toEqual(["two", "two", "two", "two"]);
  expect(await rig.page(3)).toMatchObject({ problems: [] });
});
