/**
 * Connects to the hosts of the command line and of the project's target, and to every server that the members among
 * them list. It changes nothing, and leaves a shell open on each machine.
 *
 * One machine can have several names, so it is identified by its machine ID, host name and boot ID together. Two clones
 * share only the first two.
 */
import { isatty } from "node:tty";
import { promptForSecret } from "../../crypto/ssh-keys/passphrase-prompt.ts";
import { quoted } from "../../client/report/text-formatting.ts";
import { isCiJob } from "../../process/platform.ts";
import { fail, failIfAny, forAll, SetupFailure } from "./failure.ts";
import { type HostArgument, isPlainAddress } from "./host-argument.ts";
import { parseFields, parseHostState, withoutDefaultPort } from "./host-state.ts";
import { readDestinations } from "./local-records.ts";
import type { Machine } from "./machine.ts";
import { findForeignHosts, isMember } from "./membership.ts";
import { hostNameOf, RemoteShell } from "./remote-shell.ts";

export type DiscoveryOptions = {
  readonly hosts: readonly HostArgument[];
  /** The hosts and fingerprints of the project's target. */
  readonly entryPoints: readonly string[];
  readonly fingerprints: readonly string[];
  readonly locks: boolean;
  readonly onInspected: (machine: Machine) => void;
};

const LOCK_WAIT_SECONDS = 30;

export async function discoverMachines(
  options: DiscoveryOptions,
  shells: RemoteShell[],
): Promise<readonly Machine[]> {
  const machines: Machine[] = [];
  const namesByIdentity = new Map<string, string[]>();
  const remembered = readDestinations();
  // At a terminal, ssh and sudo may ask questions, which must not overlap.
  const limit = isatty(0) ? 1 : undefined;

  async function connect(destination: string, names: string[], isNamed: boolean): Promise<void> {
    const shell = new RemoteShell(destination);
    shells.push(shell);
    const field = parseFields(await shell.run("identify the host", ["identify"]));
    const [user, clientAddress = "", machineId = "", boot] = ["user", "client", "machine", "boot"].map(
      (key) => field(key)[0],
    );
    const known = namesByIdentity.get(`${machineId} ${boot}`);
    known?.push(...names);
    if (known !== undefined) return shell.close();
    namesByIdentity.set(`${machineId} ${boot}`, names);
    if (user !== "0")
      await shell.becomeRoot((isRetry) =>
        promptForSecret(
          `${isRetry ? "Wrong password. " : ""}Password for sudo on ${destination}: `,
          process.env,
          !isCiJob(process.env),
        ),
      );
    if (options.locks && !(await shell.lock(LOCK_WAIT_SECONDS)))
      fail(
        "setup_running",
        destination,
        "another `ciruela setup` is connected to this host: wait for it, or end the process that holds /run/ciruela-setup.lock",
      );
    const state = parseHostState(await shell.run("inspect the host", ["inspect"]));
    const machine = { shell, label: destination, machineId, clientAddress, isNamed, names, state };
    machines.push(machine);
    options.onInspected(machine);
  }

  async function connectToNamed({ destination, name, address }: HostArgument): Promise<void> {
    const names = address === null ? [name, (await hostNameOf(destination)) ?? name] : [address];
    await connect(destination, [...new Set(names.map(withoutDefaultPort))].filter(isPlainAddress), true);
  }

  async function connectToListed(name: string): Promise<void> {
    const known = machines.find((each) => isMember(each) && each.state.addresses.includes(name));
    if (known !== undefined) return void known.names.push(name);
    const user = /^.*@/.exec(options.hosts[0]?.destination ?? "")?.[0] ?? "";
    const advice = `; if SSH reaches this member under another name, add the argument USER@NAME=${name}; if it is permanently gone, remove it from peers.txt and ciruela.yaml`;
    await connect(remembered.get(name) ?? user + name, [name], false).catch((error: unknown) => {
      if (!(error instanceof SetupFailure)) throw error;
      failIfAny(
        error.faults.map((each) =>
          each.reason === "ssh_failed" ? { ...each, message: each.message + advice } : each,
        ),
      );
    });
  }

  await forAll(options.hosts, connectToNamed, limit);
  const rankOf = ({ label }: Machine): number =>
    options.hosts.findIndex((each) => each.destination === label);
  machines.sort((a, b) => rankOf(a) - rankOf(b));
  // The target comes before the peers, so that we log in to no further server of a foreign cluster.
  for (let listed = options.entryPoints.map(withoutDefaultPort), isFirst = true; ; isFirst = false) {
    const unknown = [...new Set(listed)].filter(
      (name) => !machines.some(({ names }) => names.includes(name)),
    );
    if (unknown.length === 0 && !isFirst) return machines;
    for (const name of unknown.filter((each) => !isPlainAddress(each)))
      fail(
        "unsuitable_host",
        null,
        `the cluster lists ${quoted(name)}, but setup needs a name or IPv4 address on the default port for each server: manage this cluster by hand`,
      );
    const count = machines.length;
    await forAll(unknown, connectToListed, limit);
    machines.push(...machines.splice(count).toSorted((a, b) => (a.label < b.label ? -1 : 1)));
    failIfAny(findForeignHosts(machines, options.fingerprints));
    listed = machines.filter(isMember).flatMap(({ state }) => state.peers);
  }
}
