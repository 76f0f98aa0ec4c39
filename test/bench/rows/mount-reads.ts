/**
 * Benchmarks reading a whole directory through a mount, compared with unencrypted `sshfs` and with `ciruela get`.
 * Requires root.
 */
import { closeSync, mkdirSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pause } from "../../support/rig/child-processes.ts";
import { BenchCluster } from "../harness/cluster.ts";
import {
  type CommandLine,
  stopProcess,
  type ProcessEnvironment,
  memoryMiBOf,
  processorSecondsOf,
  runMeasured,
  startBackground,
} from "../harness/process-usage.ts";
import {
  type RunCost,
  costFromUsage,
  CostsByTool,
  type BenchmarkGroup,
  type BenchmarkContext,
  type BenchmarkResult,
} from "../results.ts";
import { isInstalled } from "../harness/copy-tools.ts";
import { expectSameTree, makeLargeFile, makeSmallFiles, flushAndWarmCache } from "../harness/source-trees.ts";
import { checkedPid } from "../../support/rig/process-ids.ts";

const LARGE_BYTES = 1024 * 1024 * 1024;
const FILES = 20_000;
const ROWS = {
  "mount-large": "1024 MiB read through a mount",
  "mount-small": "20000 files of 4 KiB, read through a mount",
} as const;
const [MOUNT, REMOUNT, GET, SSHFS] = [
  "ciruela mount",
  "ciruela mount, again",
  "ciruela get",
  "sshfs",
] as const;
const SFTP_SERVER = "/usr/lib/openssh/sftp-server";
const MOUNT_TIMEOUT_MS = 30_000;

export const mountBenchmarks: BenchmarkGroup = { rows: ROWS, measure };

async function measure(context: BenchmarkContext): Promise<readonly BenchmarkResult[]> {
  const rows: BenchmarkResult[] = [];
  if (context.isSelected("mount-large")) {
    const source = makeLargeFile(join(context.directory, "large"), Math.ceil(LARGE_BYTES / context.scale));
    rows.push(await measureReads("mount-large", source, context));
  }
  if (context.isSelected("mount-small")) {
    const source = makeSmallFiles(join(context.directory, "small"), FILES / context.scale);
    rows.push(await measureReads("mount-small", source, context));
  }
  return rows;
}

async function measureReads(
  id: keyof typeof ROWS,
  source: string,
  context: BenchmarkContext,
): Promise<BenchmarkResult> {
  const costs = new CostsByTool();
  for (const round of context.rounds()) {
    const roundDirectory = join(context.directory, `${id}-${round}`);
    const cluster = await BenchCluster.open(join(roundDirectory, "cluster"), 1);
    try {
      await flushAndWarmCache(source);
      await cluster.replace(source, "current");
      const mountPoint = join(roundDirectory, "mounted");
      const check = async (): Promise<void> => {
        if (round === 0) await expectSameTree(source, mountPoint);
      };
      costs.add(
        GET,
        costFromUsage(
          await runMeasured(
            ...cluster.client("get", "-d", "/site/current", "-o", join(roundDirectory, "got")),
          ),
        ),
      );
      const mount = cluster.client("mount", "--foreground", "-d", "/site/current", mountPoint);
      costs.add(MOUNT, await readAll(mount, mountPoint, check));
      costs.add(REMOUNT, await readAll(mount, mountPoint));
      if (isInstalled({ program: "sshfs" }))
        costs.add(SSHFS, await readAll(sshfs(roundDirectory, source, mountPoint), mountPoint));
    } finally {
      await cluster.close();
    }
  }
  const timeRatioCheck = (tool: string, baseline: string, what: string, most: number | null) => ({
    what,
    unit: "x" as const,
    most,
    values: costs.compareByRound(tool, baseline, (a, b) => a.seconds / b.seconds),
  });
  return {
    id,
    title: ROWS[id],
    costs,
    checks: [
      timeRatioCheck(MOUNT, GET, "time / `ciruela get`", 2),
      timeRatioCheck(MOUNT, SSHFS, "time / `sshfs`", 1),
      timeRatioCheck(REMOUNT, SSHFS, "time of a later mount / `sshfs`", null),
    ],
  };
}

type MountCommand = readonly [command: CommandLine, environment: ProcessEnvironment];

/**
 * Returns an `sshfs` command that runs the SFTP server as its child process, which is cheaper than a real SSH
 * connection.
 */
function sshfs(directory: string, source: string, mountPoint: string): MountCommand {
  const script = join(directory, "sftp");
  writeFileSync(script, `#!/bin/sh\nexec ${SFTP_SERVER}\n`, { mode: 0o755 });
  return [["sshfs", "-f", "-o", `ssh_command=${script}`, `localhost:${source}`, mountPoint], {}];
}

/** Mounts the file system, reads every byte once and unmounts it. */
async function readAll(
  [command, environment]: MountCommand,
  mountPoint: string,
  check = async () => {},
): Promise<RunCost> {
  mkdirSync(mountPoint, { recursive: true });
  const log = openSync("/dev/null", "w");
  const mount = startBackground(command, log, environment);
  closeSync(log);
  const pid = checkedPid(mount.pid);
  const deadline = performance.now() + MOUNT_TIMEOUT_MS;
  while (!readFileSync("/proc/mounts", "utf8").includes(` ${mountPoint} `)) {
    if (mount.exitCode !== null || performance.now() > deadline)
      throw new Error(`${command[0]} mounts nothing`);
    await pause(5);
  }
  try {
    const before = processorSecondsOf(pid);
    const usage = await runMeasured(["sh", "-c", 'tar -C "$1" -cf - . | cat > /dev/null', "sh", mountPoint]);
    const mountUsage = {
      processorSeconds: processorSecondsOf(pid) - before,
      peakMiB: memoryMiBOf(pid, "VmHWM"),
    };
    await check();
    return costFromUsage({ seconds: usage.seconds, ...mountUsage });
  } finally {
    await runMeasured(["umount", mountPoint]);
    await Promise.race([new Promise((done) => mount.once("exit", done)), pause(5_000)]);
    await stopProcess(mount);
  }
}
