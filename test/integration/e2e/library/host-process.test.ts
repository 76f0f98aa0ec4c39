/** Tests that the built library leaves the program that uses it alone, on a closed cluster. */
import { spawn } from "node:child_process";
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { createServer, type Socket } from "node:net";
import { resolve } from "node:path";
import { build as bundle } from "esbuild";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { collectOutput } from "../../../support/rig/child-processes.ts";
import { configureClosedMode } from "../../../support/rig/closed-mode.ts";
import { ClusterRig, writeFileTree } from "../../../support/rig/cluster-rig.ts";

const SERVERS = [1, 2, 3];
let rig: ClusterRig;
let programs = 0;

beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.111");
  for (const server of SERVERS) {
    rig.configure(server, SERVERS);
    configureClosedMode(rig.configOf(server));
  }
  await rig.startAll(3);
  mkdirSync(rig.path("node_modules"));
  symlinkSync(resolve("."), rig.path("node_modules/ciruela"));
});
afterAll(() => rig.close());

/** Runs a program that has `options` for `connect`, and returns what it passes to `report`. It must print nothing but the library's warnings. */
async function run(extension: "mjs" | "cjs", text: string, flags: readonly string[] = []): Promise<unknown> {
  const file = rig.path(`program-${programs++}.${extension}`);
  const options = JSON.stringify({ hosts: [rig.addressOf(1)], port: rig.port, key: rig.keyFile });
  writeFileSync(
    file,
    `const options = ${options};\nconst report = (value) => console.log(JSON.stringify(value));\n${text}`,
  );
  const result = await collectOutput(
    spawn(process.execPath, ["--disable-warning=CiruelaWarning", ...flags, file], { env: rig.environment() }),
  );
  expect(result).toMatchObject({ status: 0, stderr: "" });
  return JSON.parse(result.stdout);
}

/** Returns the sockets, open directories, timers and signal handlers of the process. The standard streams are sockets too. */
const RESOURCES = `() => ({
  descriptors: fs.readdirSync("/proc/self/fd").filter((fd) => {
    const stats = fs.statSync("/proc/self/fd/" + fd, { throwIfNoEntry: false });
    return stats?.isSocket() || stats?.isDirectory();
  }).length,
  timers: process.getActiveResourcesInfo().filter((kind) => kind === "Timeout").length,
  signals: process.eventNames().filter((name) => String(name).startsWith("SIG")),
})`;

test("passes warnings to the process if the caller has no callback for them", async () => {
  const warnings = await run(
    "mjs",
    `import { connect } from "ciruela";
    const warnings = [];
    process.on("warning", ({ name, code }) => warnings.push([name, code]));
    const cluster = await connect(options);
    await cluster.deploy("/site/warned", { files: { "a.db": "SQLite format 3\\0\\x10\\0\\x02\\x02".padEnd(512, "\\0") } });
    await cluster.close();
    report(warnings);`,
  );
  expect(warnings).toContainEqual(["CiruelaWarning", "sqlite_wal"]);
});

