/**
 * The product's main job, with real processes, sockets and files.
 *
 * @module-tag quick
 * @module-tag slow
 */
import { readFileSync } from "node:fs";
import { expect, onTestFinished, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { ClusterRig, writeFileTree } from "../../../support/rig/cluster-rig.ts";

test("a directory that is uploaded to one of three servers goes live on all of them", async () => {
  await build();
  const rig = await ClusterRig.create("127.66.175");
  onTestFinished(() => rig.close());
  await rig.startAll(3);
  const files = { "index.html": "<h1>Hello</h1>", "assets/app.js": "start();\n".repeat(10_000) };
  const source = writeFileTree(rig.path("site"), files);

  const result = await rig.sync("--replace", `${source}:/site/current`, "--confirm", "3", rig.addressOf(1));

  expect(result.status, result.stderr).toBe(0);
  for (const server of [1, 2, 3])
    for (const [name, content] of Object.entries(files))
      expect(readFileSync(rig.rootOf(server, `site/current/${name}`), "utf8")).toBe(content);
});
