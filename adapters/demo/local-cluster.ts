/**
 * A throwaway cluster for the demo: server processes on loopback addresses, with all their files in one temporary
 * directory.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { mkdirSync, mkdtempSync, writeFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { removeRecursively } from "../disk/remove-directory.ts";
import { newKeyPair } from "../crypto/ssh-keys/generate-key-pair.ts";

const SERVER = fileURLToPath(new URL("../daemon/main.js", import.meta.url));
const CLIENT = fileURLToPath(new URL("../cli/main.js", import.meta.url));
const START_MS_MAX = 60_000;
const STOP_MS_MAX = 6_000;

export type DemoCluster = {
  readonly directory: string;
  readonly port: number;
  readonly keyFile: string;
  start(number: number): Promise<void>;
  /** Returns the directory in which a server stores the images of `/site`. */
  siteOf(number: number): string;
  addressOf(number: number): string;
  /** Runs the client and returns its exit status. With "stdout", all its output goes to our stdout. */
  client(args: readonly string[], streams: "stdout" | "ignore"): Promise<number>;
  status(number: number): Promise<unknown>;
  close(): Promise<void>;
};

export type DemoOptions = {
  /** The start of each server's host name, which its number completes. */
  readonly namePrefix?: string;
  /** The text of each server's `server.yaml`. */
  readonly serverYaml?: string;
  /** The programs to run, for a caller that is not part of `dist/`. */
  readonly programs?: { readonly server: string; readonly client: string };
};

export async function createDemoCluster(servers: number, options: DemoOptions = {}): Promise<DemoCluster> {
  const { namePrefix = "server-", serverYaml, programs = { server: SERVER, client: CLIENT } } = options;
  const directory = mkdtempSync(join(tmpdir(), "ciruela-demo-"));
  const port = await freePort(servers);
  const keys = newKeyPair("demonstration");
  const keyFile = join(directory, "key");
  writeFileSync(keyFile, keys.private, { mode: 0o600 });
  const processes = new Map<number, ChildProcess>();
  const addressOf = (number: number) => `127.0.0.${number}`;
  const siteOf = (number: number) => join(directory, `server-${number}`, "site");

  function configure(number: number): string {
    const serverDirectory = join(directory, `server-${number}`);
    const config = join(serverDirectory, "config");
    for (const each of [join(config, "configs"), join(serverDirectory, "db"), siteOf(number)])
      mkdirSync(each, { recursive: true });
    writeFileSync(join(config, "master.key"), `${keys.public}\n`);
    if (serverYaml !== undefined) writeFileSync(join(config, "server.yaml"), serverYaml);
    // `peers.txt` lists only the first three servers. The fourth still catches up, because it contacts those three
    // itself.
    const peers = Array.from({ length: 3 }, (_, at) => addressOf(at + 1)).join("\n");
    writeFileSync(join(config, "peers.txt"), `${peers}\n`);
    writeFileSync(
      join(config, "configs", "site.yaml"),
      `directory: ${JSON.stringify(siteOf(number))}\nappend-only: false\nnum-levels: 1\n`,
    );
    return serverDirectory;
  }

  async function start(number: number): Promise<void> {
    const serverDirectory = configure(number);
    const args = [
      programs.server,
      "-c",
      join(serverDirectory, "config"),
      "--db-dir",
      join(serverDirectory, "db"),
    ];
    args.push("--host", addressOf(number), "--port", String(port));
    args.push(
      "--override-machine-id",
      String(number).padStart(32, "0"),
      "--override-hostname",
      `${namePrefix}${number}`,
    );
    const child = spawn(process.execPath, args, { stdio: ["ignore", "ignore", "pipe"] });
    processes.set(number, child);
    let stderrTail = "";
    child.stderr?.on("data", (data: Buffer) => {
      stderrTail = (stderrTail + data.toString()).slice(-4096);
    });
    const deadline = performance.now() + START_MS_MAX;
    while (!(await acceptsConnections(addressOf(number), port))) {
      if (child.exitCode !== null || child.signalCode !== null)
        throw new Error(
          `server ${number} exited with status ${child.exitCode ?? child.signalCode}:\n${stderrTail}`,
        );
      if (performance.now() > deadline) throw new Error(`server ${number} is not responding:\n${stderrTail}`);
      await sleep(20);
    }
  }

  return {
    directory,
    port,
    keyFile,
    start,
    siteOf,
    addressOf,
    client(args, streams) {
      const child = spawn(process.execPath, [programs.client, "--port", String(port), ...args], {
        stdio: streams === "stdout" ? ["ignore", process.stdout, process.stdout] : "ignore",
      });
      return new Promise((done, fail) => {
        child.on("error", fail);
        child.on("exit", (code) => done(code ?? 1));
      });
    },
    async status(number) {
      const response = await fetch(`http://${addressOf(number)}:${port}/status/`);
      return response.json();
    },
    async close() {
      await Promise.all([...processes.values()].map(stopProcess));
      removeRecursively(directory);
    },
  };
}

async function stopProcess(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const ended = new Promise<void>((done) => child.once("exit", () => done()));
  child.kill("SIGTERM");
  const killTimer = setTimeout(() => child.kill("SIGKILL"), STOP_MS_MAX);
  await ended;
  clearTimeout(killTimer);
}

function acceptsConnections(host: string, port: number): Promise<boolean> {
  return new Promise((done) => {
    const socket = connect({ host, port });
    socket.once("connect", () => {
      socket.destroy();
      done(true);
    });
    socket.once("error", () => done(false));
  });
}

/** Finds a port that is free on every server's loopback address. */
async function freePort(servers: number): Promise<number> {
  for (let attempt = 0; attempt < 20; attempt++) {
    const port = await listenOnce("127.0.0.1", 0);
    const others = Array.from({ length: servers - 1 }, (_, at) => listenOnce(`127.0.0.${at + 2}`, port));
    const found = await Promise.allSettled(others);
    if (found.every((each) => each.status === "fulfilled")) return port;
  }
  throw new Error("no port is free on all loopback addresses");
}

function listenOnce(host: string, port: number): Promise<number> {
  return new Promise((done, fail) => {
    const server = createServer();
    server.once("error", fail);
    server.listen(port, host, () => {
      const address = server.address();
      server.close(() => done(typeof address === "object" && address !== null ? address.port : port));
    });
  });
}
