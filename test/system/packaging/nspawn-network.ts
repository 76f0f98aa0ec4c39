/**
 * Minimal Debian machines under systemd-nspawn, with sshd and nginx but without Node.js, and a workstation on the same
 * private network. The machines are web1, web2 and so on. They accept SSH as `root`, and as `admin`, who may use sudo.
 */
import { execFileSync } from "node:child_process";
import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { lastRelease } from "../../integration/interop/harness/build-old-release.ts";
import {
  type ProcessResult,
  type RunningProcess,
  spawnProcess,
  until,
} from "../../support/rig/child-processes.ts";
import { removeCgroups } from "./systemd-sandbox.ts";

const SCRIPT = join(import.meta.dirname, "nspawn-network.sh");
const PACKAGES =
  "systemd,systemd-sysv,dbus,openssh-server,nginx-light,nftables,sudo,procps,adduser,libatomic1";
const MACHINES_MAX = 9;

/** With `LAST_RELEASE=1`, the tests of `setup` continue on a cluster that the last release has set up. */
export const STARTS_FROM_LAST_RELEASE = process.env["LAST_RELEASE"] === "1";

export async function lastReleaseClient(): Promise<string> {
  const build = await lastRelease();
  if (!build.ok) throw new Error(build.why);
  return join(build.programs, "cli/main.js");
}

export class NspawnNetwork {
  readonly directory = mkdtempSync(join(tmpdir(), "ciruela-nspawn-"));
  /** The workstation's home directory. Its `bin` comes first in `PATH`, and commands run in its `project`. */
  readonly home = join(this.directory, "home");
  #world: RunningProcess | undefined;

  async start(suite = "bookworm", morePackages: readonly string[] = []): Promise<void> {
    const { directory, home } = this;
    for (const name of ["bin", "project", ".ssh"]) mkdirSync(join(home, name), { recursive: true });
    const hosts = Array.from({ length: MACHINES_MAX }, (_, at) => `10.88.0.1${at + 1} web${at + 1}\n`);
    writeFileSync(join(directory, "hosts"), `127.0.0.1 localhost\n${hosts.join("")}`);
    const key = join(home, ".ssh/login");
    execFileSync("ssh-keygen", ["-q", "-t", "ecdsa", "-N", "", "-f", key]);
    // The template must be complete before the mount namespace exists, which would keep its /proc mounted.
    const root = join(directory, "template");
    execFileSync("mmdebstrap", [
      "--quiet",
      "--mode=root",
      "--variant=minbase",
      `--include=${[PACKAGES, ...morePackages].join(",")}`,
      suite,
      root,
    ]);
    copyFileSync(`${key}.pub`, join(root, "etc/ssh/authorized_keys"));
    const prepare = `echo 'AuthorizedKeysFile /etc/ssh/authorized_keys' > /etc/ssh/sshd_config.d/keys.conf
      useradd --create-home admin; echo 'admin ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/admin
      : > /etc/resolv.conf; systemctl --quiet enable systemd-networkd`;
    execFileSync("chroot", [root, "sh", "-ec", prepare]);
    const hostKey = readFileSync(join(root, "etc/ssh/ssh_host_ed25519_key.pub"), "utf8");
    writeFileSync(join(home, ".ssh/known_hosts"), `web?,10.88.0.1? ${hostKey}`);
    this.configureSsh("");
    // ssh finds its configuration through /etc/passwd, not through $HOME.
    this.addProgram("ssh", `exec /usr/bin/ssh -F ${home}/.ssh/config "$@"`);
    this.#world = spawnProcess(["unshare", "--mount", SCRIPT, directory]);
    await until("the network exists", () => this.#world?.log().includes("ready\n") === true);
  }

  configureSsh(hosts: string): void {
    const common = `Host *\nIdentityFile ${this.home}/.ssh/login\nUserKnownHostsFile ${this.home}/.ssh/known_hosts\nBatchMode yes\n`;
    writeFileSync(join(this.home, ".ssh/config"), `${hosts}\n${common}`);
  }

  addProgram(name: string, script: string): void {
    writeFileSync(join(this.home, "bin", name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  }

  async boot(...numbers: readonly number[]): Promise<void> {
    for (const n of numbers) {
      await this.succeed(`echo web${n} ${n} > /run/boot`);
      await until(`web${n} accepts SSH`, async () => (await this.run(`ssh root@web${n} true`)).status === 0);
    }
  }

  /** Kills every process of a machine. Its files stay, so `boot` starts it again. */
  async switchOff(n: number): Promise<void> {
    await this.succeed(`cd /sys/fs/cgroup/web${n}; echo 1 > cgroup.kill
      while grep -q 'populated 1' cgroup.events; do sleep 0.1; done
      cd ..; find web${n} -depth -type d -delete; ip link delete vb-web${n} || true`);
  }

  /** Returns where the test can read a file of a machine without logging in. */
  pathOn(n: number, path: string): string {
    return join(this.directory, `web${n}`, path);
  }

  /** Starts a shell command on the workstation. */
  spawn(command: string): RunningProcess {
    const pid = this.#world?.pid;
    const enter = [
      "nsenter",
      "-t",
      readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").trim(),
      "--net",
      "--mount",
      "--pid",
    ];
    const env = { HOME: this.home, PATH: `${this.home}/bin:${process.env["PATH"]}`, NO_COLOR: "1" };
    return spawnProcess([...enter, "bash", "-eo", "pipefail", "-c", `cd ~/project\n${command}`], { env });
  }

  run(command: string): Promise<ProcessResult> {
    return this.spawn(command).ended;
  }

  /** Returns the stdout of a command that must succeed. */
  async succeed(command: string): Promise<string> {
    const { status, stdout, stderr } = await this.run(command);
    if (status !== 0) throw new Error(`${command} exited with status ${status}:\n${stdout}${stderr}`);
    return stdout;
  }

  /** Runs a shell script as root on a machine, and returns its stdout. */
  on(n: number, script: string): Promise<string> {
    return this.succeed(`ssh root@web${n} bash -e <<'END_OF_SCRIPT'\n${script}\nEND_OF_SCRIPT`);
  }

  async close(): Promise<void> {
    await this.#world?.stop("SIGKILL");
    removeCgroups(basename(this.directory));
    rmSync(this.directory, { recursive: true, force: true });
  }
}
