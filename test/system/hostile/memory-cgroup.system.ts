/** Verifies that the memory limit used by `target-servers.ts` is enforced. Requires root and a memory cgroup. */
import { spawnSync } from "node:child_process";
import { expect, test } from "vitest";
import { createMemoryCgroup } from "./memory-cgroup.ts";

const MIB = 1024 * 1024;

test("kills a process that exceeds the cgroup's memory limit and counts the kill", () => {
  const group = createMemoryCgroup(`ciruela-${process.pid}`, 64 * MIB);
  if (group === null) throw new Error("no memory cgroup is available: only resident set sizes are checked");
  const run = (mib: number) => {
    const [command = "", ...args] = group.under;
    const script = `Buffer.alloc(${mib} * 1024 * 1024, 1); console.log("done")`;
    return spawnSync(command, [...args, process.execPath, "-e", script], { encoding: "utf8" });
  };
  expect([run(1).stdout, group.kills()]).toEqual(["done\n", 0]);
  expect(run(200)).toMatchObject({ stdout: "", signal: "SIGKILL" });
  expect(group.kills()).toBeGreaterThan(0);
  group.end();
});
