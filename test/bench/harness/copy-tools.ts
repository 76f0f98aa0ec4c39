/** Command lines for the standard copy tools (cp, tar and rsync) that serve as baselines. */
import { mkdirSync } from "node:fs";
import { type CommandLine, isProgramOnPath, runMeasured } from "./process-usage.ts";
import { type RunCost, costFromUsage } from "../results.ts";
import { flushAndWarmCache } from "./source-trees.ts";

export type CopyTool = {
  readonly name: string;
  readonly program: string;
  /** True if the tool flushes the copy to disk before it exits. Otherwise, we time a `sync -f` afterwards. */
  readonly syncs: boolean;
  command(source: string, target: string): CommandLine;
};

export const CP: CopyTool = {
  name: "cp -a",
  program: "cp",
  syncs: false,
  command: (source, target) => ["cp", "-aT", source, target],
};

export const TAR: CopyTool = {
  name: "tar pipe",
  program: "tar",
  syncs: false,
  command: (source, target) => [
    ...(["sh", "-c", 'tar -C "$1" -cf - . | tar -C "$2" -xf -', "sh"] as const),
    source,
    target,
  ],
};

export const RSYNC: CopyTool = {
  name: "rsync -a",
  program: "rsync",
  syncs: false,
  command: (source, target) => ["rsync", "-a", `${source}/`, `${target}/`],
};

export const RSYNC_FSYNC: CopyTool = {
  name: "rsync -a --fsync",
  program: "rsync",
  syncs: true,
  command: (source, target) => ["rsync", "-a", "--fsync", `${source}/`, `${target}/`],
};

export const COPY_TOOLS: readonly CopyTool[] = [CP, TAR, RSYNC, RSYNC_FSYNC];

/** Returns an rsync tool that creates a new tree and hard-links unchanged files to `previousCopy`. */
export function rsyncLinkDestTool(previousCopy: string): CopyTool {
  return {
    name: "rsync -a --link-dest",
    program: "rsync",
    syncs: false,
    command: (source, target) => ["rsync", "-a", `--link-dest=${previousCopy}`, `${source}/`, `${target}/`],
  };
}

const installed = new Map<string, boolean>();

export function isInstalled({ program }: Pick<CopyTool, "program">): boolean {
  const known = installed.get(program) ?? isProgramOnPath(program);
  installed.set(program, known);
  return known;
}

/** Copies `source` to `target` and returns the cost. The tool must be installed. */
export async function measureCopy(tool: CopyTool, source: string, target: string): Promise<RunCost> {
  mkdirSync(target, { recursive: true });
  await flushAndWarmCache(source);
  const usage = await runMeasured(tool.command(source, target));
  const synced = tool.syncs ? 0 : (await runMeasured(["sync", "-f", target])).seconds;
  return { ...costFromUsage(usage), durableSeconds: usage.seconds + synced };
}
