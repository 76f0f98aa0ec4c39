/**
 * Baseline that distributes the files with `rsync`. Each server runs a daemon, and the client runs one `rsync` process
 * per server in parallel.
 */
import { closeSync, mkdirSync, openSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pause } from "../../support/rig/child-processes.ts";
import { type BenchNetwork, prefixCommand } from "../harness/cluster.ts";
import { stopProcess, runMeasured, startBackground } from "../harness/process-usage.ts";
import { CLIENT_HOST, type DistributionTask, waitForPaths } from "./distribution-task.ts";

const DAEMON_STARTUP_MS = 500;
/** Shell script that takes flags, a source and hosts. It copies to all hosts in parallel, and fails if any copy fails. */
const PARALLEL_RSYNC_SCRIPT = `flags=$1 source=$2; shift 2; pids=
for to in "$@"; do rsync "$flags" "$source/" "rsync://$to/files/" & pids="$pids $!"; done
for pid in $pids; do wait "$pid" || exit 1; done`;

type RsyncTask = Omit<DistributionTask, "network"> & { readonly network: BenchNetwork };

/** Copies the source to `server-N` in the task's directory. A second call updates those copies. */
export async function distributeWithRsync({ network, source, directory, servers }: RsyncTask, flags = "-a") {
  mkdirSync(directory, { recursive: true });
  const pidFiles = servers.map((server) => join(directory, `server-${server}.pid`));
  for (const file of pidFiles) rmSync(file, { force: true });
  const log = openSync(join(directory, "log"), "a");
  const daemons = servers.map((server) => {
    const serverDirectory = join(directory, `server-${server}`);
    const config = `${serverDirectory}.conf`;
    mkdirSync(serverDirectory, { recursive: true });
    writeFileSync(
      config,
      `pid file = ${serverDirectory}.pid\nuse chroot = no\nuid = 0\ngid = 0\n[files]\npath = ${serverDirectory}\nread only = no\n`,
    );
    const daemon = ["rsync", "--daemon", "--no-detach", `--config=${config}`] as const;
    return startBackground(prefixCommand(network.commandPrefix(server), daemon), log, {});
  });
  try {
    await waitForPaths(pidFiles, performance.now());
    await pause(DAEMON_STARTUP_MS);
    const to = servers.map(network.addressOf);
    return await runMeasured(
      prefixCommand(network.commandPrefix(CLIENT_HOST), [
        "sh",
        "-c",
        PARALLEL_RSYNC_SCRIPT,
        "sh",
        flags,
        source,
        ...to,
      ]),
    );
  } finally {
    await Promise.all(daemons.map((each) => stopProcess(each)));
    closeSync(log);
  }
}
