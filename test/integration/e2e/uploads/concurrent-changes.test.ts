/**
 * Tests concurrent changes to one path. The servers' `after` hook blocks until the test releases it, which keeps the
 * first command running.
 */
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { type ProcessResult, pause, until } from "../../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig } from "../../../support/rig/cluster-rig.ts";
import { EXPIRING_DEADLINE } from "../../../support/time-limits.ts";

const SERVERS = [1, 2, 3] as const;
/** Longer than the interval at which a waiting client polls the servers. */
const POLL_WAIT_MS = 2_500;

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.232");
  const log = `cat >> "$CIRUELA_DIR.changes"`;
  const after = rig.script(
    `${log}; while [ -e '${rig.path("hold")}' ]; do sleep 0.05; done; [ ! -e "$CIRUELA_DIR/bad" ]`,
  );
  for (const server of SERVERS) {
    rig.configure(server, SERVERS);
    writeFileSync(join(rig.configOf(server), "server.yaml"), `after: [${after}]\n`);
  }
  await Promise.all(SERVERS.map((server) => rig.start(server)));
  writeFileTree(rig.path("source"), { app: "v1", "app.bak": "v0", "guides/inner": "" });
  writeFileSync(rig.path("new"), "v2");
});
afterAll(() => rig.close());

const at = (server: number, name: string, file = ""): string => join(rig.rootOf(server), name, file);
const change = (command: string, name: string, args: string): Promise<ProcessResult> =>
  rig.client(rig.signed(command, "-d", `/site/${name}`, ...args.split(" "), rig.addressOf(1)));
const put = (file: string): string => `--put ${rig.path("new")}:/${file}`;
const blockHooks = (): void => writeFileSync(rig.path("hold"), "");
const releaseHooks = (): void => rmSync(rig.path("hold"));
const waitForFileOnAllServers = (name: string, file: string): Promise<unknown> =>
  until(`all servers have ${file}`, () => SERVERS.every((server) => existsSync(at(server, name, file))));

async function uploadInitialVersion(name: string): Promise<void> {
  const source = `${rig.path("source")}:/site/${name}`;
  expect(await rig.sync("--replace", source, "--confirm", "all", rig.addressOf(1))).toMatchObject({
    status: 0,
  });
}

test.each([
  ["redo", "--redo 3"],
  ["once", "--redo 0"],
  ["confirmed", "--redo 3 --confirm all"],
])(
  "`patch` succeeds without applying its change twice when another client deploys on top of it before it exits (%s)",
  async (name, more) => {
    await uploadInitialVersion(name);
    blockHooks();
    const first = change(
      "patch",
      name,
      `--remove /app.bak --rename /app:/app.bak ${put("app")} ${put("first")} ${more}`,
    );
    await waitForFileOnAllServers(name, "first");
    const second = change("put-file", name, `-s ${rig.path("new")} -f /second --redo 3`);
    await waitForFileOnAllServers(name, "second");
    releaseHooks();
    expect(await Promise.all([first, second])).toMatchObject([{ status: 0 }, { status: 0 }]);
    for (const server of SERVERS) expect(readFileSync(at(server, name, "app.bak"), "utf8")).toBe("v1");
  },
);

test("`put-file --redo` does not re-add a file that reached all servers and was then removed by another client", async () => {
  await uploadInitialVersion("removed");
  blockHooks();
  const first = change("put-file", "removed", `-s ${rig.path("new")} -f /first --redo 3`);
  await waitForFileOnAllServers("removed", "first");
  await pause(POLL_WAIT_MS);
  const second = change("patch", "removed", "--remove /first");
  await until("the file is removed on all servers", () =>
    SERVERS.every((server) => !existsSync(at(server, "removed", "first"))),
  );
  releaseHooks();
  expect(await Promise.all([first, second])).toMatchObject([{ status: 0 }, { status: 0 }]);
  expect(existsSync(at(1, "removed", "first"))).toBe(false);
});

test("the `after` hook's change list includes the changes of versions that arrived while an earlier run of the hook was busy", async () => {
  await uploadInitialVersion("skipped");
  const hookInputFile = `${at(1, "skipped")}.changes`;
  blockHooks();
  const all = [change("patch", "skipped", put("one"))];
  await until("the first hook is running", () => readFileSync(hookInputFile, "utf8").includes("/one"));
  await waitForFileOnAllServers("skipped", "one");
  rmSync(hookInputFile);
  all.push(change("patch", "skipped", `--remove /guides ${put("guides")} ${put("two")}`));
  await waitForFileOnAllServers("skipped", "two");
  all.push(change("patch", "skipped", `--remove /app ${put("app/inner")}`));
  await waitForFileOnAllServers("skipped", "app/inner");
  releaseHooks();
  expect(await Promise.all(all)).toMatchObject([{ status: 0 }, { status: 0 }, { status: 0 }]);
  const lines = ["added /app/inner", "added /guides", "added /two", "removed /app", "removed /guides/inner"];
  expect(readFileSync(hookInputFile, "utf8").trim().split("\n").toSorted()).toEqual(lines);
});

test("`patch` waits for a slow `after` hook and exits with status 75 when the hook fails", async () => {
  await uploadInitialVersion("failing");
  blockHooks();
  const patched = change("patch", "failing", put("bad"));
  await waitForFileOnAllServers("failing", "bad");
  await pause(POLL_WAIT_MS);
  releaseHooks();
  expect(await patched).toMatchObject({ status: 75, stderr: expect.stringContaining("`after`") });
});

test("a patch succeeds with two of three servers running, and fails with only one", async () => {
  await uploadInitialVersion("few");
  await rig.stop(3);
  expect(await change("patch", "few", put("two"))).toMatchObject({ status: 0 });
  await rig.stop(2);
  expect(await change("patch", "few", `${put("one")} --deadline ${EXPIRING_DEADLINE}`)).toMatchObject({
    status: 75,
  });
});
