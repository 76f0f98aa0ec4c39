/** Tests `sync --retain` on three real servers. Each test has its own path. */
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import type * as api from "../../../../adapters/client/api/declarations.d.ts";
import { build } from "../../../support/ensure-built.ts";
import { collectOutput, pause, until } from "../../../support/rig/child-processes.ts";
import {
  ClusterRig,
  parseJsonResult,
  parseJsonRows,
  writeFileTree,
} from "../../../support/rig/cluster-rig.ts";

const SERVERS = [1, 2, 3];
let rig: ClusterRig;
let leaked: ReturnType<ClusterRig["newKey"]>;

beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.166");
  leaked = rig.newKey("leaked");
  const after = rig.script(`
    echo "$CIRUELA_OLD_IMAGE $(grep -v ciruela-retain | tr '\\n' ' ')" >> "$1.\${CIRUELA_PATH##*/}"
    ! grep -q unhealthy "$CIRUELA_DIR/index.html"`);
  const check = rig.script(`
    while [ -e "$1.hold.\${CIRUELA_PATH##*/}" ]; do sleep 0.05; done
    [ ! -e "$1.strict" ] || ! grep -rq strict "$CIRUELA_DIR/index.html" || exit 1
    ! grep -rq invalid "$CIRUELA_DIR"`);
  for (const server of SERVERS) {
    rig.writeFiles(server, SERVERS, { site: {} }, { masterKeys: [rig.publicKey, leaked.publicLine] });
    const own = rig.path(`hook${server}`);
    const settings = `keep-versions: 2\nafter: [${after}, ${own}]\ncheck: [${check}, ${own}]\n`;
    writeFileSync(join(rig.configOf(server), "server.yaml"), settings);
  }
  await rig.startAll(3);
});
afterAll(() => rig.close());

let sources = 0;
const sourceOf = (name: string, more: Record<string, string> = {}): string =>
  writeFileTree(rig.path(`source${sources++}`), {
    "index.html": name,
    [`assets/${name}.js`]: `script ${name}`,
    ...more,
  });

function site(name: string) {
  const path = `/site/${name}`;
  const host = rig.addressOf(1);
  const words = (source: string, ...more: string[]) =>
    rig.signed("sync", "--replace", `${source}:${path}`, "--retain", "assets/**", ...more, host);
  const stateOn = (server: number): string => {
    const root = join(rig.rootOf(server), name);
    const assets = readdirSync(join(root, "assets")).map((file) => file.replace(".js", ""));
    return `${readFileSync(join(root, "index.html"), "utf8")}: ${assets.sort().join(" ")}`;
  };
  const run = (command: string, ...more: string[]) =>
    rig.client(rig.signed(command, "-d", path, ...more, host));
  return {
    path,
    words,
    run,
    stateOn,
    /** Returns the page and the assets of all servers, which must agree. */
    state: (): string => [...new Set(SERVERS.map(stateOn))].join(" | "),
    deploy: async (build: string, ...more: string[]): Promise<string> => {
      const ended = await rig.client(words(sourceOf(build), "--json", ...more));
      expect(ended.status, ended.stdout).toBe(0);
      return String(parseJsonResult(ended)["image"]);
    },
    history: async () =>
      parseJsonRows(await run("history", "--json")).flatMap(({ type, image }) =>
        type === "version" ? [image] : [],
      ),
    hookRuns: () =>
      readFileSync(rig.path(`hook2.${name}`), "utf8")
        .trimEnd()
        .split("\n"),
  };
}

