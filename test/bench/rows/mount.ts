/**
 * Benchmarks reading a whole directory through a mount, compared with unencrypted `sshfs` and with `ciruela get`.
 * Requires root.
 */
import { closeSync, mkdirSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pause } from "../../rig/process.ts";
import { Cluster } from "../cluster.ts";
import {
  type Command,
  end,
  type Environment,
  memoryMiBOf,
  processorSecondsOf,
  run,
  start,
} from "../process.ts";
import { type Cost, costOf, Costs, type Group, type Place, type Row } from "../row.ts";
import { isInstalled } from "../tools.ts";
import { expectSame, makeLargeFile, makeSmallFiles, settle } from "../tree.ts";

const LARGE_BYTES = 1024 * 1024 * 1024;
const FILES = 20_000;
const ROWS = {
  "mount-large": "1024 MiB read through a mount",
  "mount-small": "20000 files of 4 KiB, read through a mount",
} as const;
const [MOUNT, AGAIN, GET, SSHFS] = ["ciruela mount", "ciruela mount, again", "ciruela get", "sshfs"] as const;
const SFTP_SERVER = "/usr/lib/openssh/sftp-server";
const MOUNT_MS_MAX = 30_000;

export const mountRows: Group = { rows: ROWS, measure };

async function measure(place: Place): Promise<readonly Row[]> {
  const rows: Row[] = [];
  if (place.isSelected("mount-large")) {
    const source = makeLargeFile(join(place.directory, "large"), Math.ceil(LARGE_BYTES / place.scale));
    rows.push(await readings("mount-large", source, place));
  }
  if (place.isSelected("mount-small")) {
    const source = makeSmallFiles(join(place.directory, "small"), FILES / place.scale);
    rows.push(await readings("mount-small", source, place));
  }
  return rows;
}

async function readings(id: keyof typeof ROWS, source: string, place: Place): Promise<Row> {
  const costs = new Costs();
  for (const round of place.rounds()) {
    const own = join(place.directory, `${id}-${round}`);
    const cluster = await Cluster.open(join(own, "cluster"), 1);
    try {
      await settle(source);
      await cluster.replace(source, "current");
      const at = join(own, "mounted");
      const check = async (): Promise<void> => {
        if (round === 0) await expectSame(source, at);
      };
      costs.add(
        GET,
        costOf(await run(...cluster.client("get", "-d", "/site/current", "-o", join(own, "got")))),
      );
      const mount = cluster.client("mount", "--foreground", "-d", "/site/current", at);
      costs.add(MOUNT, await readAll(mount, at, check));
      costs.add(AGAIN, await readAll(mount, at));
      if (isInstalled({ program: "sshfs" })) costs.add(SSHFS, await readAll(sshfs(own, source, at), at));
    } finally {
      await cluster.close();
    }
  }
  const compared = (tool: string, peer: string, what: string, most: number | null) => ({
    what,
    unit: "x" as const,
    most,
    values: costs.compareByRound(tool, peer, (a, b) => a.seconds / b.seconds),
  });
  return {
    id,
    title: ROWS[id],
    costs,
    checks: [
      compared(MOUNT, GET, "time / `ciruela get`", 2),
      compared(MOUNT, SSHFS, "time / `sshfs`", 1),
      compared(AGAIN, SSHFS, "time of a later mount / `sshfs`", null),
    ],
  };
}

type Started = readonly [command: Command, environment: Environment];

/**
 * Returns an `sshfs` command that runs the SFTP server as its child process, which is cheaper than a real SSH
 * connection.
 */
function sshfs(folder: string, source: string, at: string): Started {
  const script = join(folder, "sftp");
  writeFileSync(script, `#!/bin/sh\nexec ${SFTP_SERVER}\n`, { mode: 0o755 });
  return [["sshfs", "-f", "-o", `ssh_command=${script}`, `localhost:${source}`, at], {}];
}

/** Mounts the file system, reads every byte once and unmounts it. */
async function readAll([command, environment]: Started, at: string, check = async () => {}): Promise<Cost> {
  mkdirSync(at, { recursive: true });
  const log = openSync("/dev/null", "w");
  const mount = start(command, log, environment);
  closeSync(log);
  const pid = mount.pid ?? 0;
  const until = performance.now() + MOUNT_MS_MAX;
  while (!readFileSync("/proc/mounts", "utf8").includes(` ${at} `)) {
    if (mount.exitCode !== null || performance.now() > until) throw new Error(`${command[0]} mounts nothing`);
    await pause(5);
  }
  try {
    const before = processorSecondsOf(pid);
    const used = await run(["sh", "-c", 'tar -C "$1" -cf - . | cat > /dev/null', "sh", at]);
    const own = { processorSeconds: processorSecondsOf(pid) - before, peakMiB: memoryMiBOf(pid, "VmHWM") };
    await check();
    return costOf({ seconds: used.seconds, ...own });
  } finally {
    await run(["umount", at]);
    await Promise.race([new Promise((done) => mount.once("exit", done)), pause(5_000)]);
    await end(mount);
  }
}
