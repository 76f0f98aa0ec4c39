/** The task that each tool performs in the rate-limited network benchmark, and a helper that detects its completion. */
import { existsSync } from "node:fs";
import { pause } from "../../support/rig/child-processes.ts";
import type { RateLimitedNetwork } from "./rate-limited-network.ts";

export const CLIENT_HOST = "client";
const POLL_INTERVAL_MS = 5;
const TIMEOUT_MS = 300_000;

export type DistributionTask = {
  readonly network: RateLimitedNetwork;
  /** The directory of files to distribute. */
  readonly source: string;
  /** Destination directory for the copies. It does not exist yet. */
  readonly directory: string;
  readonly servers: readonly number[];
};

/** Waits until all paths exist, and returns the seconds elapsed since `begin`. */
export async function waitForPaths(paths: readonly string[], begin: number): Promise<number> {
  while (!paths.every((path) => existsSync(path))) {
    if (performance.now() - begin > TIMEOUT_MS) throw new Error("not all servers have the files");
    await pause(POLL_INTERVAL_MS);
  }
  return (performance.now() - begin) / 1_000;
}
