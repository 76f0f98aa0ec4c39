/** Tests conditional changes on real servers while voters stop, lose their databases and are replaced. */
import { execFileSync } from "node:child_process";
import { cpSync, existsSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { configureClosedMode } from "../../../support/rig/closed-mode.ts";
import {
  ClusterRig,
  parseJsonResult,
  parseJsonRows,
  writeFileTree,
} from "../../../support/rig/cluster-rig.ts";
import { EXPIRING_DEADLINE } from "../../../support/time-limits.ts";

const SERVERS = [1, 2, 3];
let rig: ClusterRig;
const setSettings = (server: number, text = ""): void =>
  writeFileSync(join(rig.configOf(server), "server.yaml"), `keep-versions: 3\n${text}`);

beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.141");
  for (const server of SERVERS) {
    rig.configure(server, SERVERS);
    setSettings(server);
  }
  await rig.startAll(3);
  const source = writeFileTree(rig.path("source"), { first: "first" });
  const deployed = await rig.sync("--replace", `${source}:/site/current`, "--confirm", "3", rig.addressOf(1));
  expect(deployed.status).toBe(0);
});
afterAll(() => rig.close());

const has = (server: number, file: string): boolean => existsSync(join(rig.rootOf(server), "current", file));
const putFile = (file: string, server: number, ...more: readonly string[]) =>
  rig.client(
    rig.signed(
      "put-file",
      "--json",
      "-d",
      "/site/current",
      "-s",
      rig.path("source", "first"),
      "-f",
      `/${file}`,
      ...more,
      rig.addressOf(server),
    ),
  );
const warningsOf = (result: { stdout: string }) =>
  parseJsonRows(result).filter(({ type }) => type === "warning");
const activationsOf = (server: number): number => rig.logOf(server).split('"voter_active"').length - 1;

test("a change on a healthy cluster is made on every server, without a warning", async () => {
  const result = await putFile("healthy", 1);
  expect(parseJsonResult(result)).toMatchObject({ status: 0, uploads: [{ outcome: "made" }] });
  expect(warningsOf(result)).toEqual([]);
  expect(SERVERS.filter((server) => has(server, "healthy"))).toEqual(SERVERS);
  await until("all servers vote", () => SERVERS.every((server) => activationsOf(server) > 0));
});

test("a voter whose database was restored from a copy gets a new seat without any client", async () => {
  await rig.stop(3);
  cpSync(rig.dbOf(3), `${rig.dbOf(3)}.copy`, { recursive: true, preserveTimestamps: true });
  rmSync(rig.dbOf(3), { recursive: true });
  renameSync(`${rig.dbOf(3)}.copy`, rig.dbOf(3));
  const before = activationsOf(1);
  await rig.start(3);
  await until("the others have agreed on a new epoch", () => activationsOf(1) > before);
});

test("a change succeeds with one of three servers stopped", async () => {
  await rig.stop(2);
  const result = await putFile("minority-down", 1);
  expect(parseJsonResult(result)).toMatchObject({ status: 0, uploads: [{ outcome: "made" }] });
  expect([has(1, "minority-down"), has(3, "minority-down")]).toEqual([true, true]);
});

test("without a majority, a change names the missing voters and changes nothing", async () => {
  await rig.stop(3);
  const child = rig.spawnClient(
    rig.signed(
      "patch",
      "-d",
      "/site/current",
      "--put",
      `${rig.path("source", "first")}:/alone`,
      rig.addressOf(1),
    ),
  );
  let stderr = "";
  child.stderr?.on("data", (bytes: Buffer) => (stderr += bytes.toString()));
  await until("the client warns", () => stderr.includes("waiting for a majority"));
  child.kill("SIGKILL");
  expect(stderr).toMatch(
    /\(1 of 3 available; 127\.0\.141\.2\S* is unreachable, 127\.0\.141\.3\S* is unreachable\).*ciruela voters reset/,
  );
  expect(has(1, "alone")).toBe(false);
  expect(await rig.page(1, "/downloading/")).toEqual({});
});

test("--without-majority succeeds on one server, where a rollback goes live but fails at the deadline", async () => {
  const forced = await putFile("forced", 1, "--without-majority");
  expect(warningsOf(forced)).toMatchObject([
    { reason: "unguarded", cause: "no_majority", hosts: [expect.any(String), expect.any(String)] },
  ]);
  expect([forced.status, has(1, "forced")]).toEqual([0, true]);
  const rollBack = (...more: readonly string[]) =>
    rig.client(rig.signed("rollback", "--json", "-d", "/site/current", ...more, rig.addressOf(1)));
  const rollback = await rollBack("-t", EXPIRING_DEADLINE);
  expect(warningsOf(rollback)).toContainEqual(expect.objectContaining({ reason: "unconditional" }));
  expect([rollback.status, has(1, "forced")]).toEqual([3, false]);
  expect(parseJsonResult(rollback)).toMatchObject({ ok: false, uploads: [{ reason: "deadline" }] });
  expect(await rollBack("--confirm", "1")).toMatchObject({ status: 0 });
});

