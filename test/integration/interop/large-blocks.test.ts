/** Checks what the manual says about 1.0.0-alpha.5 and a version with blocks of 1 MiB. */
import { spawnSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { build, COMPILED_ADAPTERS } from "../../support/ensure-built.ts";
import { until } from "../../support/rig/child-processes.ts";
import { ClusterRig, writeFileTree } from "../../support/rig/cluster-rig.ts";
import { buildRelease, RELEASES } from "./harness/build-old-release.ts";

test("1.0.0-alpha.5 fails to read large blocks with a clear error, is not offered them, and keeps their files after a downgrade", async ({
  skip,
}) => {
  const commit = RELEASES.find((each) => each.startsWith("6409798e"));
  const [old] = await Promise.all([buildRelease(commit), build()]);
  const programs = old.ok ? old.programs : skip(old.why);
  const rig = await ClusterRig.create("127.0.48");
  onTestFinished(() => rig.close());
  for (const server of [1, 2]) rig.configure(server, [1, 2]);
  const startOld = (server) =>
    rig.run(
      server,
      rig.commandOf(server).map((word) => word.replace(join(COMPILED_ADAPTERS, "/"), `${programs}/`)),
    );
  const runOld = (...args) =>
    spawnSync(
      process.execPath,
      [join(programs, "cli/main.js"), "--port", `${rig.port}`, ...args, rig.addressOf(1)],
      {
        encoding: "utf8",
        env: rig.environment(),
      },
    );
  const problems = async () => (await rig.page(1)).problems.map(({ code }) => code);
  const weights = "weights ".repeat(300_000);
  const upload = ["--replace", `${writeFileTree(rig.path("model"), { weights })}:/site/a`];
  const hasWeights = (server) => readFileSync(join(rig.rootOf(server), "a/weights"), "utf8") === weights;

  await rig.start(1);
  expect((await rig.sync(...upload, "--block-size", "1MiB", "--confirm", "1", rig.addressOf(1))).status).toBe(
    0,
  );
  expect(runOld("get", "-d", "/site/a", "-o", rig.path("copy"))).toMatchObject({
    status: 69,
    stderr: expect.stringContaining("blocks of 1 MiB, which need a newer release"),
  });
  await startOld(2);
  await until("the old peer is reported", async () =>
    (await problems()).includes("large_blocks_unsupported"),
  );
  expect(readdirSync(rig.rootOf(2))).toEqual([]);

  await rig.stop(1);
  await startOld(1);
  expect(hasWeights(1)).toBe(true);
  expect(runOld(...rig.signed("sync", ...upload, "--confirm", "all")).status).toBe(0);
  expect(hasWeights(2)).toBe(true);
});
