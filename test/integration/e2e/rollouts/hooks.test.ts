/** Tests the operator's `check` and `after` hooks, which run before and after the atomic switch, on real servers. */
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { until } from "../../../support/rig/child-processes.ts";
import {
  writeFileTree,
  parseJsonResult,
  ClusterRig,
  parseJsonRows,
} from "../../../support/rig/cluster-rig.ts";

const SERVERS = [1, 2, 3, 4] as const;
const WITH_HOOKS = [1, 2, 3] as const;

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.147");
  const check = rig.script(`
    cd "$CIRUELA_DIR" || exit 9
    echo "$CIRUELA_PATH $CIRUELA_EVENT"
    [ ! -e broken ] || { echo "line 3: unexpected }"; exit 1; }
  `);
  const after = rig.script(`
    { echo "$CIRUELA_IMAGE $CIRUELA_OLD_IMAGE $1"; cat; } >> "$CIRUELA_DIR/../../log"
    [ ! -e awkward ] || { echo "no such unit"; exit 3; }
  `);
  for (const server of SERVERS) {
    rig.configure(server, SERVERS);
    if (server !== 4)
      writeFileSync(
        join(rig.configOf(server), "server.yaml"),
        `check: [${check}]\nafter: [${after}, {}]\nhook-timeout: 50s\n`,
      );
  }
  await Promise.all(SERVERS.map((server) => rig.start(server)));
});
afterAll(() => rig.close());

const DEST = "/site/current";
const hookLogOf = (server: number): string => join(rig.rootOf(server, "site"), "..", "log");
const upload = (files: Record<string, string>, ...more: readonly string[]) => {
  const source = rig.path("source");
  rmSync(source, { recursive: true, force: true });
  return rig.sync("--replace", `${writeFileTree(source, files)}:${DEST}`, ...more, rig.addressOf(1));
};
const pageOn = (server: number): string =>
  readFileSync(join(rig.rootOf(server, "site"), "current", "page"), "utf8");

test("installs each version that passes the check hook, and runs the after hook once with the list of changes", async () => {
  const first = await upload({ page: "one", old: "x" }, "--json");
  expect(first, first.stderr + first.stdout).toMatchObject({ status: 0 });
  const second = await upload({ page: "two", "new one": "x" }, "--json");
  expect(second, second.stderr + second.stdout).toMatchObject({ status: 0 });
  const images = [first, second].map((ended) => String(parseJsonResult(ended)["image"]));
  for (const server of WITH_HOOKS) {
    const directory = join(rig.rootOf(server, "site"), "current");
    expect(readFileSync(hookLogOf(server), "utf8")).toBe(
      [
        `${images[0]}  ${directory}`,
        "added /old",
        "added /page",
        `${images[1]} ${images[0]} ${directory}`,
        "removed /old",
        "changed /page",
        "added /new\\x20one",
        "",
      ].join("\n"),
    );
  }
  expect(existsSync(hookLogOf(4))).toBe(false);
  const [upload2] = parseJsonResult(second)["uploads"] as { holders: { hooks: unknown }[] }[];
  const hookResults = upload2?.holders.map(({ hooks }) => hooks);
  expect(hookResults).toHaveLength(4);
  expect(hookResults).toContainEqual(null);
  expect(hookResults).toContainEqual({ check: "passed", after: "done", how: "", output: "" });
});

test("never serves a version that the check hook rejects, and prints the hook's output on the client", async () => {
  const ended = await upload({ page: "three", broken: "x" }, "--early-timeout", "3s");
  expect(ended.status).toBe(3);
  expect(ended.stderr).toContain("check_refused");
  expect(ended.stderr).toContain("exit code 1");
  expect(ended.stderr).toContain("    line 3: unexpected }");
  for (const server of WITH_HOOKS) expect(pageOn(server)).toBe("two");
  const rows = parseJsonRows(await upload({ page: "three", broken: "x" }, "--json", "--early-timeout", "3s"));
  const aborted = rows.filter(({ type }) => type === "aborted");
  expect(new Set(aborted.map((row) => row["machine_id"])).size).toBe(3); // One rejection is relayed by another server.
  expect(aborted[0]).toMatchObject({
    reason: "check_refused",
    hooks: { check: "refused", after: null, how: "exit code 1" },
  });
  await until("the status page reports the rejection", async () =>
    JSON.stringify(await rig.page(2)).includes("hooks of /site/current"),
  );
});

test("a version stays live when its `after` hook fails, and the client exits with status 3", async () => {
  const ended = await upload({ page: "four", awkward: "x" }, "--json");
  expect(ended.status, ended.stdout).toBe(3);
  expect(parseJsonResult(ended)).toMatchObject({ reason: "hook" });
  for (const server of SERVERS) expect(pageOn(server)).toBe("four");
  const { stdout } = await rig.client(["status", "-d", DEST, rig.addressOf(4)]);
  expect(stdout.match(/the `after` hook failed for/g)).toHaveLength(WITH_HOOKS.length);
});
