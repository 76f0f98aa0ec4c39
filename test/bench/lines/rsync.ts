/**
 * Baseline that distributes the files with `rsync`. Each server runs a daemon, and the client runs one `rsync` process
 * per server in parallel.
 */
import { closeSync, mkdirSync, openSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pause } from "../../rig/process.ts";
import { commandOf } from "../cluster.ts";
import { end, run, start } from "../process.ts";
import { CLIENT, type Spread } from "./spread.ts";

const LISTEN_MS = 500;
/** Shell script that copies its first argument to all other arguments in parallel, and fails if any copy fails. */
const ALL_AT_ONCE = `source=$1; shift; pids=
for to in "$@"; do rsync -a "$source/" "rsync://$to/files/" & pids="$pids $!"; done
for pid in $pids; do wait "$pid" || exit 1; done`;

export async function spreadByRsync({ network: lines, source, directory: folder, servers }: Spread) {
  mkdirSync(folder);
  const log = openSync(join(folder, "log"), "a");
  const daemons = servers.map((server) => {
    const own = join(folder, `server-${server}`);
    const config = `${own}.conf`;
    mkdirSync(own);
    writeFileSync(
      config,
      `use chroot = no\nuid = 0\ngid = 0\n[files]\npath = ${own}\nread only = no\npid file = ${own}.pid\n`,
    );
    const daemon = ["rsync", "--daemon", "--no-detach", `--config=${config}`] as const;
    return start(commandOf(lines.commandPrefix(server), daemon), log, {});
  });
  try {
    await pause(LISTEN_MS);
    const to = servers.map(lines.addressOf);
    return await run(commandOf(lines.commandPrefix(CLIENT), ["sh", "-c", ALL_AT_ONCE, "sh", source, ...to]));
  } finally {
    await Promise.all(daemons.map((each) => end(each)));
    closeSync(log);
  }
}
