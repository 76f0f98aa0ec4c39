/** Makes a real ssh-agent on Linux reachable at the named pipe of Windows OpenSSH, through a TCP relay on loopback. */
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { connect, createServer } from "node:net";
import { spawnProcess, until } from "../../support/rig/child-processes.ts";
import type { ClusterRig } from "../../support/rig/cluster-rig.ts";
import type { Wine } from "./wine.ts";

const RELAY_HOST_NUMBER = 9;
const PIPE_SCRIPT = String.raw`
const net = require("node:net");
const [host, port] = process.argv.slice(1);
net
  .createServer((pipe) => pipe.on("error", () => {}).pipe(net.connect(Number(port), host)).pipe(pipe))
  .listen("\\\\.\\pipe\\openssh-ssh-agent", () => console.log("listening"));`;

export async function startAgentBehindPipe(
  wine: Wine,
  rig: ClusterRig,
  keyFile: string,
): Promise<{ stop(): void }> {
  const socket = rig.path("agent.sock");
  const agent = spawnProcess(["ssh-agent", "-D", "-a", socket]);
  await until("the agent listens", () => existsSync(socket));
  execFileSync("ssh-add", ["-q", keyFile], { env: { PATH: process.env["PATH"], SSH_AUTH_SOCK: socket } });
  const host = rig.addressOf(RELAY_HOST_NUMBER);
  const relay = createServer((client) =>
    client
      .on("error", () => {})
      .pipe(connect(socket))
      .pipe(client),
  );
  await new Promise<void>((done) => relay.listen(rig.port, host, done));
  const pipe = wine.start(["--eval", PIPE_SCRIPT, host, String(rig.port)]);
  await until("the pipe exists", () => pipe.output().stdout.includes("listening"), 100_000);
  return {
    stop() {
      pipe.child.kill();
      relay.close();
      agent.signal("SIGTERM");
    },
  };
}
