/** Checks that the client names the line of `peers.txt` that prevents a directory's first voter list. */
import { expect, onTestFinished, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { ClusterRig, writeFileTree } from "../../../support/rig/cluster-rig.ts";
import { EXPIRING_DEADLINE } from "../../../support/time-limits.ts";

test("doctor and put-file name a line whose server has never run", async () => {
  await build();
  const rig = await ClusterRig.create("127.0.188");
  onTestFinished(() => rig.close());
  for (const server of [1, 2]) rig.configure(server, [1, 2, 3]);
  await Promise.all([rig.start(1), rig.start(2)]);
  const source = writeFileTree(rig.path("source"), { file: "content" });
  const host = rig.addressOf(1);
  expect((await rig.sync("--confirm=2", `--replace=${source}:/site/a`, host)).status).toBe(0);
  const file = ["-d", "/site/a", "-s", `${source}/file`, "-f", "/b"];
  const [doctor, change] = await Promise.all([
    rig.client(rig.signed("doctor", host)),
    rig.client(rig.signed("put-file", "-t", EXPIRING_DEADLINE, ...file, host)),
  ]);
  const remedy = `correct the line "${rig.addressOf(3)}" in peers.txt`;
  const lines = change.stderr.trimEnd().split("\n");
  expect(doctor.stdout).toContain(remedy);
  expect(lines.find((line) => line.includes("waiting for every listed server"))).toContain(remedy);
  expect(lines.at(-1)).toContain(remedy);
});
