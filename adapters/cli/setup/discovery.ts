/**
 * Connects to the hosts of the command line and of the project, and to every server that the members among them list.
 * It changes nothing, and leaves a shell open on each machine. No host can make it fail, because a revocation must proceed.
 *
 * One machine can have several names, so it is identified by its machine ID, host name and boot ID together. Two clones
 * share only the first two.
 */
import { setTimeout } from "node:timers/promises";
import { isatty } from "node:tty";
import type { Fault } from "../../../kernel/client/setup/fault.ts";
import type { ServerEntry } from "../../../kernel/client/setup/git-history.ts";
import { isMember } from "../../../kernel/client/setup/hosts/membership.ts";
import type { Discovery, UnreachableHost } from "../../../kernel/client/setup/hosts/roster.ts";
import { quoted } from "../../client/report/text-formatting.ts";
import { promptForSecret } from "../../crypto/ssh-keys/passphrase-prompt.ts";
import { isCiJob } from "../../process/platform.ts";
import { collectFaults, fail, failAlive, forAll } from "./failure.ts";
import { type HostArgument, isPlainAddress } from "./host-argument.ts";
import { parseFields, withoutDefaultPort } from "./host-state.ts";
import { readDestinations } from "./local-records.ts";
import type { Machine } from "./machine.ts";
import { RemoteShell } from "./remote-shell.ts";
import { inspectHost } from "./server-files.ts";
import { sshSettingOf } from "./ssh-settings.ts";
import { SudoPasswords } from "./sudo-passwords.ts";

export type DiscoveryOptions = {
  readonly hosts: readonly HostArgument[];
  /** The servers of the cluster directory, followed by those of its earlier versions. */
  readonly servers: readonly ServerEntry[];
  /** The addresses to start from. */
  readonly entryPoints: readonly string[];
  readonly proxy: string | null;
  /** Returns the addresses that these machines and the checkout lead to. */
  readonly findFurtherNames: (machines: readonly Machine[]) => readonly string[];
  readonly locks: boolean;
  readonly onInspected: (machine: Machine) => void;
};

const LOCK_WAIT_SECONDS = 30;
const INSPECTION_TIMEOUT_MS = 120_000;

export async function discoverMachines(
  options: DiscoveryOptions,
  shells: RemoteShell[],
): Promise<Pick<Discovery, "unreachable"> & { readonly machines: readonly Machine[] }> {
  const unreachable: UnreachableHost[] = [];
  const machines: Machine[] = [];
  const namesByIdentity = new Map<string, string[]>();
  const remembered = readDestinations();
  const passwords = new SudoPasswords((text) => promptForSecret(text, process.env, !isCiJob(process.env)));
  const login = /^.*@/.exec(options.hosts[0]?.destination ?? options.servers[0]?.ssh ?? "")?.[0] ?? "";
  const destinationOf = (name: string): string =>
    options.servers.find(({ address }) => address === name)?.ssh ?? remembered.get(name) ?? login + name;
  const destinations = [
    ...new Set([
      ...options.hosts.map(({ destination }) => destination),
      ...options.entryPoints.map(destinationOf),
    ]),
  ];
  // At a terminal, ssh and sudo may ask questions, which must not overlap.
  const limit = isatty(0) ? 1 : undefined;

  async function connect(destination: string, names: string[], isNamed: boolean): Promise<void> {
    const shell = new RemoteShell(destination, options.proxy);
    shells.push(shell);
    const field = parseFields(await shell.run("identify the host", ["identify"]));
    const [user, clientAddress = "", machineId = "", boot] = ["user", "client", "machine", "boot"].map(
      (key) => field(key)[0],
    );
    const known = namesByIdentity.get(`${machineId} ${boot}`);
    known?.push(...names);
    if (known !== undefined) return shell.close();
    namesByIdentity.set(`${machineId} ${boot}`, names);
    if (user !== "0") await shell.becomeRoot(passwords.sourceFor(destination, destinations));
    const [isLocked, state] = [!options.locks, await withTimeout(shell, inspectHost(shell))];
    const machine = {
      shell,
      label: destination,
      machineId,
      clientAddress,
      isNamed,
      isLocked,
      names,
      build: null,
      state,
    };
    machines.push(machine);
    options.onInspected(machine);
  }

  async function connectToNamed({ destination, name, address }: HostArgument): Promise<void> {
    const given = address ?? options.servers.find(({ ssh }) => ssh.replace(/^.*@/, "") === name)?.address;
    const candidates =
      given === undefined ? [name, (await sshSettingOf(destination, "hostname")) ?? name] : [given];
    const names = [...new Set(candidates.map(withoutDefaultPort))].filter(isPlainAddress);
    const faults = await collectFaults(() => connect(destination, names, true));
    if (faults.length > 0) unreachable.push({ names, isNamed: true, faults });
  }

  async function connectToListed(name: string): Promise<void> {
    const known = machines.find((each) => isMember(each) && each.state.addresses.includes(name));
    if (known !== undefined) return void known.names.push(name);
    const names = [name];
    const [own, destination] = [remembered.get(name), destinationOf(name)];
    let faults = await collectFaults(() =>
      isPlainAddress(name)
        ? connect(destination, names, false)
        : fail(
            "unsuitable_host",
            null,
            `the cluster lists ${quoted(name)}, but setup needs a name or IPv4 address on the default port for each server: manage this cluster by hand`,
          ),
    );
    // Colleagues may have logins of their own.
    if (faults[0]?.reason === "ssh_failed" && own !== undefined && own !== destination)
      faults = await collectFaults(() => connect(own, names, false));
    const removal =
      options.servers.length > 0
        ? "remove it from cluster.yaml"
        : "remove it from ciruela.yaml, and from cluster.yaml in the project that manages the cluster, or from every peers.txt";
    const advice = `; if SSH reaches this server under another name, add the argument USER@NAME=${name}; if it is permanently gone, ${removal}`;
    const isRemoved =
      options.servers.some(({ address }) => address === name) && !options.entryPoints.includes(name);
    const advised = faults.map((each) =>
      each.reason === "ssh_failed" && !isRemoved ? { ...each, message: each.message + advice } : each,
    );
    if (faults.length > 0) unreachable.push({ names, isNamed: false, faults: advised });
  }

  await forAll(options.hosts, connectToNamed, limit);
  const rankOf = ({ label }: Machine): number =>
    options.hosts.findIndex((each) => each.destination === label);
  machines.sort((a, b) => rankOf(a) - rankOf(b));
  let lockAttempts = 0;
  // The target comes before the peers, so that we log in to no further server of a foreign cluster.
  for (let listed = options.entryPoints.map(withoutDefaultPort), isFirst = true; ; isFirst = false) {
    const unknown = [...new Set(listed)].filter(
      (name) => ![...machines, ...unreachable].some(({ names }) => names.includes(name)),
    );
    if (unknown.length === 0 && !isFirst) {
      if (!options.locks || machines.length === lockAttempts) return { machines, unreachable };
      // Another setup may add a server while this one waits, so the search continues afterwards.
      for (const [machine, faults] of await lockMachines(machines.slice(lockAttempts))) {
        machines.splice(machines.indexOf(machine), 1);
        unreachable.push({ names: machine.names, isNamed: machine.isNamed, faults });
      }
      lockAttempts = machines.length;
    }
    destinations.push(...unknown.map(destinationOf).filter((each) => !destinations.includes(each)));
    const count = machines.length;
    await forAll(unknown, connectToListed, limit);
    machines.push(...machines.splice(count).toSorted((a, b) => (a.label < b.label ? -1 : 1)));
    listed = [...options.findFurtherNames(machines)];
  }
}

