/** Limits a process's memory with a cgroup, so that Linux kills the process if it exceeds the limit. */
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";

/** For cgroup v1 and v2: the root directory, the file that sets the limit and the file that counts OOM kills. */
const KINDS = [
  { top: "/sys/fs/cgroup/memory", limit: "memory.limit_in_bytes", told: "memory.oom_control" },
  { top: "/sys/fs/cgroup", limit: "memory.max", told: "memory.events" },
] as const;
const KILLS = /^oom_kill (\d+)$/m;

export type MemoryGroup = {
  /** Command prefix that runs a process inside the cgroup. */
  readonly under: readonly string[];
  /** Returns how many processes in the cgroup the OOM killer has killed. */
  kills(): number;
  /** Removes the cgroup. All its processes must have exited. */
  end(): void;
};

/** Creates a cgroup limited to `bytes`. Returns null if memory cgroups are unavailable or we may not create one. */
export function memoryGroup(name: string, bytes: number): MemoryGroup | null {
  for (const { top, limit, told } of KINDS) {
    const folder = join(top, name);
    try {
      mkdirSync(folder);
    } catch {
      continue;
    }
    if (!existsSync(join(folder, limit))) {
      rmdirSync(folder);
      continue;
    }
    writeFileSync(join(folder, limit), String(bytes));
    return {
      under: ["sh", "-c", 'echo $$ > "$0" && exec "$@"', join(folder, "cgroup.procs")],
      kills: () => Number(KILLS.exec(readFileSync(join(folder, told), "utf8"))?.[1] ?? 0),
      end: () => rmdirSync(folder),
    };
  }
  return null;
}
