/** Tests conditional changes on real servers while voters stop, lose their databases and are replaced. */
import { cpSync, existsSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { until } from "../../../support/rig/child-processes.ts";
import {
  ClusterRig,
  parseJsonResult,
  parseJsonRows,
  writeFileTree,
} from "../../../support/rig/cluster-rig.ts";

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
}, 60_000);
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
    /\(1 of 3 available; 127\.0\.141\.2\S* is unreachable, 127\.0\.141\.3\S* is unreachable\).*force-voters: \d/,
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
  const rollback = await rollBack("-t", "5s");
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