/** Marks a host that SSH does not reach as alive if a member can connect to its server. */
export async function probeFromPeers(
  host: UnreachableHost,
  members: readonly Machine[],
): Promise<UnreachableHost> {
  const names = host.names.filter(isPlainAddress);
  if (host.faults.some(({ isAlive }) => isAlive)) return host;
  let witness: string | null = null;
  await collectFaults(() =>
    forAll(members, async ({ shell, label }) => {
      if (/^\S+ open /m.test((await shell.attempt(["probe", ...names])).output)) witness ??= label;
    }),
  );
  if (witness === null) return host;
  const markAlive = (fault: Fault): Fault => ({
    ...fault,
    isAlive: true,
    message: `${witness} still reaches its server, but setup ${fault.message}`,
  });
  return { ...host, faults: host.faults.map(markAlive) };
}

async function withTimeout<Value>({ destination }: RemoteShell, step: Promise<Value>): Promise<Value> {
  return (
    (await Promise.race([step, setTimeout(INSPECTION_TIMEOUT_MS, null, { ref: false })])) ??
    failAlive(
      "step_failed",
      destination,
      `the host has not responded for ${INSPECTION_TIMEOUT_MS / 1_000} s: check its load and its disks`,
    )
  );
}

/**
 * Locks the machines, inspects them again, and returns those that have failed. Every client uses the same order, so that
 * of two simultaneous setups one waits for the other, instead of each getting some of the locks.
 */
async function lockMachines(machines: readonly Machine[]): Promise<ReadonlyMap<Machine, readonly Fault[]>> {
  const failed = new Map<Machine, readonly Fault[]>();
  const attempt = async (machine: Machine, step: (shell: RemoteShell) => Promise<unknown>): Promise<void> => {
    const faults =
      failed.get(machine) ?? (await collectFaults(() => withTimeout(machine.shell, step(machine.shell))));
    if (faults.length > 0) failed.set(machine, faults);
  };
  const deadline = performance.now() + LOCK_WAIT_SECONDS * 1_000;
  const secondsLeft = (): number => Math.max(0, Math.ceil((deadline - performance.now()) / 1_000));
  for (const machine of machines.toSorted((a, b) => (a.machineId < b.machineId ? -1 : 1)))
    await attempt(machine, async (shell) => (machine.isLocked = await shell.lock(secondsLeft())));
  await forAll(machines, (machine) =>
    attempt(machine, async (shell) => (machine.state = await inspectHost(shell))),
  );
  return failed;
}
