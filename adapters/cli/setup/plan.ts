/**
 * Decides what happens on each server, from the inspected state alone. A repeated setup therefore continues where an
 * interrupted one has stopped. Any fault cancels the whole plan.
 */
import { DEFAULT_PORT } from "../../client/input/hosts.ts";
import { formatBytes } from "../../client/report/text-formatting.ts";
import { findCustomOption, mergeConfiguration, type NewConfiguration } from "./configuration.ts";
import { type Fault, failIfAny } from "./failure.ts";
import { KEY_FILE } from "./host-state.ts";
import { type AddressedMachine, findSeparateMembers, type InspectedMachine, isMember } from "./membership.ts";
import { CPUS, type Program } from "./programs.ts";
import type { Step } from "./remote-shell.ts";

export type ServerPlan<Server extends AddressedMachine> = {
  readonly server: Server;
  /** Null for a member that keeps running as it is. */
  readonly operation: "join" | "upgrade" | null;
  readonly program: Program | null;
  /** The steps that write the configuration, if the server has no cluster key yet. */
  readonly configure: readonly Step[];
  /** The addresses to append to its `peers.txt`, once the servers there have caught up. */
  readonly newPeers: readonly string[];
};

export type PlanInputs = {
  readonly version: string;
  readonly programs: readonly Program[];
  readonly upgrades: boolean;
  /** The labels of the servers that have another build of the release that `--install` gives. */
  readonly otherBuilds: readonly string[];
  readonly configurationOf: (address: string) => NewConfiguration;
};

const GLIBC_MIN = "2.28";

/** Compares two releases by the rules of Semantic Versioning. */
export function compareReleases(a: string, b: string): number {
  const compare = (one: string, other: string): number => one.localeCompare(other, "en", { numeric: true });
  const [[coreA = "", preA], [coreB = "", preB]] = [a.split(/-(.*)/), b.split(/-(.*)/)];
  if (coreA !== coreB) return compare(coreA, coreB);
  return preA === undefined || preB === undefined
    ? Number(preA === undefined) - Number(preB === undefined)
    : compare(preA, preB);
}

/** Checks what does not depend on the addresses. The network check needs the tools that this one looks for. */
export function checkMachines(machines: readonly InspectedMachine[]): void {
  failIfAny(
    machines.flatMap(
      (machine) =>
        findPlatformFault(machine, machines) ??
        findUnsupportedOption(machine) ??
        findStateFault(machine) ??
        [],
    ),
  );
  failIfAny(findSeparateMembers(machines));
}

function findPlatformFault(machine: InspectedMachine, all: readonly InspectedMachine[]): Fault | null {
  const { state, machineId } = machine;
  const fault = (message: string): Fault => ({ reason: "unsuitable_host", host: machine.label, message });
  if (state.system !== "Linux" || !CPUS.some(({ uname }) => uname === state.cpu))
    return fault(
      `this host runs ${state.system} on ${state.cpu}, but a server needs Linux on x86-64 or arm64`,
    );
  if (!state.libc.startsWith("glibc ") || compareReleases(state.libc.slice("glibc ".length), GLIBC_MIN) < 0)
    return fault(
      `this host has ${state.libc || "no glibc"}, but a server needs glibc ${GLIBC_MIN} or later: use the container image`,
    );
  if (!state.hasSystemd)
    return fault("this host does not run systemd, which setup needs: install the server by hand");
  if (state.missingTools.length > 0)
    return fault(
      `this host is missing ${state.missingTools.join(", ")}: install the distribution's packages (procps has /bin/kill)`,
    );
  const twin = all.find((each) => each !== machine && each.machineId === machineId);
  if (/^[0-9a-f]{32}$/.test(machineId) && twin === undefined) return null;
  const cause = twin === undefined ? "no valid machine ID" : `the machine ID of ${twin.label}`;
  return fault(
    `this host has ${cause}: on the one that was cloned or is new, run \`rm -f /etc/machine-id /var/lib/dbus/machine-id && systemd-machine-id-setup\``,
  );
}

/** Returns why a reachable host cannot take part, if it is locked or is a stopped member. */
export function findUnavailability(machine: InspectedMachine): Fault | null {
  const { state, label: host } = machine;
  const locked =
    "another `ciruela setup` is connected to this host: wait for it, or end the process that holds /run/ciruela-setup.lock";
  if (!machine.isLocked) return { reason: "setup_running", host, message: locked };
  // An operator may have stopped it on purpose, for example to restore a backup.
  const isDown = isMember(machine) && !state.isRunning && state.pending === null;
  const message = "this member is not running: run `systemctl start ciruela-server` there, or retire it";
  return isDown ? { reason: "member_down", host, message } : null;
}

/** Checks that a host keeps its configuration where setup writes it. */
export function findUnsupportedOption({ state, label: host }: InspectedMachine): Fault | null {
  const option = findCustomOption(state.configuration);
  const message = `its server has the option ${option}, which setup does not support: manage this host by hand`;
  return option === null ? null : { reason: "unsuitable_host", host, message };
}

