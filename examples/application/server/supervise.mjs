/**
 * Runs a Node.js server from the real path of a deployed version, and replaces it on SIGHUP without closing its port.
 *
 * Usage: node supervise.mjs DEPLOYED_DIRECTORY SCRIPT
 */
import { execFileSync } from "node:child_process";
import cluster from "node:cluster";
import { closeSync, openSync, realpathSync } from "node:fs";
import { join } from "node:path";

const [deployed, script] = process.argv.slice(2);
/** The newest worker that has started to listen. */
let active;

function startWorker() {
  const version = realpathSync(deployed);
  // Node.js has no flock call. The lock belongs to the open directory, so it outlasts the command that takes it.
  const lock = openSync(version);
  execFileSync("flock", ["--shared", "0"], { stdio: [lock] });

  cluster.setupPrimary({ cwd: version, exec: join(version, script), args: [] });
  const worker = cluster.fork();
  worker.once("listening", () => {
    if (active !== undefined && active.id > worker.id) {
      worker.disconnect(); // A later version has started faster.
      return;
    }
    active?.disconnect();
    active = worker;
  });
  worker.once("exit", () => {
    closeSync(lock);
    if (active === undefined || active === worker) process.exit(1); // The service manager starts us again.
  });
}

process.on("SIGHUP", startWorker);
startWorker();
