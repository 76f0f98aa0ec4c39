/** Limits a process's memory with a cgroup, so that Linux kills the process if it exceeds the limit. */
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";

/** For cgroup v1 and v2: the root directory, the file that sets the limit and the file that counts OOM kills. */
const CGROUP_VERSIONS = [
  { top: "/sys/fs/cgroup/memory", limit: "memory.limit_in_bytes", told: "memory.oom_control" },
  { top: "/sys/fs/cgroup", limit: "memory.max", told: "memory.events" },
] as const;
const OOM_KILL_PATTERN = /^oom_kill (\d+)$/m;

export type MemoryCgroup = {
  /** Command prefix that runs a process inside the cgroup. */
  readonly under: readonly string[];
  /** Returns how many processes in the cgroup the OOM killer has killed. */
  kills(): number;
  /** Removes the cgroup. All its processes must have exited. */
  end(): void;
};

/** Creates a cgroup limited to `bytes`. Returns null if memory cgroups are unavailable or we may not create one. */
export function createMemoryCgroup(name: string, bytes: number): MemoryCgroup | null {
  for (const { top: root, limit, told: eventsFile } of CGROUP_VERSIONS) {
    const directory = join(root, name);
    try {
      mkdirSync(directory);
    } catch {
      continue;
    }
    if (!existsSync(join(directory, limit))) {
      rmdirSync(directory);
      continue;
    }
    writeFileSync(join(directory, limit), String(bytes));
    return {
      under: ["sh", "-c", 'echo $$ > "$0" && exec "$@"', join(directory, "cgroup.procs")],
      kills: () => Number(OOM_KILL_PATTERN.exec(readFileSync(join(directory, eventsFile), "utf8"))?.[1] ?? 0),
      end: () => rmdirSync(directory),
    };
  }
  return null;
}
