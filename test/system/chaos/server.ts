/**
 * One real server of a chaos run, with its own network namespace, file system and clock, and the operations that inject
 * faults into it.
 */
import {
  appendFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import {
  waitUntilListening,
  type RunningProcess,
  spawnProcess,
  until,
} from "../../support/rig/child-processes.ts";
import { serverCommand, writeConfig } from "../../support/rig/server-config.ts";
import { type LoopbackDisk, type JournalFate, makeDiskImage, mountDiskImage } from "../rig/loopback-disk.ts";
import { inspectDisk } from "../rig/disk-inspection.ts";
import type { ChaosDiskSnapshot } from "./disk-checker.ts";
import { ATTACKER_HOSTS, type ChaosNetwork } from "./network.ts";
import { SERVERS, type ServerNumber } from "./fault-schedule.ts";
import { stopWithTimeout } from "./stop-process.ts";

const DISK_MEGABYTES = 96;
const START_TIMEOUT_MS = 60_000;
/** Longer than the server's own shutdown timeout, even on a slow machine. */
const STOP_TIMEOUT_MS = 60_000;
const BALLAST_FILE = "ballast";

export type ChaosServerCallbacks = {
  /** Called when the server exits without having been stopped. */
  onUnexpectedExit(message: string): void;
  /** Called when the server did not exit after SIGTERM and had to be killed. */
  onStopTimeout(message: string): void;
};

export class ChaosServer {
  readonly number: ServerNumber;
  readonly #network: ChaosNetwork;
  readonly #directory: string;
  readonly #disk: LoopbackDisk;
  readonly #callbacks: ChaosServerCallbacks;
  #running: RunningProcess | null = null;
  #paused = false;
  #full = false;
  #mib = 0;
  /** True if the harness stopped the server, so that its exit is expected. */
  #stopRequested = false;
  #closed = false;
  #upSince = 0;

  constructor(
    number: ServerNumber,
    network: ChaosNetwork,
    directory: string,
    publicKey: string,
    callbacks: ChaosServerCallbacks,
  ) {
    this.number = number;
    this.#network = network;
    this.#directory = join(directory, `server-${number}`);
    this.#callbacks = callbacks;
    mkdirSync(this.#directory, { recursive: true });
    const image = join(this.#directory, "disk.img");
    makeDiskImage(image, DISK_MEGABYTES);
    this.#disk = mountDiskImage(image, join(this.#directory, "disk"));
    mkdirSync(join(this.#disk.root, "db"));
    const peers = [...SERVERS, ATTACKER_HOSTS.peer].map((each) => network.addressOf(each));
    const directories = { site: { directory: this.images } };
    writeConfig(join(this.#directory, "config"), { masterKeys: [publicKey], peers, directories });
    this.setClock(0);
  }

  get images(): string {
    return join(this.#disk.root, "site");
  }

  /** Peak resident memory of the server across all restarts, in MiB. */
  get mebibytes(): number {
    return Math.max(this.#mib, this.#memory());
  }

  async start(): Promise<void> {
    if (this.#running !== null || this.#closed) return;
    this.#stopRequested = false;
    const command = serverCommand({
      config: join(this.#directory, "config"),
      db: join(this.#disk.root, "db"),
      host: this.#network.addressOf(this.number),
      port: this.#network.port,
      number: this.number,
    });
    const args = [...this.#network.namespacePrefix(this.number), ...command];
    const running = spawnProcess([...args, "--override-clock", join(this.#directory, "clock")], {
      group: true,
    });
    this.#running = running;
    this.#upSince = Date.now();
    void running.ended.then(() => {
      this.#running = null;
      // Save the log, because the directory is preserved after a failed run.
      if (existsSync(this.#directory)) appendFileSync(join(this.#directory, "log"), running.log());
      if (!this.#stopRequested)
        this.#callbacks.onUnexpectedExit(
          `server ${this.number} exited with ${running.end()}: ${lastLineOf(running)}`,
        );
    });
    await waitUntilListening(running, START_TIMEOUT_MS);
  }

  /** Stops the server. If it does not exit in time, reports the state of its threads and kills it. */
  async stop(signal: "SIGKILL" | "SIGTERM"): Promise<void> {
    const running = this.#running;
    if (running === null) return;
    this.#mib = this.mebibytes;
    this.#stopRequested = true;
    const threadStates = await stopWithTimeout(running, signal, STOP_TIMEOUT_MS);
    if (threadStates === null) {
      await running.ended;
      return;
    }
    const message = `server ${this.number} ${threadStates}; ${lastLineOf(running)}`;
    if (signal === "SIGKILL") throw new Error(message);
    this.#callbacks.onStopTimeout(message);
    await this.stop("SIGKILL");
  }

  async cutPower(journal: JournalFate): Promise<void> {
    await this.stop("SIGKILL");
    if (this.#closed) return; // Teardown may have begun while the server was stopping.
    this.#disk.cut(journal);
    this.freeDisk(); // The power cut may have undone an earlier deletion of the ballast file.
  }

  pause(): void {
    this.#paused = true;
    this.#running?.signal("SIGSTOP");
  }

  resume(): void {
    this.#paused = false;
    this.#upSince = Date.now();
    this.#running?.signal("SIGCONT");
  }

  /** Fills the disk completely, including the blocks reserved for root. */
  fillDisk(): void {
    if (this.#closed) return;
    this.#full = true;
    this.#disk.fill(BALLAST_FILE);
  }

  freeDisk(): void {
    this.#full = false;
    if (!this.#closed) rmSync(join(this.#disk.root, BALLAST_FILE), { force: true });
  }

  /** Unix time in milliseconds since which the server has run without interruption. */
  get upSince(): number {
    return this.#upSince;
  }

  get needsSweep(): boolean {
    return this.#full;
  }

  setClock(offsetMs: number): void {
    if (!this.#closed) writeFileSync(join(this.#directory, "clock"), `${offsetMs}\n`);
  }

  /**
   * Suspends the server and takes a snapshot of its disk. `before` runs while the server is suspended, and may modify
   * the disk.
   */
  async snapshot(before: () => void = () => undefined): Promise<ChaosDiskSnapshot> {
    const running = this.#running;
    running?.signal("SIGSTOP");
    try {
      if (running !== null)
        await until("the server is suspended", () => running.end() !== null || isSuspended(running.pid));
      if (!this.#closed) before();
      const at = Date.now();
      const { root } = this.#disk;
      const rootEntries = readdirSync(root);
      return {
        server: this.number,
        at,
        seen: inspectDisk(root),
        names: readdirSync(this.images),
        rootEntries,
      };
    } finally {
      if (!this.#paused) running?.signal("SIGCONT");
    }
  }

  /** Kills the server without waiting for it to exit. */
  kill(): void {
    this.#stopRequested = true;
    this.#running?.signal("SIGKILL");
  }

  async close(): Promise<void> {
    this.#closed = true; // Prevents any further restart or fault.
    await this.stop("SIGKILL");
    this.#disk.end();
  }

  /** Like `close`, but for an interrupted run, in which a fault may still be active. */
  async drop(): Promise<void> {
    this.#closed = true;
    await this.stop("SIGKILL");
    this.#disk.drop();
  }

  #memory(): number {
    try {
      const status = readFileSync(`/proc/${this.#running?.pid}/status`, "utf8");
      return Math.ceil(Number(/^VmHWM:\s+(\d+) kB/m.exec(status)?.[1] ?? 0) / 1024);
    } catch {
      return 0; // The process has just exited.
    }
  }
}

function lastLineOf(server: RunningProcess): string {
  return server.log().trimEnd().split("\n").at(-1) ?? "";
}

function isSuspended(pid: number): boolean {
  try {
    const tasks = `/proc/${pid}/task`;
    return readdirSync(tasks).every((each) => /\) T /.test(readFileSync(`${tasks}/${each}/stat`, "utf8")));
  } catch {
    return false; // A thread has just exited.
  }
}
