/** Tests that the first deployment of server code warns about a missing versions directory, in every kind of output. */
import { writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { expect, onTestFinished, test, vi } from "vitest";
import type * as api from "../../../../adapters/client/api/declarations.d.ts";
import { build } from "../../../support/ensure-built.ts";
import { ClusterRig, parseJsonRows, writeFileTree } from "../../../support/rig/cluster-rig.ts";

const CODE = { "package.json": "{}", "main.js": "", "node_modules/a/index.js": "" };

test("only a path's first deployment of server code warns, once, and only without a versions directory", async () => {
  await build();
  const rig = await ClusterRig.create("127.66.231");
  onTestFinished(() => rig.close());
  for (const server of [1, 2]) {
    rig.configure(server, [1, 2], { app: {} });
    const settings = `directories: {app: {versions-directory: ${rig.path(`versions-${server}`)}}}`;
    writeFileSync(`${rig.configOf(server)}/server.yaml`, settings);
  }
  await rig.startAll(2);
  const hosts = [rig.addressOf(1)];
  let builds = 0;
  async function deploy(path: string, files: Record<string, string>, ...options: readonly string[]) {
    const source = writeFileTree(rig.path(`source-${++builds}`), { ...files, build: `${builds}` });
    const result = await rig.sync("--confirm", "all", ...options, `${source}:${path}`, ...hosts);
    expect(result.status, result.stderr).toBe(0);
    return { ...result, warnings: result.stderr.match(/^warning: .*versions directory.*/gm) ?? [] };
  }

  expect((await deploy("/site/a", CODE, "--replace")).warnings).toEqual([
    expect.stringMatching(/\/site\/a gets Node.js code \("main.js"\).*\{site: \{versions-directory: /),
  ]);
  expect((await deploy("/site/a", CODE, "--replace")).warnings).toEqual([]);
  expect((await deploy("/app/a", CODE, "--replace")).warnings).toEqual([]);
  expect((await deploy("/site/appended", CODE, "--append")).warnings).toEqual([]);
  expect((await deploy("/site/page", { "index.html": "", "main.js": "" }, "--replace")).warnings).toEqual([]);
  const rows = parseJsonRows(await deploy("/site/json", CODE, "--json", "--replace"));
  expect(rows.filter((row) => row["type"] === "warning")).toMatchObject([
    { reason: "no_versions_directory", path: "/site/json" },
  ]);

  onTestFinished(() => void vi.unstubAllEnvs());
  for (const [name, value] of Object.entries(rig.environment())) vi.stubEnv(name, value);
  const { connect } = createRequire(import.meta.url)("ciruela") as typeof api;
  const codes: api.Warning["code"][] = [];
  const onWarning = ({ code }: api.Warning): void => void codes.push(code);
  const cluster = await connect({ hosts, port: rig.port, key: rig.keyFile, onWarning });
  onTestFinished(() => cluster.close());
  await cluster.deploy("/site/library", { files: { "index.php": "" } });
  expect(codes).toEqual(["no_versions_directory"]);
});
