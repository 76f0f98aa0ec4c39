/** One real server on one disk, which strace may look at, kill or make fail at one system call. */
import { type ChildProcess, spawn } from "node:child_process";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { listens, type Running, start, until } from "../../rig/process.ts";
import { CLIENT, serverCommand, writeConfig } from "../../rig/server.ts";
import type { Point } from "./calls.ts";
import { inodeOf, written } from "./seen.ts";

const LISTENS_MS = 180_000; // a start takes one second of a processor, which may be slow to come
const DEADLINE = "100s"; // of an upload

export type Fault = Point & { readonly what: "KILL" | "EIO" | "ENOSPC" | "EMFILE" };
export type Watch = {
  /** Before its first instruction with all of its threads; or its storage thread alone, as soon as it listens. */
  readonly from: "start" | "listening";
  readonly trace: string;
  readonly calls: readonly string[];
  /** Of the disk: calls that name none of these are neither shown nor counted. */
  readonly directories?: readonly string[];
  readonly fault: Fault | null;
};

export type ServerOptions = {
  readonly folder: string;
  /** Has `db` and `site`. */
  readonly root: string;
  readonly host: string;
  readonly port: number;
  readonly publicKey: string;
  /** Further lines of its directory's YAML. */
  readonly yaml: string;
  /** A library that stands in front of the system's. */
  readonly preload?: string;
};

export class Server {
  readonly #options: ServerOptions;
  readonly #watch: Watch | null;
  readonly #server: Running;
  /** What says when the server before it ran. */
  readonly #time: number | null;

  constructor(options: ServerOptions, watch: Watch | null = null) {
    this.#options = options;
    this.#watch = watch;
    const { folder, root, host, port, publicKey, yaml, preload } = options;
    this.#time = inodeOf(root, "time");
    const config = join(folder, "config");
    const directories = { site: { directory: join(root, "site"), more: yaml } };
    writeConfig(config, { masterKeys: [publicKey], peers: [], directories });
    // With -D what is begun here is the server, and strace stands aside.
    const strace = watch?.from === "start" ? ["strace", "-D", "-f", ...straceArguments(watch, root)] : [];
    const server = serverCommand({ config, db: join(root, "db"), host, port, number: 1 });
    const env = preload === undefined ? process.env : { ...process.env, LD_PRELOAD: preload };
    this.#server = start([...strace, ...server, "--disk-threads", "1", "--keep-replaced", "2s"], { env });
  }

  hasEnded(): boolean {
    return this.#server.end() !== null;
  }

  /** Of a server that has ended by itself; null while it runs, and when it was killed. */
  status(): number | null {
    const end = this.#server.end();
    return typeof end === "number" ? end : null;
  }

  log(): string {
    return this.#server.log();
  }

  /** And has written down what its clock shows, which is no part of what follows. False when it ended before. */
  async listens(): Promise<boolean> {
    if (!(await listens(this.#server, LISTENS_MS))) return false;
    await written(this.#options.root, "time", this.#time, () => this.hasEnded());
    if (this.#watch?.from === "listening") await this.#look(this.#watch);
    return true;
  }

  async stop(signal: NodeJS.Signals): Promise<void> {
    await this.#server.stop(signal);
  }

  /** A client that uploads one tree; `reports` grows as it says something. */
  upload(
    keyFile: string,
    how: readonly string[],
  ): { readonly child: ChildProcess; readonly reports: string[] } {
    const { host, port } = this.#options;
    const args = ["--port", String(port), "sync", "-i", keyFile, "--json", "-t", DEADLINE, ...how, host];
    const child = spawn(process.execPath, [CLIENT, ...args], { stdio: ["ignore", "pipe", "ignore"] });
    const reports: string[] = [];
    child.stdout.on("data", (bytes: Buffer) => {
      for (const line of bytes.toString().split("\n").filter(Boolean)) {
        const found = /"type":"(\w+)"/.exec(line);
        if (found?.[1] !== undefined) reports.push(found[1]);
      }
    });
    return { child, reports };
  }

  async #look(watch: Watch): Promise<void> {
    const tasks = `/proc/${this.#server.pid}/task`;
    const thread = storageThreadOf(this.#server.pid);
    spawn("strace", ["-p", thread, ...straceArguments(watch, this.#options.root)], {
      stdio: "ignore",
    });
    const status = `${tasks}/${thread}/status`;
    const traced = (): boolean =>
      existsSync(status) && !/^TracerPid:\t0$/m.test(readFileSync(status, "utf8"));
    await until("strace looks at the server", () => traced() && existsSync(watch.trace));
  }
}

/** Threads have no names before Node 22. Beside the main one, only the storage thread has read a program. */
function storageThreadOf(pid: number): string {
  const tasks = `/proc/${pid}/task`;
  const others = readdirSync(tasks).filter((thread) => thread !== String(pid));
  const readBy = (thread: string): number =>
    Number(/^rchar: (\d+)$/m.exec(readFileSync(`${tasks}/${thread}/io`, "utf8"))?.[1]);
  const [thread] = others.toSorted((a, b) => readBy(b) - readBy(a));
  if (thread === undefined) throw new Error(`${tasks} has no storage thread`);
  return thread;
}

function straceArguments(
  { from, trace, calls, directories = [], fault }: Watch,
  root: string,
): readonly string[] {
  // Only what is asked for is stopped at, except that strace 6.1 does not kill then.
  const quick = from === "start" && fault?.what !== "KILL" ? ["--seccomp-bpf"] : [];
  const args = [...quick, "-qq", "-y", "-o", trace, "-e", `trace=${calls.join(",")}`, "-e", "signal=none"];
  for (const each of directories) args.push("-P", join(root, each));
  if (fault !== null) {
    const what = fault.what === "KILL" ? "signal=KILL" : `error=${fault.what}`;
    args.push("-e", `inject=${fault.call}:${what}:when=${fault.nth}`);
  }
  return args;
}