test("a release is one entry in the history, one kept version and one run of the `after` hook", async () => {
  const { deploy, state, history, hookRuns, run } = site("releases");
  const images = [await deploy("a"), await deploy("b"), await deploy("c")];
  expect(state()).toBe("c: a b c");
  expect(await history()).toEqual(images.toReversed());
  expect(await deploy("c")).toBe(images[2]);
  expect(hookRuns()).toHaveLength(3);
  expect(hookRuns()[2]).toMatch(
    new RegExp(`^${images[1]} (?=.*added /?assets/c.js)(?=.*changed /?index.html)`),
  );
  expect((await run("diff")).stdout).toBe(
    "content  /index.html  1 B -> 1 B\nretained  /assets/b.js  8 B\nadded  /assets/c.js  8 B\n",
  );
  expect(await run("audit", "--local", sourceOf("c"))).toMatchObject({ status: 0 });
  expect(await run("audit", "--local", sourceOf("b"))).toMatchObject({
    status: 2,
    stdout: expect.not.stringContaining("ciruela-retain"),
  });
  images.push(await deploy("d"));
  expect(await history()).toEqual(images.slice(1).toReversed());
});

test("a rollback keeps the assets in both directions, also to an older release and after a restart", async () => {
  const { deploy, state, history, run } = site("rollback");
  const [a, b, c] = [await deploy("a"), await deploy("b"), await deploy("c")];
  expect(await run("rollback")).toMatchObject({ status: 0 });
  expect(state()).toBe("b: a b c");
  for (const server of SERVERS) await rig.stop(server);
  await rig.startAll(3);
  expect(await history()).toEqual([expect.not.stringMatching(b), c, a]);
  expect(await run("rollback")).toMatchObject({ status: 0 });
  expect(state()).toBe("c: a b c");
  expect((await run("rollback", "--to", a, "--dry-run")).stdout).not.toMatch(/^(removed|expired)/m);
  const ended = await run("rollback", "--to", a.slice(0, 8));
  expect(ended.status, ended.stderr).toBe(0);
  expect(state()).toBe("a: a b c");
  expect((await history()).slice(1)).toEqual([c, b]);
});

test("the next deployment after the period removes the old files, and a rollback brings back only its own", async () => {
  const { deploy, state, words, run } = site("expiry");
  await deploy("a");
  const b = await deploy("b");
  await pause(1_200);
  const preview = await rig.client(words(sourceOf("c"), "--retain-for", "10ms", "--dry-run"));
  expect(preview.stdout).toMatch(
    /retained {2}\/assets\/b.js.*\nadded {2}\/assets\/c.js.*\nexpired {2}\/assets\/a.js/,
  );
  await deploy("c", "--retain-for", "10ms");
  expect(state()).toBe("c: b c");
  await deploy("d", "--drop-retained");
  expect(state()).toBe("d: d");
  expect(await run("rollback", "--to", b)).toMatchObject({ status: 0 });
  expect(state()).toBe("b: b d");
});

