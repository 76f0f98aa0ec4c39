/**
 * Runs a Node.js server from the real path of a deployed version, and replaces it without closing its port.
 *
 * Usage: node supervise.mjs DEPLOYED_DIRECTORY SCRIPT
 *        node supervise.mjs --reload
 *
 * `--reload` waits until the new version listens, and fails if it exits first. It reaches the supervisor through a socket
 * in the unit's RuntimeDirectory=. SIGHUP also replaces the server, but cannot report a failure.
 */
import { execFileSync } from "node:child_process";
import cluster from "node:cluster";
import { closeSync, openSync, realpathSync, rmSync } from "node:fs";
import { connect, createServer } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";

const [deployed, script] = process.argv.slice(2);
const { NOTIFY_SOCKET, RUNTIME_DIRECTORY } = process.env;
const socketPath = RUNTIME_DIRECTORY && join(RUNTIME_DIRECTORY, "reload.sock");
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
    if (active === undefined && NOTIFY_SOCKET) execFileSync("systemd-notify", ["--ready"]);
    active?.disconnect();
    active = worker;
  });
  worker.once("exit", () => {
    closeSync(lock);
    if (active === undefined || active === worker) process.exit(1); // The service manager starts us again.
  });
  return worker;
}

function serveReload(socket) {
  const worker = startWorker();
  // systemd kills a reload that times out. Its worker must not take over later.
  const abandon = () => worker.process.kill("SIGKILL");
  socket.on("error", () => {}).on("close", abandon);
  worker.once("listening", () => socket.off("close", abandon).end("listening"));
  worker.once("exit", () => socket.destroy());
}

if (deployed === "--reload") {
  if (!socketPath) throw new Error("--reload needs RuntimeDirectory= in the unit");
  if ((await text(connect(socketPath))) !== "listening") {
    console.error("The new version exited before it listened.");
    process.exitCode = 1;
  }
} else {
  if (socketPath) {
    rmSync(socketPath, { force: true });
    createServer(serveReload).listen(socketPath);
  }
  process.on("SIGHUP", startWorker);
  startWorker();
}
