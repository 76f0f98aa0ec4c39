/** Manages FUSE mounts of an uploaded directory for a test, using the real client. */
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { type ProcessResult, until } from "./child-processes.ts";
import { type ClusterRig, type JsonRow, parseJsonRows } from "./cluster-rig.ts";
import { checkedPid } from "./process-ids.ts";

/** True if tests can mount a FUSE file system, which needs `/dev/fuse` and root. */
export const canMount = existsSync("/dev/fuse") && process.geteuid?.() === 0;

export class FuseMounts {
  readonly #rig: ClusterRig;
  readonly #path: string;
  readonly #servers: readonly number[];
  readonly #begun = new Set<string>();

  /** @param path The virtual path of the uploaded directory to mount. */
  constructor(rig: ClusterRig, path: string, servers: readonly number[]) {
    this.#rig = rig;
    this.#path = path;
    this.#servers = servers;
  }

  /** Returns the path of the named mount point, or of a file inside it. */
  at(name: string, path = ""): string {
    return this.#rig.path(`${name}${path}`);
  }

  async mount(name: string, ...options: readonly string[]): Promise<void> {
    this.#begun.add(name);
    const hosts = this.#servers.map((server) => this.#rig.addressOf(server));
    const args = this.#rig.signed("mount", "-d", this.#path, ...options, this.at(name), ...hosts);
    const { status, stderr } = await this.#rig.client(args);
    if (status !== 0) throw new Error(`mount exited with status ${status}: ${stderr}`);
  }

  /** Runs the subcommand `mount commit`, `mount discard` or `mount end` on an existing mount. */
  control(verb: string, name: string, ...options: readonly string[]): Promise<ProcessResult> {
    return this.#rig.client(["mount", verb, ...options, this.at(name)]);
  }

  isMounted(name: string): boolean {
    return readFileSync("/proc/mounts", "utf8").includes(` ${this.at(name)} `);
  }

  async listed(): Promise<readonly JsonRow[]> {
    const rows = parseJsonRows(await this.#rig.client(["mount", "--json", "list"]));
    return rows.filter(({ type }) => type === "mount");
  }

  /** Returns the PID of the process that serves the mount. */
  async pidOf(name: string): Promise<number> {
    const row = (await this.listed()).find(({ directory }) => directory === this.at(name));
    const record = JSON.parse(readFileSync(`${String(row?.["folder"])}/mount.json`, "utf8")) as JsonRow;
    return checkedPid(Number(record["pid"]));
  }

  /** Unmounts any mounts that a test has left behind, and kills their processes, which would still write to the rig's directory. */
  async close(): Promise<void> {
    for (const name of [...this.#begun].filter((each) => this.isMounted(each))) {
      const pid = await this.pidOf(name).catch(() => null); // A test may have damaged the record.
      const isRunning = (): boolean => pid !== null && environmentOf(pid).includes(this.#rig.directory);
      execFileSync("umount", ["-l", this.at(name)]);
      try {
        if (pid !== null && isRunning()) process.kill(checkedPid(pid), "SIGKILL");
      } catch {
        // The process has just exited.
      }
      await until("the mount's process has exited", () => !isRunning());
    }
  }
}

/** Returns an empty string once the process has exited. */
function environmentOf(pid: number): string {
  try {
    return readFileSync(`/proc/${pid}/environ`, "utf8");
  } catch {
    return "";
  }
}