test("a failed canary and a rejected version leave the old pages live, with the assets of both", async () => {
  const { deploy, state, words, run, history } = site("failures");
  await deploy("first");
  await deploy("good");
  const canary = await rig.client(words(sourceOf("unhealthy"), "--canary", "1,all"));
  expect(canary).toMatchObject({ status: 3, stderr: expect.not.stringContaining("outcome is unknown") });
  await until("the canary has rolled back", () => state() === "good: first good unhealthy");
  expect(await history()).toHaveLength(3);
  const [, logged] = /shows this build as (\w{8})/.exec(canary.stderr) ?? [];
  expect((await run("history", "--concise")).stdout).toMatch(new RegExp(`canary failed +${logged} +kept`));
  const invalid = words(sourceOf("page", { "about.html": "invalid" }), "--concise");
  const [, planned] = /would deploy (\w{8})/.exec((await rig.client([...invalid, "--dry-run"])).stdout) ?? [];
  const [, live] = /is serving (\w{8})/.exec((await run("history", "--concise")).stdout) ?? [];
  const failure = await rig.client(invalid);
  expect(failure.status).toBe(3);
  expect(failure.stderr).toMatch(
    new RegExp(`\nError: ${planned} was not deployed .* still serving ${live}\\. Fix .*\n$`),
  );
  expect(failure.stderr).not.toContain("first step");
  expect(state()).toBe("good: first good page unhealthy");
  // If the only holder rejects the image before its peers have fetched it, they wait two minutes for a source.
  const holds = SERVERS.map((server) => rig.path(`hook${server}.hold.failures`));
  const startsOn = (server: number): number => rig.logOf(server).split("download_started").length;
  const before = SERVERS.map(startsOn);
  for (const file of holds) writeFileSync(file, "");
  const rejected = rig.client(words(sourceOf("invalid")));
  await until("every server has the image", async () => {
    const pages = await Promise.all(SERVERS.map((server) => rig.page(server, "/downloading/")));
    const downloads = pages.map(
      (page) => (page as Record<string, { missing_blocks?: number }>)["/site/failures"],
    );
    return downloads.every((each, at) => startsOn(at + 1) > before[at]! && each?.missing_blocks === 0);
  });
  for (const file of holds) rmSync(file);
  expect(await rejected).toMatchObject({
    status: 3,
    stderr: expect.stringContaining("no server has switched"),
  });
  expect(state()).toBe("good: first good page unhealthy");
  const { stdout: problems } = await run("status", "--concise");
  expect(problems).toMatch(/rejected a deployment with `retain`: .*; deploy a corrected version\n/);
  expect((await run("status", "--json")).stdout).toMatch(/hook rejected [0-9a-f]{8}: /);
  // While a server is still checking the rejected image, a rollback would only cancel that upload.
  await until("no server is downloading", async () => {
    const pages = await Promise.all(SERVERS.map((server) => rig.page(server, "/downloading/")));
    return pages.every((page) => Object.keys(page as object).length === 0);
  });
  expect(await run("rollback")).toMatchObject({ status: 0 });
  expect(state()).toBe("first: first good page unhealthy");
});

test("no server switches while one is missing the assets, and a second run completes the work of a killed client", async () => {
  const { deploy, state, stateOn, words, history } = site("killed");
  const a = await deploy("a");
  writeFileSync(rig.path("hook3.hold.killed"), "");
  const source = sourceOf("b");
  const client = rig.spawnClient(words(source, "--confirm", "majority"));
  const killed = collectOutput(client);
  await until("two servers have the assets", () => stateOn(1) === "a: a b" && stateOn(2) === "a: a b");
  await pause(700);
  client.kill("SIGINT");
  expect((await killed).stderr).toContain("the new assets may become public");
  const second = rig.client(words(source, "--json"));
  await pause(1_200);
  expect(state()).toBe("a: a b | a: a");
  rmSync(rig.path("hook3.hold.killed"));
  const b = parseJsonResult(await second)["image"];
  expect(state()).toBe("b: a b");
  expect(await history()).toEqual([b, a]);
});

test("`release stop` during the first step keeps the current release", async () => {
  const { deploy, state, stateOn, words, run } = site("stopped");
  await deploy("a");
  await deploy("b");
  writeFileSync(rig.path("hook3.hold.stopped"), "");
  const client = rig.spawnClient(words(sourceOf("c")));
  const killed = collectOutput(client);
  await until("two servers have the assets", () => stateOn(1) === "b: a b c" && stateOn(2) === "b: a b c");
  client.kill("SIGKILL");
  await killed;
  const stopped = await rig.client(rig.signed("release", "stop", "-d", "/site/stopped", rig.addressOf(1)));
  rmSync(rig.path("hook3.hold.stopped"));
  expect(stopped.status, stopped.stderr).toBe(0);
  expect(state()).toBe("b: a b");
  expect(await run("rollback")).toMatchObject({ status: 0 });
  expect(state()).toBe("a: a b");
});

test("a rollback succeeds even if the `check` hook now rejects the current files", async () => {
  const { deploy, state, run } = site("emergency");
  await deploy("a");
  await deploy("strict", "--drop-retained");
  for (const server of SERVERS) writeFileSync(rig.path(`hook${server}.strict`), "");
  const ended = await run("rollback");
  for (const server of SERVERS) rmSync(rig.path(`hook${server}.strict`));
  expect(ended).toMatchObject({ status: 0, stderr: expect.stringContaining("restored as it was kept") });
  expect(state()).toBe("a: a");
});