test("`force-voters` gives up a lost majority, and warns of the risk", async () => {
  const [, epoch] =
    [...rig.logOf(1).matchAll(/"voters_changed".*?"epoch":(\d+)|"epoch":(\d+).*"voters_changed"/g)]
      .at(-1)
      ?.filter(Boolean) ?? [];
  setSettings(1, `voters: [${rig.addressOf(1)}]\nforce-voters: ${epoch}\n`);
  process.kill(rig.pidOf(1), "SIGHUP");
  const result = await putFile("after-loss", 1);
  expect(parseJsonResult(result)).toMatchObject({ status: 0, uploads: [{ outcome: "made" }] });
  expect(rig.logOf(1)).toContain("recent conditional changes may be lost");
});

describe("`ciruela voters` in open mode", () => testVotersCommand("open"));
describe("`ciruela voters` in closed mode", () => testVotersCommand("closed"));

function testVotersCommand(mode: "open" | "closed"): void {
  const ALL = [1, 2, 3, 4];
  let own: ClusterRig;
  beforeAll(async () => {
    own = await ClusterRig.create("127.0.141");
    for (const server of ALL) {
      own.configure(server, ALL);
      if (mode === "closed") configureClosedMode(own.configOf(server));
    }
    await own.startAll(ALL.length);
    expect(await run("voters", "add", "n2", 1)).toMatchObject({ status: 77, reason: "not_initialised" });
    const source = writeFileTree(own.path("source"), { first: "first" });
    expect(
      await own.sync("--replace", `${source}:/site/current`, "--confirm", "4", own.addressOf(1)),
    ).toMatchObject({ status: 0 });
  });
  afterAll(() => own.close());

  /** Runs a command, in which a number stands for the address of that server. */
  async function run(command: string, ...words: readonly (string | number)[]) {
    const args = words.map((word) => (typeof word === "number" ? own.addressOf(word) : word));
    const result = await own.client(own.signed(command, "--json", "-d", "/site/current", ...args));
    const rows = parseJsonRows(result);
    const list = rows.find(({ type }) => type === "voters");
    const names = ((list?.["voters"] ?? []) as { hostname: string | null }[])
      .map(({ hostname }) => hostname ?? "")
      .toSorted();
    const warnings = warningsOf(result)
      .map(({ reason }) => reason)
      .filter((reason) => reason !== "new_cluster");
    return {
      ...parseJsonResult(result),
      list,
      names,
      warnings,
      check: rows.find(({ check }) => check === "voters"),
    };
  }
  const change = (file: string) => run("put-file", "-s", own.path("source", "first"), "-f", file, 1);

  test("replaces an unused list, and refuses another first list, an unknown name and a key that is no master key", async () => {
    await until("the servers have chosen voters", () => own.logOf(1).includes('"voters_changed"'));
    expect(await run("voters", "init", 1, 2)).toMatchObject({
      status: 0,
      names: ["n1", "n2"],
      list: { mode: "manual", changed: true },
    });
    expect(await run("voters", "init", 2, 1)).toMatchObject({ status: 0, list: { changed: false } });
    expect(await run("voters", "init", 1)).toMatchObject({ status: 77, reason: "already_initialised" });
    expect(await run("voters", "remove", 9, 1)).toMatchObject({ status: 64, reason: "unknown_server" });
    execFileSync("ssh-keygen", ["-q", "-t", "ed25519", "-N", "", "-f", own.path("other")]);
    expect(
      await own.client([
        "voters",
        "add",
        "-d",
        "site",
        "-i",
        own.path("other"),
        own.addressOf(3),
        own.addressOf(1),
      ]),
    ).toMatchObject({ status: 77 });
    expect(await run("status", 1)).toMatchObject({
      status: 0,
      names: ["n1", "n2"],
      warnings: ["voters_at_risk"],
    });
    expect(await change("/before")).toMatchObject({ status: 0, warnings: [] });
  });

  test("adds a voter, replaces a stopped one through the second host, and removes one", async () => {
    expect(await run("voters", "add", "n3", 1)).toMatchObject({ status: 0, names: ["n1", "n2", "n3"] });
    expect(await run("doctor", 1)).toMatchObject({
      check: { status: "ok", message: "/site: n1, n2 and n3 (manual)" },
    });
    await own.stop(2);
    for (const changed of [true, false])
      expect(await run("voters", "replace", 2, 4, 2, 1)).toMatchObject({
        status: 0,
        names: ["n1", "n3", "n4"],
        list: { changed },
      });
    expect(await run("voters", "remove", 3, 3)).toMatchObject({ status: 0, names: ["n1", "n4"] });
  });

  test("resets a list that has lost its majority", async () => {
    await own.stop(4);
    expect(await run("status", 1)).toMatchObject({ status: 0, warnings: ["voters_blocked"] });
    const reset = await run("voters", "reset", 1, 3);
    expect(reset).toMatchObject({
      status: 0,
      names: ["n1", "n3"],
      warnings: ["voters_reset", "voters_at_risk"],
    });
    expect(await run("voters", "list", 3)).toMatchObject({
      status: 0,
      list: { cluster_id: reset.list?.["cluster_id"] },
    });
    expect(await change("/after")).toMatchObject({ status: 0, warnings: [] });
    expect(existsSync(join(own.rootOf(3), "current", "before"))).toBe(true);
  });
}
