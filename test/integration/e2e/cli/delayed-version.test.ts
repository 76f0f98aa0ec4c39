/** Tests that the command line and the library report a version that the limit of one per second has delayed. */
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

  /** Keeps the tree dated as a burst of versions would, until the server has started the download. */
  async function delay<Result>(change: () => Promise<Result>): Promise<Result> {
    // The next time must be later. It may lead the clock by a minute, and a commit waits at most five seconds for that.
    const dateAhead = (time = Math.floor(Date.now() / 1_000) + 64): void =>
      utimesSync(`${rig.rootOf(1)}/flags`, time, time);
    dateAhead();
    const result = change();
    await until("the download has started", async () => {
      dateAhead();
      return "/site/flags" in ((await rig.page(1, "/downloading/")) as object);
    });
    return result;
  }

  await delay(() => cluster.update("/site/flags", "count", () => "1"));
  expect(output).toMatch(/^version_delayed: \S+ delayed \/site\/flags, .* `mtime-step: 1ms`/);
  const source = writeFileTree(rig.path("source"), { count: "2" });
  const { stderr } = await delay(() => rig.sync("--replace", `${source}:/site/flags`, rig.addressOf(1)));
  expect(stderr).toMatch(/^warning: \S+ delayed \/site\/flags, .* `mtime-step: 1ms`/m);
});