test("concurrent deployments keep each other's assets, unless a later one supersedes them", async () => {
  const { deploy, state, words } = site("concurrent");
  await deploy("a");
  const builds = ["b", "c", "d"];
  const results = await Promise.all(builds.map((build) => rig.client(words(sourceOf(build), "--json"))));
  for (const { status, stdout } of results.filter((each) => each.status !== 0))
    expect({ status, stdout }).toEqual({ status: 3, stdout: expect.stringContaining("superseded") });
  const deployed = builds.filter((_, at) => results[at]?.status === 0);
  expect(deployed).not.toEqual([]);
  const assets = builds.map((build) => (deployed.includes(build) ? ` ${build}` : `( ${build})?`)).join("");
  await until("the servers agree", () => new RegExp(`^[${deployed.join("")}]: a${assets}$`).test(state()));
});

test.each([1, 3])(
  "server %d does not block the next build after its `check` hook has rejected the current one",
  async (server) => {
    const { deploy, stateOn, state, words } = site(`outdated${server}`);
    await deploy("a");
    writeFileSync(rig.path(`hook${server}.strict`), "");
    expect(await rig.client(words(sourceOf("strict")))).toMatchObject({ status: 3 });
    await until(
      "the other servers have switched",
      () => stateOn(2) === "strict: a strict" && stateOn(4 - server) === stateOn(2),
    );
    expect(stateOn(server)).toBe("a: a strict");
    await deploy("fixed");
    rmSync(rig.path(`hook${server}.strict`));
    expect(state()).toBe("fixed: a fixed strict");
  },
);

test("a name with new content is reported, and a sync without the option suggests it", async () => {
  const { words, path } = site("names");
  const hashed = (hash: string, text: string) => sourceOf("a", { [`assets/index-${hash}.js`]: text });
  await rig.client(words(hashed("Bx3k_a9Q", "one")));
  const reused = await rig.client(words(hashed("Bx3k_a9Q", "two"), "--json"));
  expect(parseJsonRows(reused)).toContainEqual(expect.objectContaining({ reason: "retained_name_reused" }));
  expect(readFileSync(join(rig.rootOf(3), "names/assets/index-Bx3k_a9Q.js"), "utf8")).toBe("two");
  const dropping = await rig.sync("--replace", `${hashed("Bx3k_a9Q", "two")}:${path}`, rig.addressOf(1));
  expect(dropping.stderr).toContain("the replaced version was deployed with `retain`");
  writeFileSync(rig.path("hook1.hold.names"), "");
  const plain = rig.sync("--replace", `${hashed("D0pq-71z", "three")}:${path}`, rig.addressOf(1));
  await until("the upload has started", async () => path in ((await rig.page(1, "/downloading/")) as object));
  await pause(1_500); // The client looks for the hint only while it waits.
  rmSync(rig.path("hook1.hold.names"));
  expect(await plain).toMatchObject({
    status: 0,
    stderr: expect.stringContaining("add --retain 'assets/**'"),
  });
  expect(existsSync(join(rig.rootOf(3), "names/.ciruela-retain"))).toBe(false);
});

