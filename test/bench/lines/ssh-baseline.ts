/** The usual alternative to a deployment: one `rsync -az` over SSH to each server, in parallel. */
import { mkdirSync, writeFileSync } from "node:fs";
import { spawnProcess, until } from "../../support/rig/child-processes.ts";
import { type BenchCluster, type BenchNetwork, prefixCommand } from "../harness/cluster.ts";
import type { CommandLine } from "../harness/process-usage.ts";

export const SSHD = "/usr/sbin/sshd";
const PRIVILEGE_SEPARATION_DIRECTORY = "/run/sshd";

/**
 * Starts an OpenSSH server beside each server of the cluster. They end with the PID namespace.
 *
 * @returns a function that gives the command to copy a directory to all of them
 */
export async function startSshServers(
  cluster: BenchCluster,
  network: BenchNetwork,
): Promise<(source: string, name: string) => CommandLine> {
  const [hostKey, userKey] = [cluster.newKey("ssh-host"), cluster.newKey("ssh-user")];
  writeFileSync(cluster.path("authorized_keys"), userKey.publicLine);
  writeFileSync(cluster.path("known_hosts"), `* ${hostKey.publicLine}`);
  mkdirSync(PRIVILEGE_SEPARATION_DIRECTORY, { recursive: true });
  const serverOptions = optionsOf({
    HostKey: hostKey.file,
    AuthorizedKeysFile: cluster.path("authorized_keys"),
    StrictModes: "no",
    PidFile: "none",
    SetEnv: `HOME=${cluster.directory}`, // Keeps the start-up files of root's shell out of the measurement.
  });
  for (const server of cluster.started) {
    const sshd = spawnProcess([
      ...network.commandPrefix(server),
      SSHD,
      "-De",
      "-f",
      "/dev/null",
      ...serverOptions,
    ]);
    await until("sshd has started", () => sshd.log().includes("listening") || sshd.end() !== null);
    if (sshd.end() !== null) throw new Error(`sshd has failed: ${sshd.log()}`);
  }
  const clientOptions = optionsOf({ UserKnownHostsFile: cluster.path("known_hosts"), BatchMode: "yes" });
  const ssh = ["ssh", "-F", "none", "-i", userKey.file, ...clientOptions]
    .map((word) => `'${word}'`)
    .join(" ");
  return (source, name) => {
    const targets = cluster.path("rsync-targets");
    const targetOf = (server: number) =>
      `root@${cluster.addressOf(server)}:${cluster.path(`rsync-${server}-${name}`)}\n`;
    writeFileSync(targets, cluster.started.map(targetOf).join(""));
    const parallel = ["xargs", "-a", targets, "-d", "\n", "-n", "1", "-P", "0"] as const;
    return prefixCommand(network.commandPrefix("client"), [
      ...parallel,
      "rsync",
      "-az",
      "--delete",
      "-e",
      ssh,
      `${source}/`,
    ]);
  };
}

function optionsOf(options: Readonly<Record<string, string>>): readonly string[] {
  return Object.entries(options).flatMap(([name, value]) => ["-o", `${name}=${value}`]);
}
