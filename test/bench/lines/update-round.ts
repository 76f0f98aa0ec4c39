/**
 * Runs one round of `rows/cluster-update-traffic.ts` in its own namespaces, like `inside.ts`.
 *
 *   update-round.ts RESULT DIRECTORY SERVERS BEFORE AFTER
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { BenchCluster } from "../harness/cluster.ts";
import { expectSameTree } from "../harness/source-trees.ts";
import type { RunCost } from "../results.ts";
import { createRateLimitedNetwork } from "./rate-limited-network.ts";

/** The cost of the update, and the bytes that the client sent over its link, including headers. */
export type UpdateRoundResult = { readonly cost: RunCost; readonly clientBytes: number };

const NETNS_DIRECTORY = "/run/netns";

const [resultFile = "", directory = "", servers = "", before = "", after = ""] = process.argv.slice(2);
mkdirSync(NETNS_DIRECTORY, { recursive: true });
execFileSync("mount", ["-t", "tmpfs", "lines", NETNS_DIRECTORY]);
const network = createRateLimitedNetwork(Number(servers));
const cluster = await BenchCluster.open(directory, Number(servers), { network });
try {
  const entryPoints = [network.addressOf(1)];
  await cluster.replace(before, "current", entryPoints);
  const sentBefore = network.clientSent();
  const cost = await cluster.replace(after, "current", entryPoints);
  const result: UpdateRoundResult = { cost, clientBytes: network.clientSent() - sentBefore };
  for (const server of cluster.started) await expectSameTree(after, cluster.imageOf(server, "current"));
  writeFileSync(resultFile, JSON.stringify(result));
} finally {
  await cluster.close();
  rmSync(directory, { recursive: true });
}
process.exit(0);
