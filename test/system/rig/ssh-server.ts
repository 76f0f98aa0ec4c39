/** A real sshd on a loopback address, and an `ssh` on `PATH` that reads only the test's configuration. */
import { mkdirSync, writeFileSync } from "node:fs";
import { spawnProcess, until } from "../../support/rig/child-processes.ts";
import { type ClusterRig, writeFileTree } from "../../support/rig/cluster-rig.ts";

/** Listens at the address and port of the rig's server `number`. The rig's key is both host key and user key. */
export async function startSshServer(rig: ClusterRig, number: number, ...more: readonly string[]) {
  mkdirSync("/run/sshd", { recursive: true });
  writeFileSync(
    rig.path("authorized_keys"),
    `restrict,port-forwarding,permitopen="*:${rig.port}",command="false" ${rig.publicKey}`,
  );
  const settings = [
    ...more,
    `ListenAddress=${rig.addressOf(number)}:${rig.port}`,
    `HostKey=${rig.keyFile}`,
    `AuthorizedKeysFile=${rig.path("authorized_keys")}`,
    "AuthenticationMethods=publickey",
    "StrictModes=no",
    "PidFile=none",
    "MaxSessions=0",
  ];
  const sshd = spawnProcess(["/usr/sbin/sshd", "-Def", "/dev/null", ...settings.map((each) => `-o${each}`)]);
  await until("sshd has started", () => sshd.log().includes("listening") || sshd.end() !== null);
  if (sshd.end() !== null) throw new Error(`sshd has failed: ${sshd.log()}`);
  return { process: sshd, countLogins: (): number => sshd.log().split("Accepted publickey").length - 1 };
}

/** Returns the value for `PATH`. */
export function configureSshClient(rig: ClusterRig, hosts: string): string {
  const directory = rig.path("ssh");
  writeFileTree(directory, {
    known_hosts: `* ${rig.publicKey}`,
    config: `${hosts}\nHost *\nPort ${rig.port}\nIdentityFile ${rig.keyFile}\nUserKnownHostsFile ${directory}/known_hosts\n`,
  });
  writeFileSync(`${directory}/ssh`, `#!/bin/sh\nexec /usr/bin/ssh -F ${directory}/config "$@"\n`, {
    mode: 0o755,
  });
  return `${directory}:${process.env["PATH"]}`;
}
