/**
 * Runs one real server on a test disk, optionally under strace, which can kill it or inject an error at a chosen system
 * call.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import {
  waitUntilListening,
  type RunningProcess,
  spawnProcess,
  until,
} from "../../../support/rig/child-processes.ts";
import { CLIENT_PROGRAM, serverCommand, writeConfig } from "../../../support/rig/server-config.ts";
import type { SyscallOccurrence } from "./trace-parser.ts";
import { databaseFileInode, waitForRewrite } from "../disk-inspection.ts";

const START_TIMEOUT_MS = 180_000; // Start-up needs about one CPU second, which can take a long time on a busy machine.
const UPLOAD_DEADLINE = "100s"; // The client's deadline for an upload.

export type SyscallFault = SyscallOccurrence & { readonly what: "KILL" | "EIO" | "ENOSPC" | "EMFILE" };
export type StraceOptions = {
  /**
   * When tracing begins: "start" traces all threads from launch, and "listening" attaches to the storage thread after
   * start-up.
   */
  readonly from: "start" | "listening";
  readonly trace: string;
  readonly calls: readonly string[];
  /** If set, strace traces and counts only calls on these directories, given relative to the disk's root. */
  readonly directories?: readonly string[];
  readonly fault: SyscallFault | null;
};

export type TracedServerOptions = {
  readonly directory: string;
  /** The disk's mount point, which contains `db` and `site`. */
  readonly root: string;
  readonly host: string;
  readonly port: number;
  readonly publicKey: string;
  /** Extra YAML lines for the base directory's configuration. */
  readonly yaml: string;
  /** A shared library to load with LD_PRELOAD. */
  readonly preload?: string;
};

export class TracedServer {
  readonly #options: TracedServerOptions;
  readonly #watch: StraceOptions | null;
  readonly #server: RunningProcess;
  /** Inode of the database's `time` file before this server started, used to detect when the server rewrites it. */
  readonly #time: number | null;

  constructor(options: TracedServerOptions, straceOptions: StraceOptions | null = null) {
    this.#options = options;
    this.#watch = straceOptions;
    const { directory, root, host, port, publicKey, yaml, preload } = options;
    this.#time = databaseFileInode(root, "time");
    const config = join(directory, "config");
    const directories = { site: { directory: join(root, "site"), more: yaml } };
    writeConfig(config, { masterKeys: [publicKey], peers: [], directories });
    const versions = join(root, "versions");
    if (existsSync(versions))
      writeFileSync(join(config, "server.yaml"), `directories: {site: {versions-directory: ${versions}}}`);
    // With -D, strace runs detached, so that the process we spawn is the server itself.
    const strace =
      straceOptions?.from === "start" ? ["strace", "-D", "-f", ...straceArguments(straceOptions, root)] : [];
    const server = serverCommand({ config, db: join(root, "db"), host, port, number: 1 });
    const env = {
      ...process.env,
      ...(preload !== undefined && { LD_PRELOAD: preload }),
      // strace counts calls per thread, so the storage thread must make every flush.
      ...(straceOptions !== null && { CIRUELA_SERIAL_FLUSHES: "1" }),
    };
    this.#server = spawnProcess([...strace, ...server, "--disk-threads", "1", "--keep-replaced", "2s"], {
      env,
    });
  }

  hasEnded(): boolean {
    return this.#server.end() !== null;
  }

  /** Returns the exit status, or null if the server is still running or was killed by a signal. */
  status(): number | null {
    const end = this.#server.end();
    return typeof end === "number" ? end : null;
  }

  log(): string {
    return this.#server.log();
  }

  /**
   * Waits until the server is listening and has saved its clock, which keeps that write out of the scenario. Returns
   * false if it exits first.
   */
  async listens(): Promise<boolean> {
    if (!(await waitUntilListening(this.#server, START_TIMEOUT_MS))) return false;
    await waitForRewrite(this.#options.root, "time", this.#time, () => this.hasEnded());
    if (this.#watch?.from === "listening") await this.#look(this.#watch);
    return true;
  }

  async stop(signal: NodeJS.Signals): Promise<void> {
    await this.#server.stop(signal);
  }

  /** Starts a client that uploads one tree. The type of each JSON event that it prints is appended to `reports`. */
  upload(
    keyFile: string,
    uploadArgs: readonly string[],
  ): { readonly child: ChildProcess; readonly reports: string[] } {
    const { host, port } = this.#options;
    const args = [
      "--port",
      String(port),
      "sync",
      "-i",
      keyFile,
      "--json",
      "-t",
      UPLOAD_DEADLINE,
      ...uploadArgs,
      host,
    ];
    const child = spawn(process.execPath, [CLIENT_PROGRAM, ...args], { stdio: ["ignore", "pipe", "ignore"] });
    const reports: string[] = [];
    child.stdout.on("data", (bytes: Buffer) => {
      for (const line of bytes.toString().split("\n").filter(Boolean)) {
        const found = /"type":"(\w+)"/.exec(line);
        if (found?.[1] !== undefined) reports.push(found[1]);
      }
    });
    return { child, reports };
  }

  async #look(straceOptions: StraceOptions): Promise<void> {
    const tasks = `/proc/${this.#server.pid}/task`;
    const thread = storageThreadOf(this.#server.pid);
    spawn("strace", ["-p", thread, ...straceArguments(straceOptions, this.#options.root)], {
      stdio: "ignore",
    });
    const status = `${tasks}/${thread}/status`;
    const traced = (): boolean =>
      existsSync(status) && !/^TracerPid:\t0$/m.test(readFileSync(status, "utf8"));
    await until("strace is attached to the server", () => traced() && existsSync(straceOptions.trace));
  }
}

/**
 * Finds the storage thread, which has no name before Node 22. It loads a script, so it has read the most of any
 * non-main thread.
 */
function storageThreadOf(pid: number): string {
  const tasks = `/proc/${pid}/task`;
  const others = readdirSync(tasks).filter((thread) => thread !== String(pid));
  const bytesReadBy = (thread: string): number =>
    Number(/^rchar: (\d+)$/m.exec(readFileSync(`${tasks}/${thread}/io`, "utf8"))?.[1]);
  const [thread] = others.toSorted((a, b) => bytesReadBy(b) - bytesReadBy(a));
  if (thread === undefined) throw new Error(`${tasks} has no storage thread`);
  return thread;
}

function straceArguments(
  { from, trace, calls, directories = [], fault }: StraceOptions,
  root: string,
): readonly string[] {
  // Use seccomp-bpf to stop only at traced calls, which is faster. In that mode strace 6.1 cannot inject SIGKILL.
  const seccompFlags = from === "start" && fault?.what !== "KILL" ? ["--seccomp-bpf"] : [];
  const args = [
    ...seccompFlags,
    "-qq",
    "-y",
    "-o",
    trace,
    "-e",
    `trace=${calls.join(",")}`,
    "-e",
    "signal=none",
  ];
  for (const each of directories) args.push("-P", join(root, each));
  if (fault !== null) {
    const what = fault.what === "KILL" ? "signal=KILL" : `error=${fault.what}`;
    args.push("-e", `inject=${fault.call}:${what}:when=${fault.nth}`);
  }
  return args;
}
