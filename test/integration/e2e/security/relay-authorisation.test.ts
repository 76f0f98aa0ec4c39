/** In a closed cluster, a relay shows a user only what the target server would show that user directly. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { printDelegatedRequest, printRelayRequest } from "../../../../kernel/boundary/status/relay.ts";
import type { Address } from "../../../../kernel/core/model/ids.ts";
import { build } from "../../../support/ensure-built.ts";
import { divertDirectConnections, type TcpProxy, startProxy } from "../../../support/rig/bastion.ts";
import { configureClosedMode, TEST_CLUSTER_KEY, fetchSecurePage } from "../../../support/rig/closed-mode.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig, parseJsonRows } from "../../../support/rig/cluster-rig.ts";

let rig: ClusterRig;
let tunnel: TcpProxy;
let userKey: string;

/**
 * The user may read everything on server 1, only `site` on server 2, and nothing on server 3. Server 4 runs in mixed
 * mode.
 */
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.137");
  const user = rig.newKey("user");
  userKey = user.file;
  const keys = { masterKeys: [rig.publicKey], namedKeys: { team: [user.publicLine] } };
  const teamConfig = { more: "upload-keys: [team]\n" };
  rig.writeFiles(1, [1, 2, 3], { site: teamConfig, secret: teamConfig }, keys);
  rig.writeFiles(2, [1, 2, 3], { site: teamConfig, secret: {} }, keys);
  rig.writeFiles(3, [1, 2, 3], { site: {}, secret: {} }, keys);
  rig.writeFiles(4, [2], { other: {} }, keys);
  for (const each of [1, 2, 3, 4])
    configureClosedMode(rig.configOf(each), [TEST_CLUSTER_KEY], each === 4 ? "mixed" : "closed");
  await Promise.all([1, 2, 3, 4].map((each) => rig.start(each)));
  await until(
    "server 1 knows the others",
    async () => Object.keys((await rig.page(1, "/peers/")) as object).length === 2,
  );
  tunnel = await startProxy(rig, [1]);
});
afterAll(async () => {
  tunnel.close();
  await rig.close();
});

function client(key: string, command: string, ...more: readonly string[]) {
  const args = [command, "-i", key, "--cluster", TEST_CLUSTER_KEY.id, ...more, tunnel.address];
  return rig.client(args, divertDirectConnections(rig));
}

test("--confirm all succeeds through a port forward", async () => {
  const source = writeFileTree(rig.path("source"), { file: "text" });
  const targets = ["site", "secret"].flatMap((key) => ["--replace", `${source}:/${key}/a`]);
  expect(await client(rig.keyFile, "sync", "--confirm", "all", "-t", "40s", ...targets)).toMatchObject({
    status: 0,
  });
});

test("each server behind a relay applies its own access rules to the user's keys", async () => {
  const view = async (...more: readonly string[]): Promise<readonly string[]> =>
    parseJsonRows(await client(userKey, "status", "--json", ...more))
      .filter(({ type }) => type === "server")
      .map((row) => [String(row["machine_id"]).at(-1), row["path"] ?? row["reason"]].join(" "))
      .toSorted();
  const [all, secret] = await Promise.all([view(), view("-d", "/secret/a")]);
  expect(all).toEqual(["1 /secret/a", "1 /site/a", "2 /site/a", "3 key_not_allowed"]);
  expect(secret).toEqual(["1 /secret/a", "2 may_not_read", "3 key_not_allowed"]);
});

test("a relaying server never authenticates with its own cluster key on behalf of a client that has no SSH key", async () => {
  const address = `${rig.addressOf(2)}:${rig.port}` as Address;
  const path = printRelayRequest({ address, machine: null, pages: ["/list-dir/secret"], isRetry: false });
  const plaintext = await rig.fetchPage(4, path);
  expect(JSON.parse(plaintext.body)).toMatchObject({ responses: [{ status: 426, page: null }] });
  const overTls = await fetchSecurePage(rig.addressOf(4), rig.port, path);
  expect(JSON.parse(overTls.body)).toMatchObject({ responses: [{ status: 401, page: null }] });
  const withToken = await fetchSecurePage(rig.addressOf(1), rig.port, path);
  expect(withToken.status).toBe(401);
  const delegated = printDelegatedRequest({ keys: [], page: "/list-dir/secret" });
  expect((await fetchSecurePage(rig.addressOf(2), rig.port, delegated)).status).toBe(404);
});

test("a server that refuses the key fails a majority with one error, whose advice works", async () => {
  const upload = `${writeFileTree(rig.path("refused"), { file: "new" })}:/site/refused`;
  const sync = (confirm: string) =>
    client(userKey, "sync", "--concise", "--confirm", confirm, "--replace", upload);
  const { status, stderr } = await sync("majority");
  expect([status, ...stderr.match(/^Error: .*/gm)]).toEqual([
    3,
    expect.stringContaining(
      "is running, but accepts none of your keys: add your public key there, or use --confirm 2 to succeed without it",
    ),
  ]);
  expect(await sync("2")).toMatchObject({ status: 0 });
});

test("conditional changes through a port forward and another host of its cluster do not supersede themselves", async () => {
  const run = async (command: string, ...more: readonly string[]) => {
    const args = [command, "--json", "-i", rig.keyFile, "--cluster", TEST_CLUSTER_KEY.id, ...more];
    const ended = await rig.client([...args, rig.addressOf(2), tunnel.address], {
      CIRUELA_EDITOR: "sed -i s/1/2/",
    });
    expect(ended).toMatchObject({ status: 0 });
    return parseJsonRows(ended).findLast((row) => row["image"] !== undefined)["image"];
  };
  const upload = (name: string) =>
    `${writeFileTree(rig.path(name), { page: "1", [name]: name })}:/site/twice`;
  await run("sync", "-m", "--confirm", "all", "--replace", upload("a.js"));
  const edited = await run("edit", "-d", "/site/twice", "-f", "/page");
  await run("sync", "--retain", "*.js", "--replace", `${upload("b.js")}:${String(edited)}`);
});
