/**
 * Tests that the command line and the library report a version that the limit of one per second has delayed.
 *
 * @module-tag extended
 */
import { utimesSync } from "node:fs";
import { createRequire } from "node:module";
import { expect, onTestFinished, test, vi } from "vitest";
import type * as api from "../../../../adapters/client/api/declarations.d.ts";
import { build } from "../../../support/ensure-built.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { ClusterRig, writeFileTree } from "../../../support/rig/cluster-rig.ts";

test("a delayed client names mtime-step", async () => {
  await build();
  const rig = await ClusterRig.create("127.66.107");
  onTestFinished(() => rig.close());
  onTestFinished(() => void vi.unstubAllEnvs());
  for (const [name, value] of Object.entries(rig.environment())) vi.stubEnv(name, value);
  await rig.startAll(1);
  const { connect } = createRequire(import.meta.url)("ciruela") as typeof api;
  let output = "";
  const onWarning = ({ code, message }: api.Warning): void => void (output = `${code}: ${message}`);
  const cluster = await connect({ hosts: [rig.addressOf(1)], port: rig.port, key: rig.keyFile, onWarning });
  onTestFinished(() => cluster.close());
  await cluster.deploy("/site/flags", { files: { count: "0" } });

  /** Dates the tree as a burst of versions would. A slow attempt may not have to wait, so the next gets more time. */
  async function repeatUntilDelayed(change: (content: string) => Promise<unknown>): Promise<void> {
    let aheadSeconds = 60;
    output = "";
    await until("a version is delayed", async () => {
      const time = Math.floor(Date.now() / 1_000) + aheadSeconds++;
      utimesSync(`${rig.rootOf(1)}/flags`, time, time);
      await change(`${Date.now()}`);
      return output.includes("mtime-step");
    });
  }

  await repeatUntilDelayed((count) => cluster.update("/site/flags", "count", () => count));
  expect(output).toMatch(/^version_delayed: \S+ delayed \/site\/flags, .* `mtime-step: 1ms`/);
  await repeatUntilDelayed(async (count) => {
    const source = writeFileTree(rig.path("source"), { count });
    output = (await rig.sync("--replace", `${source}:/site/flags`, rig.addressOf(1))).stderr;
  });
  expect(output).toMatch(/^warning: \S+ delayed \/site\/flags, .* `mtime-step: 1ms`/m);
});
