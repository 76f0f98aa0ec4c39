/** What each way of spreading a directory is given, and how its end is seen. */
import { existsSync } from "node:fs";
import { pause } from "../../rig/process.ts";
import type { Lines } from "./network.ts";

export const CLIENT = "client";
const LOOK_MS = 5;
const LONGEST_MS = 300_000;

export type Spread = {
  readonly lines: Lines;
  /** A directory of files. */
  readonly source: string;
  /** Where copies go; is not there yet. */
  readonly folder: string;
  readonly servers: readonly number[];
};

/** Seconds from `begin` until all of these paths are there. */
export async function untilThere(paths: readonly string[], begin: number): Promise<number> {
  while (!paths.every((path) => existsSync(path))) {
    if (performance.now() - begin > LONGEST_MS) throw new Error("not all servers have the files");
    await pause(LOOK_MS);
  }
  return (performance.now() - begin) / 1_000;
}