test("leaves no descriptor, timer or signal handler after close, even with calls in progress", async () => {
  // The client caches the hashes and the index of a directory with this many files.
  const large = writeFileTree(
    rig.path("large"),
    Object.fromEntries(Array.from({ length: 1_000 }, (_, at) => [at, "x"])),
  );
  const sockets: Socket[] = [];
  const silent = createServer((socket) => sockets.push(socket.on("error", () => {})));
  await new Promise<void>((done) => silent.listen(rig.port, rig.addressOf(9), done));
  const result = await run(
    "mjs",
    `import fs from "node:fs";
    import { connect } from "ciruela";
    const resources = ${RESOURCES};
    const [before, { signal }] = [resources(), new AbortController()];
    const cluster = await connect(options);
    await Promise.all(Array.from({ length: 12 }, (_, at) => cluster.deploy("/site/p" + at, { files: { a: "1" } }, { signal })));
    await cluster.deploy("/site/large", { directory: "${large}" });
    await cluster.update("/site/large", "0", () => "changed");
    await cluster.watch("/site/p1").next();
    await cluster.patch("/site/p2", async ({ read }) => [{ put: "b", content: await read("a") }]);
    await cluster.deploy("/site/p2", { files: { a: "2" } }, { dryRun: true });
    await cluster.get("/site/p2", "${rig.path("copy")}");
    await new Promise((done) => cluster.patch("/site/p3", ({ read }) => new Promise(() => read("a").then(done))).catch(() => {}));
    cluster.patch("/site/p3", []).catch(() => {});
    const stuck = await connect({ ...options, hosts: ["${rig.addressOf(9)}"], cluster: "SHA256:${"A".repeat(43)}" });
    const calls = [stuck.status(), stuck.update("/site/p1", "a", () => ""), cluster.deploy("/site/p1", { files: { a: "2" } }, { confirm: 4 })];
    const codes = Promise.all(calls.map((call) => call.catch(({ code }) => code)));
    while ((await cluster.read("/site/p1", "a")) !== "2");
    await Promise.all([cluster[Symbol.asyncDispose](), stuck.close()]);
    const after = resources();
    report({ before, after, codes: await codes });`,
  ).finally(() => silent.close());
  const { before } = result as { readonly before: object };
  expect(result).toEqual({
    before,
    after: before,
    codes: Array(3).fill(expect.stringMatching(/^(interrupted|unreachable)$/)),
  });
  expect(sockets.length).toBeGreaterThan(0);
});

test("works from CommonJS in a worker thread, without the native module", async () => {
  const text = `const { Worker, isMainThread } = require("node:worker_threads");
    if (isMainThread) new Worker(__filename);
    else require("ciruela").connect(options).then(async (cluster) => {
      await cluster.deploy("/site/portable", { files: { "a/b": "1" } });
      await cluster.update("/site/portable", "a/b", (old) => old + "2");
      report([await cluster.read("/site/portable", "a/b"), Object.keys(require.cache).filter((file) => file.includes("/koffi/"))]);
    });`;
  expect(await run("cjs", text, ["--require", resolve("test/support/rig/hide-koffi.cjs")])).toEqual([
    "12",
    [],
  ]);
});

test("works inside an ES module bundle", async () => {
  const contents = `import { connect } from "ciruela";
    const cluster = await connect(options);
    await cluster.deploy("/site/bundled", { files: { a: "1" } });
    report(await cluster.read("/site/bundled", "a"));`;
  const { outputFiles } = await bundle({
    stdin: { contents, resolveDir: rig.path(".") },
    bundle: true,
    write: false,
    platform: "node",
    format: "esm",
    external: ["koffi"],
    banner: { js: 'const require = process.getBuiltinModule("module").createRequire(import.meta.url);' },
  });
  expect(await run("mjs", outputFiles[0]!.text)).toBe("1");
});

test("a refused key or a wrong cluster key affects only its own object", async () => {
  const result = await run(
    "mjs",
    `import { connect } from "ciruela";
    const variants = [{}, { key: "${rig.newKey("other").file}" }, { cluster: "SHA256:${"A".repeat(43)}" }];
    const clusters = await Promise.all(variants.map((more) => connect({ ...options, ...more })));
    const codeOf = (call) => call.then(() => "ok", ({ code, outcome }) => code + " " + outcome);
    report(await Promise.all(clusters.map(async (cluster) => [
      await codeOf(cluster.deploy("/site/keys", { files: { a: "1" } })),
      await codeOf(cluster.status()),
    ])));`,
  );
  expect(result).toEqual([
    ["ok", "ok"],
    Array(2).fill("key_not_allowed not_applied"),
    Array(2).fill("other_cluster_key not_applied"),
  ]);
});

test("processes that increment one counter lose no update", async () => {
  const prelude = `import { connect } from "ciruela";\nconst cluster = await connect(options);\n`;
  await run("mjs", `${prelude}report(await cluster.deploy("/site/counter", { files: { count: "0" } }));`);
  const increment = `${prelude}for (let at = 0; at < 4; at++) await cluster.update("/site/counter", "count", (old) => String(Number(old) + 1));\nreport(0);`;
  await Promise.all([1, 2, 3].map(() => run("mjs", increment)));
  expect(await run("mjs", `${prelude}report(await cluster.read("/site/counter", "count"));`)).toBe("12");
});
