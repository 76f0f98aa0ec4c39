/** Tests what the commands print about expiries, retries and cancellations, on two real servers. Each test has its own path. */
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { ClusterRig, parseJsonRows, writeFileTree } from "../../../support/rig/cluster-rig.ts";

let rig;

beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.240");
  const check = rig.script(`test ! -e "$1.\${CIRUELA_PATH##*/}"`);
  for (const server of [1, 2]) {
    rig.writeFiles(server, [1, 2], { site: {} });
    const config = rig.configOf(server);
    writeFileSync(join(config, "configs/site.yaml"), "auto-clean: true\nkeep-recent: 2 days\n", {
      flag: "a",
    });
    writeFileSync(
      join(config, "server.yaml"),
      `keep-versions: 3\ncheck: [${check}, ${rig.path(`fault${server}`)}]\nafter: [grep, -qv, broken, '{}/page']\n`,
    );
  }
  await rig.startAll(2);
});
afterAll(() => rig.close());

const run = (command, ...more) => rig.client(rig.signed(command, ...more, rig.addressOf(1)));
const sync = (name, text, ...more) =>
  run(
    "sync",
    "--replace",
    `${writeFileTree(rig.path(`${name}-${text}`), { page: text })}:/site/${name}`,
    "--confirm",
    "all",
    ...more,
  );
async function rowsOf(running, type) {
  const result = await running;
  expect(result.status, result.stdout + result.stderr).toBe(0);
  return parseJsonRows(result).filter((row) => row.type === type);
}
const warningsOf = async (running) => (await rowsOf(running, "warning")).map(({ reason }) => reason);

test.concurrent("commands and dry runs warn when a path starts or stops expiring, or may be cleaned up earlier", async () => {
  expect(await warningsOf(sync("shop", "one", "--json"))).toEqual([]);
  for (const more of [["--dry-run"], []])
    expect(await warningsOf(sync("shop", "two", "--json", "--expires", "1h", ...more))).toEqual([
      "permanent_replaced",
    ]);
  expect(await warningsOf(sync("shop", "three", "--json", "--expires", "7d"))).toEqual([
    "cleanup_before_expiry",
  ]);
  expect(await warningsOf(run("rollback", "-d", "/site/shop", "--json", "--dry-run"))).toEqual([
    "expiry_cancelled",
  ]);
  const change = run("put-file", "-d", "/site/shop", "-s", rig.path("shop-one/page"), "-f", "/new", "--json");
  expect(await warningsOf(change)).toContain("expiry_cancelled");
  // The path is now permanent, and the previous version is a preview.
  expect(await warningsOf(run("rollback", "-d", "/site/shop", "--json", "--dry-run"))).toEqual([
    "expiry_cancelled",
    "build_stays_live",
  ]);
  await rowsOf(run("delete", "-d", "/site/shop", "--json"));
  expect((await run("status", "-d", "/site/shop")).stderr).toContain("note: /site/shop was deleted at");
  const { stderr } = await sync("shop", "broken", "--expires", "1h");
  expect(stderr).toContain("the servers that serve this version remove /site/shop at");
});

test.concurrent("the log dates a stop when it was run, and lists a retry with the inherited message and expiry", async () => {
  await rowsOf(sync("log", "one", "--json"));
  writeFileSync(rig.path("fault2.log"), "");
  expect((await sync("log", "two", "--message", "Second", "--expires", "1h")).status).toBe(3);
  const stoppedAfter = Date.now();
  await rowsOf(run("release", "stop", "-d", "/site/log", "--json", "--confirm", "all"));
  rmSync(rig.path("fault2.log"));
  await rowsOf(run("release", "retry", "-d", "/site/log", "--json"));
  const events = await rowsOf(run("history", "-d", "/site/log", "--verify", "--json"), "event");
  expect(events.map(({ action }) => action)).toEqual(["retry", "rollback", "deploy", "deploy"]);
  expect(Date.parse(events[1].time)).toBeGreaterThanOrEqual(stoppedAfter);
  expect(events[2].record).toMatchObject({ message: "Second", expires: expect.any(String) });
  expect(events[0].record).toEqual(events[2].record);
});

test.concurrent("a failed rollout does not report the rejections of an earlier attempt at the same image", async () => {
  await rowsOf(sync("twice", "one", "--json"));
  const faults = [1, 2].map((server) => rig.path(`fault${server}.twice`));
  for (const fault of faults) writeFileSync(fault, "");
  expect((await sync("twice", "broken")).status).toBe(3);
  for (const fault of faults) rmSync(fault);
  const { stderr } = await sync("twice", "broken", "--canary", "1,all");
  expect(stderr).toContain("the after hook failed");
  expect(stderr).not.toContain("the check hook");
});
