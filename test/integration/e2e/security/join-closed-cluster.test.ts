/**
 * A server that has the cluster key but no `mode: closed` setting joins a closed cluster. It must never expose the
 * cluster's data in plaintext.
 */
import { existsSync, rmSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { configureClosedMode, TEST_CLUSTER_KEY } from "../../../support/rig/closed-mode.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig } from "../../../support/rig/cluster-rig.ts";

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.185");
  for (const each of [1, 3]) {
    rig.configure(each, each === 1 ? [1, 2] : [1, each]);
    configureClosedMode(rig.configOf(each));
    if (each > 1) rmSync(join(rig.configOf(each), "server.yaml"));
  }
  await rig.start(1);
  const source = writeFileTree(rig.path("source"), { file: "secret" });
  const sent = await rig.sync(
    "--cluster",
    TEST_CLUSTER_KEY.id,
    "--append",
    `${source}:/site/secret`,
    rig.addressOf(1),
  );
  if (sent.status !== 0) throw new Error(sent.stderr);
});
afterAll(() => rig.close());

/** Polls a status page over plain HTTP until the server has the image, and returns the distinct responses. */
async function collectPlaintextResponses(server: number, path: string): Promise<ReadonlySet<string>> {
  const responses = new Set<string>();
  const hasImage = (): boolean => existsSync(rig.rootOf(server, "site/secret/file"));
  await until(`server ${server} has the image`, async () => {
    const isLast = hasImage();
    const response = await fetch(`http://${rig.addressOf(server)}:${rig.port}${path}`).catch(() => null);
    if (response !== null) responses.add(`${response.status} ${await response.text()}`.trim());
    return isLast;
  });
  return responses;
}

test("a new server that no peer lists is closed from its first request", async () => {
  const [responses] = await Promise.all([collectPlaintextResponses(3, "/configs/"), rig.start(3)]);
  expect([...responses]).toEqual([
    "426 This cluster requires HTTPS. Use https:// with the same host and port.",
  ]);
  await rig.stop(3);
});
