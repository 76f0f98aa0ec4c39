/** With default settings, no traffic is readable, no key reads or signs more than it should, and no deployed code runs. */
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { connect, createServer } from "node:net";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { newKeyPair } from "../../../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import { build } from "../../../support/ensure-built.ts";
import { spawnProcess, until } from "../../../support/rig/child-processes.ts";
import { configureClosedMode, TEST_CLUSTER_KEY } from "../../../support/rig/closed-mode.ts";
import { ClusterRig, writeFileTree } from "../../../support/rig/cluster-rig.ts";
import { CLIENT_PROGRAM } from "../../../support/rig/server-config.ts";

const [MIXED, OPEN] = [4, 5];
let rig;
let count = 0;
const source = (files) => writeFileTree(rig.path(`source-${count++}`), files);
const freshHome = () => ({ HOME: source({ ".keep": "" }) });
const as = (user, command, ...words) => rig.client([command, "-i", rig.path(user), ...words]);
const deploy = (user, files, path, ...more) =>
  as(user, "sync", "--replace", `${source(files)}:${path}`, ...more, rig.addressOf(1));
const addFile = (...more) =>
  rig.client(
    rig.signed("put-file", "-s", `${source({ new: "new" })}/new`, "-f", "/new", ...more, rig.addressOf(1)),
  );

beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.66.177");
  const [colleague, contractor, ci] = ["colleague", "contractor", "ci"].map((name) => {
    const pair = newKeyPair(name);
    writeFileSync(rig.path(name), pair.private, { mode: 0o600 });
    return pair.public;
  });
  for (const n of [1, 2, 3]) {
    rig.configure(n, [1, 2, 3], { drop: { more: "upload-keys: [ci]\ndownload-keys: [ops]\n" } });
    configureClosedMode(rig.configOf(n));
    writeFileTree(rig.configOf(n), {
      "server.yaml": "keep-versions: 5\n",
      "master.key": [rig.publicKey.trim(), colleague, n === 1 ? contractor : "", ""].join("\n"),
      "keys/ci.key": ci,
      "keys/ops.key": rig.publicKey,
    });
  }
  for (const n of [MIXED, OPEN]) rig.configure(n, [MIXED, OPEN]);
  configureClosedMode(rig.configOf(MIXED), undefined, "mixed");
  writeFileTree(rig.configOf(OPEN), {
    "server.yaml": "directories: {site: {check: [sh, -c, 'test ! -e token']}}\n",
  });
  await rig.startAll(5);
});
afterAll(() => rig.close());

test("a client encrypts its upload to a mixed server, and still confirms it on a peer without a key", async () => {
  let seen = "";
  const relay = createServer((client) => {
    const server = connect(rig.port, rig.addressOf(MIXED)).on("error", () => client.destroy());
    client.on("data", (bytes) => (seen += bytes.toString("latin1"))).on("error", () => server.destroy());
    client.pipe(server).pipe(client);
  });
  await once(relay.listen(rig.port, rig.addressOf(9)), "listening");
  onTestFinished(() => void relay.close());
  // The check of the second server passes only outside the deployed files.
  const words = [
    "--confirm",
    "all",
    "--replace",
    `${source({ token: "Xq7-secret" })}:/site/a`,
    rig.addressOf(9),
  ];
  const home = freshHome();
  expect(await rig.client(rig.signed("sync", ...words), home)).toMatchObject({ status: 0 });
  expect(seen).toMatch(/ciruela-optional-tls/);
  expect(seen).not.toMatch(/Xq7-secret|token/);
  expect(existsSync(`${home.HOME}/.config/ciruela/known_clusters`)).toBe(false);
});

test("a CI job refuses an unknown cluster, and deploys once `init` has pinned it", async () => {
  const cwd = source({ "build/index.html": "page" });
  const run = (environment, ...words) =>
    spawnProcess([process.execPath, CLIENT_PROGRAM, ...words, "-i", rig.keyFile], {
      cwd,
      env: rig.environment({ ...freshHome(), ...environment }),
    }).ended;
  const host = `${rig.addressOf(1)}:${rig.port}`;
  for (const words of [["sync", "--replace", "build:/site/current"], ["init", "-s", "build"], ["status"]]) {
    const { status, stderr } = await run({ CI: "true" }, ...words, host);
    expect([status > 0, stderr]).toEqual([true, expect.stringContaining(`cluster: ${TEST_CLUSTER_KEY.id}`)]);
  }
  expect([existsSync(`${cwd}/ciruela.yaml`), existsSync(rig.rootOf(1, "site/current"))]).toEqual([
    false,
    false,
  ]);
  expect(await run({}, "init", "-s", "build", host)).toMatchObject({ status: 0 });
  expect(readFileSync(`${cwd}/ciruela.yaml`, "utf8")).toContain(TEST_CLUSTER_KEY.id);
  expect(await run({ CI: "true" }, "sync")).toMatchObject({ status: 0 });
});

