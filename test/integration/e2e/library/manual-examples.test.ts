/**
 * Type-checks and runs the examples of `docs/library.md` in a project that has only the packed file, and then runs the
 * flag service to which that page links.
 */
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { copyFileSync, mkdirSync, readdirSync, readFileSync } from "node:fs";
import { resolve } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { ClusterRig, writeFileTree } from "../../../support/rig/cluster-rig.ts";
import { TEST_TIMEOUT_MS } from "../../../support/time-limits.ts";

const SERVERS = [1, 2, 3];
const FLAG_SERVICE = "examples/feature-flags/project/flag-service.mjs";

test("the manual's examples pass strict type checks, and work against three servers", async () => {
  await build();
  const rig = await ClusterRig.create("127.0.109");
  onTestFinished(() => rig.close());
  for (const server of SERVERS) {
    rig.configure(server, SERVERS);
    writeFileTree(rig.configOf(server), { "server.yaml": "keep-versions: 2\n" });
  }
  const examplesIn = (language: string): string =>
    [...readFileSync("docs/library.md", "utf8").matchAll(/^```(\w+)\n(.*?)^```/gms)]
      .flatMap(([, name, code]) => (name === language ? code : []))
      .join("\n")
      .replace(/"web(\d)"/g, (_, server) => `"${rig.addressOf(Number(server))}:${rig.port}"`);
  const compilerOptions = {
    strict: true,
    module: "nodenext",
    target: "es2022",
    types: [],
    skipLibCheck: false,
  };
  const cwd = writeFileTree(rig.path("project"), {
    "main.mts": `${examplesIn("ts")}await cluster.deploy("/site/flags", { files: { "flags.json": "{}" } });\n`,
    "ciruela.yaml": JSON.stringify({
      targets: {
        production: {
          hosts: SERVERS.map((server) => `${rig.addressOf(server)}:${rig.port}`),
          identity: "deploy.key",
        },
      },
    }),
    "typed.cts": `import ciruela = require("ciruela");\n// @ts-expect-error\nciruela.connect({ hosts: "web1" });\n`,
    "tsconfig.json": JSON.stringify({ compilerOptions }),
    "build/index.html": "page",
  });
  copyFileSync(rig.keyFile, `${cwd}/deploy.key`);
  const packed = execFileSync("npm", ["pack", "--silent", "--ignore-scripts", "--pack-destination", cwd], {
    encoding: "utf8",
  });
  mkdirSync(`${cwd}/node_modules/ciruela`, { recursive: true });
  execFileSync(
    "tar",
    ["-xf", packed.trim().split("\n").at(-1)!, "-C", "node_modules/ciruela", "--strip-components=1"],
    { cwd },
  );
  await rig.startAll(3);
  const run = (program: string) =>
    spawnSync(process.execPath, [program], {
      cwd,
      encoding: "utf8",
      env: rig.environment(),
      timeout: TEST_TIMEOUT_MS,
    });
  expect(run(resolve("node_modules/typescript/bin/tsc"))).toMatchObject({ status: 0, stdout: "" });
  const result = run("main.mjs");
  expect(result).toMatchObject({ status: 0, stderr: "" });
  expect(result.stdout).toMatch(
    / is on 3 servers\n\{"USD":1.0842,"CHF":0.9514\}\n(?:.*\n){5}added \/flags.json\n$/,
  );
  const served = (file: string) => readFileSync(`${rig.rootOf(2)}/${file}`, "utf8");
  expect([served("current/index.html"), JSON.parse(served("data/count.json")).count]).toEqual(["page", 1]);
  expect(() => served("data/flags.json")).toThrow(/ENOENT/);
  expect(readdirSync(`${cwd}/copy`)).toEqual(["index.html"]);

  const services = [8, 9].map((host) => {
    const text = readFileSync(FLAG_SERVICE, "utf8")
      .replaceAll("/flags/current", "/site/flags")
      .replace('8080, "127.0.0.1"', `${rig.port}, "${rig.addressOf(host)}"`);
    writeFileTree(cwd, { [`${host}.mjs`]: text });
    const service = spawn(process.execPath, [`${host}.mjs`], {
      cwd,
      env: rig.environment(),
      stdio: "ignore",
    });
    onTestFinished(() => void service.kill());
    return `http://${rig.addressOf(host)}:${rig.port}`;
  });
  const readAll = () => Promise.all(services.map(async (url) => (await fetch(url)).json()));
  const expectFlags = (flags: object) => expect.poll(readAll).toEqual([flags, flags]);
  await expectFlags({});
  await Promise.all(services.map((url, at) => fetch(`${url}/flag${at}`, { method: "PUT" })));
  expect((await fetch(`${services[1]}/flag0`, { method: "DELETE" })).status).toBe(204);
  await expectFlags({ flag0: false, flag1: true });
});