function findStateFault(machine: InspectedMachine): Fault | null {
  const { state, label: host } = machine;
  const fault = (message: string): Fault => ({ reason: "unsuitable_host", host, message });
  if (state.isMasked) return fault("its service is masked: run `systemctl unmask ciruela-server`");
  if (state.isPortOpen && !state.isRunning && state.pending === null)
    return fault(`port ${DEFAULT_PORT} is in use, but not by the service ciruela-server: stop that program`);
  if (isMember(machine)) return findUnavailability(machine);
  if (state.configuration.has(KEY_FILE))
    return fault(`${KEY_FILE} is invalid: see \`ciruela-server --check-config\``);
  if (state.hasData)
    return fault(
      "this host has the data of a cluster, but no cluster key, and setup manages only closed clusters: close its cluster, or erase /var/lib/ciruela and /srv/ciruela",
    );
  return machine.isNamed ? null : fault(`this host is listed, but is not set up: add ${host} to the command`);
}

export function planSetup<Server extends AddressedMachine>(
  servers: readonly Server[],
  inputs: PlanInputs,
): readonly ServerPlan<Server>[] {
  const faults: Fault[] = [];
  const addresses = servers.map(({ address }) => address);
  const plans = servers.map((server): ServerPlan<Server> => {
    const { state, label: host } = server;
    const refuse = (reason: Fault["reason"], message: string): void =>
      void faults.push({ reason, host, message });
    const program = needsProgram(server, inputs) ? chooseProgram(server, servers, inputs, refuse) : null;
    if (isMember(server)) {
      // Only a named server is added: another one that some members do not list may be in the middle of its retirement.
      const unlisted = servers.filter(
        ({ isNamed, names }) => isNamed && !names.some((name) => state.peers.includes(name)),
      );
      const operation = state.pending ?? (program === null ? null : "upgrade");
      return { server, operation, program, configure: [], newPeers: unlisted.map(({ address }) => address) };
    }
    const { conflicts, steps } = mergeConfiguration(
      state.configuration,
      inputs.configurationOf(server.address),
      addresses,
    );
    for (const path of conflicts)
      refuse(
        "unsuitable_host",
        `${path} differs from the cluster's, and setup never overwrites configuration: move the file away`,
      );
    const foreignPeer = state.peers.find((peer) => !servers.some(({ names }) => names.includes(peer)));
    if (foreignPeer !== undefined)
      refuse(
        "two_clusters",
        `its peers.txt lists ${foreignPeer}, which is not in this cluster: name that host too, or remove its line`,
      );
    return { server, operation: "join", program, configure: steps, newPeers: [] };
  });
  failIfAny(faults);
  return plans;
}

function needsProgram(server: AddressedMachine, { version, upgrades, otherBuilds }: PlanInputs): boolean {
  const { installation, isHalfInstalled, version: installed } = server.state;
  if (installation === null || installed === "" || isHalfInstalled) return true;
  return upgrades && (compareReleases(installed, version) < 0 || otherBuilds.includes(server.label));
}

function chooseProgram(
  { state }: AddressedMachine,
  servers: readonly AddressedMachine[],
  { version, programs }: PlanInputs,
  refuse: (reason: Fault["reason"], message: string) => void,
): Program | null {
  const cpu = CPUS.find(({ uname }) => uname === state.cpu);
  const fitting = programs.filter((each) => each.cpu === null || each.cpu === state.cpu);
  const kinds = {
    setup: ["executable"],
    package: ["package"],
    other: [],
    none: ["executable", ...(state.hasDpkg ? ["package"] : [])],
  };
  const allowed: readonly string[] = kinds[state.installation ?? "none"];
  const program = fitting.find(({ kind }) => allowed.includes(kind));
  const newer = servers.find(
    (each) => each.state.version !== "" && compareReleases(each.state.version, version) > 0,
  );
  const installed = `this host has ${state.version === "" ? "a broken installation" : `release ${state.version}`}`;
  const orKeep = state.version === "" || state.isHalfInstalled ? "" : ", or add --no-upgrade";
  if (newer !== undefined)
    refuse(
      "no_program",
      `setup would install ${version} here, but ${newer.label} has ${newer.state.version}: use a client of that release`,
    );
  else if (state.installation === "other")
    refuse(
      "no_program",
      `${installed}, which setup did not install: upgrade it in the way that you installed it${orKeep}`,
    );
  else if (program === undefined && state.installation === "package")
    refuse(
      "no_program",
      `${installed} from a Debian package: add --install with the ${cpu?.debian} package of ${version}${orKeep}`,
    );
  else if (program === undefined)
    refuse(
      "no_program",
      `this client cannot install itself on ${state.cpu}: add --install ciruela-${version}-linux-${cpu?.node}, which docs/reference/platforms.md shows how to build`,
    );
  else if (state.freeBytes < program.bytes)
    refuse(
      "unsuitable_host",
      `the installation needs ${formatBytes(program.bytes)}, but /usr/local has ${formatBytes(state.freeBytes)}: free up disk space`,
    );
  return program ?? null;
}
