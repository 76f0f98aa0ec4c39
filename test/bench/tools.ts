/** Command lines for the standard copy tools (cp, tar and rsync) that serve as baselines. */
import { mkdirSync } from "node:fs";
import { type Command, has, run } from "./process.ts";
import { type Cost, costOf } from "./row.ts";
import { settle } from "./tree.ts";

export type Tool = {
  readonly name: string;
  readonly program: string;
  /** True if the tool flushes the copy to disk before it exits. Otherwise, we time a `sync -f` afterwards. */
  readonly syncs: boolean;
  command(source: string, target: string): Command;
};

export const CP: Tool = {
  name: "cp -a",
  program: "cp",
  syncs: false,
  command: (source, target) => ["cp", "-aT", source, target],
};

export const TAR: Tool = {
  name: "tar pipe",
  program: "tar",
  syncs: false,
  command: (source, target) => [
    ...(["sh", "-c", 'tar -C "$1" -cf - . | tar -C "$2" -xf -', "sh"] as const),
    source,
    target,
  ],
};

export const RSYNC: Tool = {
  name: "rsync -a",
  program: "rsync",
  syncs: false,
  command: (source, target) => ["rsync", "-a", `${source}/`, `${target}/`],
};

export const RSYNC_FSYNC: Tool = {
  name: "rsync -a --fsync",
  program: "rsync",
  syncs: true,
  command: (source, target) => ["rsync", "-a", "--fsync", `${source}/`, `${target}/`],
};

export const COPY_TOOLS: readonly Tool[] = [CP, TAR, RSYNC, RSYNC_FSYNC];

/** Returns an rsync tool that creates a new tree and hard-links unchanged files to `copyBefore`. */
export function linkingTool(copyBefore: string): Tool {
  return {
    name: "rsync -a --link-dest",
    program: "rsync",
    syncs: false,
    command: (source, target) => ["rsync", "-a", `--link-dest=${copyBefore}`, `${source}/`, `${target}/`],
  };
}

const installed = new Map<string, boolean>();

export function isInstalled({ program }: Pick<Tool, "program">): boolean {
  const known = installed.get(program) ?? has(program);
  installed.set(program, known);
  return known;
}

/** Copies `source` to `target` and returns the cost. The tool must be installed. */
export async function copy(tool: Tool, source: string, target: string): Promise<Cost> {
  mkdirSync(target, { recursive: true });
  await settle(source);
  const used = await run(tool.command(source, target));
  const synced = tool.syncs ? 0 : (await run(["sync", "-f", target])).seconds;
  return { ...costOf(used), durableSeconds: used.seconds + synced };
}
