/**
 * Baseline that distributes the files with `rsync`. Each server runs a daemon, and the client runs one `rsync` process
 * per server in parallel.
 */
import { closeSync, mkdirSync, openSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pause } from "../../support/rig/child-processes.ts";
import { prefixCommand } from "../harness/cluster.ts";
import { stopProcess, runMeasured, startBackground } from "../harness/process-usage.ts";
import { CLIENT_HOST, type DistributionTask } from "./distribution-task.ts";

const DAEMON_STARTUP_MS = 500;
/** Shell script that copies its first argument to all other arguments in parallel, and fails if any copy fails. */
const PARALLEL_RSYNC_SCRIPT = `source=$1; shift; pids=
for to in "$@"; do rsync -a "$source/" "rsync://$to/files/" & pids="$pids $!"; done
for pid in $pids; do wait "$pid" || exit 1; done`;

export async function distributeWithRsync({ network, source, directory, servers }: DistributionTask) {
  mkdirSync(directory);
  const log = openSync(join(directory, "log"), "a");
  const daemons = servers.map((server) => {
    const serverDirectory = join(directory, `server-${server}`);
    const config = `${serverDirectory}.conf`;
    mkdirSync(serverDirectory);
    writeFileSync(
      config,
      `use chroot = no\nuid = 0\ngid = 0\n[files]\npath = ${serverDirectory}\nread only = no\npid file = ${serverDirectory}.pid\n`,
    );
    const daemon = ["rsync", "--daemon", "--no-detach", `--config=${config}`] as const;
    return startBackground(prefixCommand(network.commandPrefix(server), daemon), log, {});
  });
  try {
    await pause(DAEMON_STARTUP_MS);
    const to = servers.map(network.addressOf);
    return await runMeasured(
      prefixCommand(network.commandPrefix(CLIENT_HOST), [
        "sh",
        "-c",
        PARALLEL_RSYNC_SCRIPT,
        "sh",
        source,
        ...to,
      ]),
    );
  } finally {
    await Promise.all(daemons.map((each) => stopProcess(each)));
    closeSync(log);
  }
}
