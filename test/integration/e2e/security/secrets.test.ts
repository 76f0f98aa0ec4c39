/**
 * Checks that no command publishes a secret unless the user names it. The unit tests cover the kinds of secret.
 *
 * @module-tag ci
 */
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { ClusterRig, parseJsonRows, writeFileTree } from "../../../support/rig/cluster-rig.ts";

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.66.176");
  rig.configure(1, [1]);
  writeFileSync(join(rig.configOf(1), "server.yaml"), "keep-versions: 5\n");
  await rig.start(1);
});
afterAll(() => rig.close());

let sources = 0;
const sourceWith = (files) => writeFileTree(rig.path(`source-${sources++}`), files);
const run = (...args: string[]) => rig.client(rig.signed(...args, rig.addressOf(1)));
const namesAt = (name: string) => readdirSync(join(rig.rootOf(1), name)).toSorted();
async function deploy(name: string, files, ...more: string[]) {
  const { status, stderr } = await run("sync", "--replace", `${sourceWith(files)}:/site/${name}`, ...more);
  expect(status, stderr).toBe(0);
}

test("sync deploys none of its sources if one has a secret, and patch refuses it too", async () => {
  const [clean, leaking] = [
    sourceWith({ page: "1" }),
    sourceWith({ page: "1", deploy: rig.key.privateText }),
  ];
  const refused = await run(
    "sync",
    "--json",
    "--replace",
    `${clean}:/site/a`,
    "--replace",
    `${leaking}:/site/b`,
  );
  expect([refused.status, readdirSync(rig.rootOf(1))]).toEqual([1, []]);
  expect(parseJsonRows(refused)).toContainEqual(
    expect.objectContaining({ type: "error", reason: "sensitive_file" }),
  );

  await deploy("a", { page: "1", ".git/config": "url" });
  const patched = await run("patch", "-d", "/site/a", "--put", `${leaking}:/more`);
  expect([patched.status, namesAt("a")], patched.stderr).toEqual([65, ["page"]]);
});

test("promote and rollback publish a secret that is not live only if the user names the version", {
  tags: "full",
}, async () => {
  await deploy("staging", { page: "1", "tls.pem": rig.key.privateText }, "--exclude", "!tls.pem");
  const promote = ["promote", "--from", "/site/staging", "--to", "/site/live"];
  const promoted = await run(...promote);
  expect([promoted.status, existsSync(join(rig.rootOf(1), "live"))]).toEqual([3, false]);
  expect(promoted.stderr).toContain('a private key ("/tls.pem")');
  expect((await run(...promote, ...adviceOf(promoted, "--version"))).status).toBe(0);

  await deploy("live", { page: "2", "tls.pem": "removed" });
  const rolledBack = await run("rollback", "-d", "/site/live");
  expect([rolledBack.status, readFileSync(join(rig.rootOf(1), "live/tls.pem"), "utf8")]).toEqual([
    3,
    "removed",
  ]);
  expect((await run("rollback", "-d", "/site/live", ...adviceOf(rolledBack, "--to"))).status).toBe(0);
  expect(readFileSync(join(rig.rootOf(1), "live/page"), "utf8")).toBe("1");
});

test("a rollback needs no override if the live version has a key at the same path", {
  tags: "full",
}, async () => {
  const keys = [rig.key.privateText, rig.newKey("renewed").privateText];
  for (const key of keys) await deploy("certs", { "tls.pem": key }, "--exclude", "!tls.pem");
  const { status, stderr } = await run("rollback", "-d", "/site/certs");
  expect([status, readFileSync(join(rig.rootOf(1), "certs/tls.pem"), "utf8")], stderr).toEqual([0, keys[0]]);
});

function adviceOf({ stderr }, option: string): readonly string[] {
  return [option, new RegExp(`${option} (\\w+)`).exec(stderr)?.[1] ?? "none"];
}
