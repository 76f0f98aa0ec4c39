/** Tests a deployment with `retain` on a real file system that is too small for the retained files. */
import { spawnSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { ClusterRig, writeFileTree } from "../../../support/rig/cluster-rig.ts";

test("names the retained file that does not fit, and --drop-retained removes it", async ({ skip }) => {
  await build();
  const rig = await ClusterRig.create("127.0.175");
  for (const server of [1, 2, 3]) rig.configure(server, [1, 2, 3]);
  const small = rig.rootOf(3);
  onTestFinished(async () => {
    spawnSync("umount", ["-l", small]);
    await rig.close();
  });
  mkdirSync(small, { recursive: true });
  // Mounting needs root, and some containers forbid it even then.
  if (spawnSync("mount", ["-t", "tmpfs", "-o", "size=4m", "small", small]).status !== 0) skip();
  await Promise.all([1, 2, 3].map((server) => rig.start(server)));
  function sync(page: string, assets: Record<string, string>, ...options: string[]) {
    const source = writeFileTree(rig.path(page), { page, [`assets/${page}.js`]: page, ...assets });
    const common = ["--retain", "assets/**", "--confirm", "all", "--replace", `${source}:/site/a`];
    return rig.client(rig.signed("sync", ...common, ...options, rig.addressOf(1)));
  }
  expect((await sync("one", {})).status).toBe(0);
  const large = await sync("large", { "assets/video": randomBytes(2_500_000).toString("hex") }, "--concise");
  expect([large.status, large.stderr.match(/the version needs|disk is full/g)]).toEqual([
    3,
    ["the version needs"],
  ]);

  const blocked = await sync("small", {});
  expect(blocked.status).toBe(3);
  expect(blocked.stderr).toMatch(/such as "assets\/video" \(4\.8 MiB\).* --drop-retained/);
  const { status, stderr } = await sync("small", {}, "--drop-retained");
  expect(status, stderr).toBe(0);
  expect(readFileSync(join(small, "a/page"), "utf8")).toBe("small");
});
