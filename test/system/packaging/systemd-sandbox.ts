/**
 * Boots systemd in namespaces on an overlay of the host's root file system, for testing the Debian package. Requires
 * root and the Debian packages `systemd` and `iproute2`.
 */
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { until } from "../../support/rig/child-processes.ts";
import { checkedPid } from "../../support/rig/process-ids.ts";

const BOOT_SCRIPT = join(import.meta.dirname, "boot.sh");
const OUTPUT_BYTES_MAX = 64 * 1024 * 1024;

export class SystemdSandbox {
  readonly #directory: string;
  readonly #boot: ChildProcess;
  /** Undefined until systemd runs, and after `close`. */
  #pid: number | undefined;

  private constructor() {
    this.#directory = mkdtempSync(join(tmpdir(), "ciruela-machine-"));
    this.#boot = spawn("unshare", ["--mount", BOOT_SCRIPT, this.#directory], {
      stdio: ["ignore", "ignore", "inherit"],
    });
  }

  static async boot(): Promise<SystemdSandbox> {
    const sandbox = new SystemdSandbox();
    try {
      await until("systemd has booted", () => sandbox.#isUp());
    } catch (error) {
      sandbox.close();
      throw error;
    }
    return sandbox;
  }

  /** The host's process ID of the sandbox's systemd, whose namespaces other programs can enter. */
  get pid(): number {
    return checkedPid(this.#pid);
  }

  /** Runs a shell command as root in the sandbox and returns its stdout. Throws if the command fails. */
  run(line: string, input: string | Uint8Array = ""): string {
    const args = ["-t", String(this.pid), "-a", "sh", "-ec", line];
    return execFileSync("nsenter", args, {
      input,
      encoding: "utf8",
      maxBuffer: OUTPUT_BYTES_MAX,
      env: { PATH: "/usr/sbin:/usr/bin:/sbin:/bin", HOME: "/root", DEBIAN_FRONTEND: "noninteractive" },
    });
  }

  /** Returns true if a shell command succeeds in the sandbox. */
  succeeds(line: string): boolean {
    return this.run(`if ${line}; then echo yes; fi`).endsWith("yes\n");
  }

  close(): void {
    // Killing PID 1 also kills every other process in its namespace.
    const isRunning = this.#boot.exitCode === null && this.#boot.signalCode === null;
    if (isRunning && this.#pid !== undefined) process.kill(checkedPid(this.#pid), "SIGKILL");
    this.#pid = undefined;
    this.#boot.kill("SIGKILL");
    removeCgroups(basename(this.#directory));
    rmSync(this.#directory, { recursive: true, force: true });
  }

  /** Returns true once systemd has booted. It is the only child of the process that created the namespaces. */
  #isUp(): boolean {
    if (this.#boot.exitCode !== null)
      throw new Error(`the container did not boot: boot.sh exited with status ${this.#boot.exitCode}`);
    const pid = checkedPid(this.#boot.pid);
    const child = Number(readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").trim());
    try {
      if (readFileSync(`/proc/${child}/comm`, "utf8") !== "systemd\n") return false;
    } catch {
      return false; // There is no child yet, or it was a command of the boot script and has exited.
    }
    this.#pid = child;
    return this.succeeds("systemctl is-active --quiet systemd-journald 2>/dev/null");
  }
}

/** Removes the empty cgroups that systemd leaves behind. */
export function removeCgroups(name: string): void {
  const directory = mkdtempSync(join(tmpdir(), "ciruela-groups-"));
  const lines = `mount -t cgroup2 cgroup2 ${directory}; find ${directory}/${name} -depth -type d -exec rmdir {} +`;
  for (let tries = 0; tries < 20; tries++) {
    try {
      execFileSync("unshare", ["--mount", "sh", "-ec", lines], { stdio: "ignore" });
      break;
    } catch {
      execFileSync("sleep", ["0.1"]); // The cgroup's processes are still exiting, so retry.
    }
  }
  if (readdirSync(directory).length === 0) rmSync(directory, { recursive: true });
}