test("every command signs a colleague's files without a word", async () => {
  const commands = [
    () => addFile("-d", "/site/team"),
    () =>
      rig.sync("--retain", "*.js", "--replace", `${source({ "b.js": "b" })}:/site/team`, rig.addressOf(1)),
    () => rig.sync("--canary", "1", "--replace", `${source({ c: "c" })}:/site/team`, rig.addressOf(1)),
    () => rig.client(rig.signed("rollback", "-d", "/site/team", rig.addressOf(1))),
  ];
  for (const [at, command] of commands.entries()) {
    for (const name of ["first", "second"])
      await deploy("colleague", { "a.js": `${name} ${at}` }, "/site/team", "--confirm", "all");
    expect(await command()).toMatchObject({ status: 0, stderr: expect.not.stringMatching(/trust/) });
  }
});

test("no command signs files whose key only one of three servers accepts, until the user trusts it", async () => {
  await deploy("colleague", { official: "" }, "/site/b", "--confirm", "all");
  await deploy("contractor", { "unapproved.js": "" }, "/site/b", "--confirm", "1");
  const results = [
    await addFile("-d", "/site/b"),
    await rig.client(
      rig.signed("patch", "-d", "/site/b", "--put", `${source({ new: "new" })}/new:/new`, rig.addressOf(1)),
    ),
    await rig.sync("--retain", "*.js", "--replace", `${source({ "b.js": "b" })}:/site/b`, rig.addressOf(1)),
    await rig.sync("--canary", "1", "--replace", `${source({ c: "c" })}:/site/b`, rig.addressOf(1)),
    await rig.client(rig.signed("promote", "--from", "/site/b", "--to", "/site/c", rig.addressOf(1))),
    await rig.client(
      rig.signed("mount", "--write", "-d", "/site/b", mkdtempSync(rig.path("mount-")), rig.addressOf(1)),
    ),
  ];
  vi.stubEnv("HOME", rig.path("home"));
  onTestFinished(() => void vi.unstubAllEnvs());
  const cluster = await createRequire(import.meta.url)("ciruela").connect({
    hosts: [`${rig.addressOf(1)}:${rig.port}`],
    key: rig.keyFile,
    cluster: TEST_CLUSTER_KEY.id,
  });
  await expect(cluster.update("/site/b", "/new", () => "new")).rejects.toMatchObject({ code: "not_signed" });
  await cluster.close();
  for (const { status, stderr } of results)
    expect([status > 0, stderr]).toEqual([
      true,
      expect.stringMatching(/accepted by 1 of 3 servers.*--trusted-keys/s),
    ]);
  expect(existsSync(rig.rootOf(2, "site/b/unapproved.js"))).toBe(false);
  const trusted = ["--trusted-keys", `${rig.configOf(1)}/master.key`];
  expect(await addFile("-d", "/site/b", ...trusted)).toMatchObject({ status: 0 });
});

test("`edit` asks about such a signer before it opens the editor, and remembers the answer", async () => {
  const environment = { ...freshHome(), CIRUELA_EDITOR: rig.script('echo more >> "$1"') };
  async function edit(...answers) {
    await deploy("contractor", { readme: `${count}` }, "/site/d", "--confirm", "1");
    const child = rig.spawnAtTerminal(
      rig.signed("edit", "-d", "/site/d", "-f", "/readme", rig.addressOf(1)),
      environment,
    );
    let output = "";
    child.stdout.on("data", (bytes) => (output += bytes));
    const closed = once(child, "close");
    for (const [at, answer] of answers.entries()) {
      await until("a prompt appears", () => child.exitCode !== null || output.split("[y/n]").length > at + 1);
      child.stdin.write(`${answer}\n`);
    }
    return [(await closed)[0], /Trust this key/.test(output), /Upload it/.test(output)];
  }
  expect(await edit("n")).toEqual([3, true, false]);
  expect(await edit("y", "y")).toEqual([0, true, true]);
  expect(await edit("y")).toEqual([0, false, true]);
});

test("a key outside download-keys cannot read, but confirms its deployment, also while a server is down", async () => {
  expect(await deploy("ci", { secret: "one" }, "/drop/a", "--confirm", "all")).toMatchObject({ status: 0 });
  const read = ["-d", "/drop/a", "-f", "/secret", rig.addressOf(1)];
  for (const user of ["ci", "colleague"])
    expect((await as(user, "cat", ...read)).stderr).toContain("may_not_read");
  expect((await as("ci", "status", rig.addressOf(1))).stderr).toMatch(/may_not_read|may read/);
  expect(await deploy("ci", { secret: "dry" }, "/drop/a", "--confirm", "all", "--dry-run")).toMatchObject({
    status: 0,
    stderr: expect.not.stringContaining("would fail"),
  });
  expect(
    await deploy("ci", { secret: "bad" }, "/drop/a", "--rollback-on-failure", "--test", "false"),
  ).toMatchObject({
    status: 3,
    stderr: expect.stringContaining("--rollback-on-failure needs read access"),
  });
  expect((await rig.client(rig.signed("cat", ...read))).stdout).toBe("one");
  await rig.stop(3);
  expect(
    await deploy("ci", { secret: "two" }, "/drop/a", "--confirm", "majority", "-t", "60s"),
  ).toMatchObject({ status: 0 });
  expect((await rig.client(rig.signed("cat", ...read))).stdout).toBe("two");
});