test("the library retains files, and a change to one file is a release of its own", async () => {
  const { state, path, history } = site("library");
  for (const [name, value] of Object.entries(rig.environment())) vi.stubEnv(name, value);
  const library = createRequire(import.meta.url)("ciruela") as typeof api;
  const cluster = await library.connect({ hosts: [rig.addressOf(1)], port: rig.port, key: rig.keyFile });
  const deploy = (name: string) =>
    cluster.deploy(
      path,
      { files: { "index.html": name, [`assets/${name}.js`]: name } },
      { retain: ["assets/**"] },
    );
  const results = [
    await deploy("a"),
    await deploy("b"),
    await cluster.update(path, "index.html", () => "edited"),
  ];
  expect(state()).toBe("edited: a b");
  expect(await history()).toEqual(results.map(({ image }) => image).toReversed());
  await expect(cluster.deploy(path, { files: { a: "" } }, { retainForMs: 1 })).rejects.toMatchObject({
    code: "usage",
  });
  await expect(deploy("invalid")).rejects.toMatchObject({ outcome: "not_applied" });
  await cluster.close();
  vi.unstubAllEnvs();
});

test("a server that was down catches up with the retained files", async () => {
  const { deploy, state } = site("returning");
  await deploy("a");
  await rig.stop(3);
  await deploy("b");
  await deploy("c");
  await rig.start(3);
  await until("the server has caught up", () => state() === "c: a b c");
});

test("no file of a revoked key is retained", async () => {
  const { state, words, path } = site("revoked");
  const forged = [
    "sync",
    "-i",
    leaked.file,
    "--replace",
    `${sourceOf("forged")}:${path}`,
    "--retain",
    "assets/**",
  ];
  expect(await rig.client([...forged, rig.addressOf(1)])).toMatchObject({ status: 0 });
  for (const server of SERVERS) {
    await rig.stop(server);
    writeFileSync(join(rig.configOf(server), "master.key"), rig.publicKey);
  }
  await rig.startAll(3);
  const ended = await rig.client(words(sourceOf("trusted")));
  expect(ended).toMatchObject({ status: 0, stderr: expect.stringContaining("no longer accept its key") });
  expect(state()).toBe("trusted: trusted");
});

test("a build replaces a page that is damaged on every server, and retains the assets", async () => {
  const { deploy, state, words, run } = site("damaged");
  await deploy("a");
  // The servers would repair the page from another test's path if that had the same content.
  expect((await rig.client(words(sourceOf("b", { "index.html": "§" })))).status).toBe(0);
  for (const server of SERVERS) writeFileSync(join(rig.rootOf(server), "damaged/index.html"), "X");
  const { status, stdout, stderr } = await rig.client(words(sourceOf("c")));
  expect([status, state()], stderr).toEqual([0, "c: a b c"]);
  expect(stderr).toContain("the new assets cannot be deployed first");
  expect(stdout + stderr).toContain('2 files that this build does not have (newly retained: "assets/b.js")');
  expect(await run("rollback")).toMatchObject({
    status: 3,
    stderr: expect.stringContaining("no reachable server has an intact copy of /index.html"),
  });
  expect((await run("rollback")).stderr).toContain("this rollback only cancels it");
});

test("a file that is deleted on every server costs neither the assets nor the current build", async () => {
  const { deploy, state, words } = site("incomplete");
  await deploy("a");
  expect((await rig.client(words(sourceOf("b", { "robots.txt": "in no other file" })))).status).toBe(0);
  // A restart finds the deletion sooner than the periodic check does.
  for (const server of SERVERS) await rig.stop(server);
  for (const server of SERVERS) rmSync(join(rig.rootOf(server), "incomplete/robots.txt"));
  await rig.startAll(3);
  expect((await rig.client(words(sourceOf("c"), "--dry-run"))).stdout).toContain("retained  /assets/b.js");
  const rejected = await rig.client(words(sourceOf("invalid"), "--canary", "1"));
  expect([rejected.status, state()], rejected.stderr).toEqual([3, "b: a b"]);
  expect(rejected.stderr).toContain("a failed canary cannot roll back");
  expect(rejected.stderr).toContain("is serving a version with missing files");
  expect((await rig.client(words(sourceOf("unhealthy"), "--canary", "1"))).status).toBe(3);
  expect((await rig.client(words(sourceOf("c"), "--dry-run"))).stdout).toContain("retained  /assets/b.js");
  await deploy("c");
  expect(state()).toBe("c: a b c");
});
