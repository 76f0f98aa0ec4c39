/**
 * Tests a client that can reach a real cluster at only one address, such as a port forward or a load balancer, and
 * queries the other servers through a relay.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { divertDirectConnections, type TcpProxy, startProxy } from "../../../support/rig/bastion.ts";
import { type Environment, until } from "../../../support/rig/child-processes.ts";
import {
  writeFileTree,
  parseJsonResult,
  ClusterRig,
  parseJsonRows,
} from "../../../support/rig/cluster-rig.ts";

const PATH = "/site/current";
let rig: ClusterRig;
let [tunnel, balancer, blackHole]: TcpProxy[] = [];
let uploads = 0;

beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.136");
  for (const each of [1, 2, 3]) {
    rig.configure(each, [1, 2, 3]);
    writeFileSync(join(rig.configOf(each), "server.yaml"), "keep-versions: 2\n");
  }
  await rig.startAll(3);
  for (const each of [1, 2, 3])
    await until(
      "the servers know each other",
      async () => Object.keys((await rig.page(each, "/peers/")) as object).length === 2,
    );
  [tunnel, balancer, blackHole] = await Promise.all(
    [[1], [1, 2, 3], []].map((each) => startProxy(rig, each)),
  );
});
afterAll(async () => {
  for (const proxy of [tunnel, balancer, blackHole]) proxy?.close();
  await rig.close();
});

const addressOf = (server: number): string => `${rig.addressOf(server)}:${rig.port}`;

function sync(entry: TcpProxy | undefined, environment: Environment, ...more: readonly string[]) {
  const source = writeFileTree(rig.path("source"), { file: `version ${++uploads}` });
  const args = ["--replace", `${source}:${PATH}`, ...more, entry?.address ?? ""];
  return rig.client(rig.signed("sync", ...args), environment);
}

/** Runs a command and returns its exit status and one `HOSTNAME STATE RELAY` line per server. */
async function statesOf(command: string, entry: TcpProxy | undefined, environment: Environment) {
  const ended = await rig.client([command, "-d", PATH, "--json", entry?.address ?? ""], environment);
  const servers = parseJsonRows(ended).filter(({ type }) => type === "server");
  const states = servers.map((row) =>
    [row["hostname"], row["state"], row["relayed_by"] ?? "direct"].join(" "),
  );
  return { status: ended.status, states: states.toSorted() };
}

test("--confirm all succeeds through a port forward when direct connections are dropped", async () => {
  const ended = await sync(
    tunnel,
    divertDirectConnections(rig, blackHole?.address),
    "--confirm",
    "all",
    "-t",
    "40s",
    "--json",
  );
  expect(ended.status).toBe(0);
  expect(parseJsonResult(ended)["uploads"]).toMatchObject([
    { relayed: { [addressOf(2)]: tunnel?.address, [addressOf(3)]: tunnel?.address } },
  ]);
});

test("an unchanged canary deployment through a port forward counts every server", async () => {
  const args = ["--replace", `${rig.path("source")}:${PATH}`, "--canary", "1,all", "--confirm", "all"];
  const ended = await rig.client(
    rig.signed("sync", ...args, tunnel?.address ?? ""),
    divertDirectConnections(rig),
  );
  expect(ended.stderr).toMatch(/ on 3 of 3 servers\.\n$/);
});

test("--confirm all and status reach every server through a load balancer", async () => {
  const environment = divertDirectConnections(rig);
  const ended = await sync(balancer, environment, "--confirm", "all", "-t", "40s");
  expect(ended).toMatchObject({ status: 0 });
  expect(ended.stdout + ended.stderr).toMatch(/confirmed by 3 hosts.*relayed/);
  // The command opens one connection, and the server that gets it relays the others.
  const statesThrough = (entry: number) =>
    [1, 2, 3].map((each) => `n${each} complete ${each === entry ? "direct" : balancer?.address}`);
  expect(await statesOf("status", balancer, environment)).toEqual({
    status: 0,
    states: expect.toBeOneOf([1, 2, 3].map(statesThrough)),
  });
});

test("through a port forward, `history` includes the servers that it reaches only by relay, and `diff` still lists changes", async () => {
  const run = (command: string) =>
    rig.client([command, "-d", PATH, tunnel?.address ?? ""], divertDirectConnections(rig));
  const [history, diff] = await Promise.all([run("history"), run("diff")]);
  expect(history.stdout).toContain("on 3 of 3 servers");
  expect(history.stderr).toContain(`relayed by ${tunnel?.address}`);
  expect(diff).toMatchObject({ status: 0, stdout: expect.stringContaining("file") });
});

test("`audit` reports the other servers as silent when connections to their addresses all reach the first server", async () => {
  expect(await statesOf("audit", tunnel, divertDirectConnections(rig, addressOf(1)))).toEqual({
    status: 75,
    states: ["n1 ok direct", `n2 silent ${tunnel?.address}`, `n3 silent ${tunnel?.address}`],
  });
});

test("the /relay/ endpoint rejects requests for disallowed pages, for unlisted addresses and for another relay", async () => {
  const statusOf = async (to: string, page: string): Promise<number> =>
    (await rig.fetchPage(1, `/relay/?to=${to}&page=${encodeURIComponent(page)}`)).status;
  expect(await statusOf(addressOf(2), "/status/")).toBe(200);
  expect(await statusOf(balancer?.address ?? "", "/status/")).toBe(403);
  for (const page of ["/metrics", `/relay/?to=${addressOf(3)}&page=/status/`, `/paths/?from=${addressOf(3)}`])
    expect([page, await statusOf(addressOf(2), page)]).toEqual([page, 400]);
});

test("--confirm does not count a stopped server when connections to its address reach a different server", async () => {
  await rig.stop(3);
  const environment = divertDirectConnections(rig, addressOf(1));
  const { states } = await statesOf("status", tunnel, environment);
  const ended = await sync(tunnel, environment, "--confirm", "3", "-t", "2s");
  expect(ended.status).toBe(3);
  expect(states.filter((each) => each.includes("unreachable"))).toHaveLength(1);
  expect(states).toHaveLength(3);
});

test("history and rollback name unresponsive servers instead of reporting that no version exists", async () => {
  await rig.stop(2);
  const args = ["-d", "/site/other", "--json", addressOf(1)];
  const [history, rollback] = await Promise.all([
    rig.client(["history", ...args]),
    rig.client(rig.signed("rollback", ...args)),
  ]);
  const error = { reason: "servers_silent", message: expect.stringContaining(addressOf(2)) };
  expect(parseJsonResult(history)).toMatchObject({ status: 75, ...error });
  expect(parseJsonResult(rollback)).toMatchObject({ status: 3, ...error });
});
