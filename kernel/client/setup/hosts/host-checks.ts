/** Checks from its inspected state alone whether a host can be a server. */
import type { Fault } from "../fault.ts";
import { effectiveLinesOf } from "../files/managed-files.ts";
import { compareReleases, CPUS } from "../install/program-choice.ts";
import { CONFIG_DIRECTORY, type Configuration, type Host, KEY_FILE } from "./host.ts";
import { findSeparateMembers, isMember } from "./membership.ts";

const GLIBC_MIN = "2.28";

/** Checks what does not depend on the addresses. The network check needs the tools that this one looks for. */
export function findUnsuitableHosts(machines: readonly Host[]): readonly Fault[] {
  const faults = machines.flatMap(
    (machine) =>
      findPlatformFault(machine, machines) ?? findUnsupportedOption(machine) ?? findStateFault(machine) ?? [],
  );
  return faults.length > 0 ? faults : findSeparateMembers(machines);
}

function findPlatformFault(machine: Host, all: readonly Host[]): Fault | null {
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
export function findUnavailability(machine: Host): Fault | null {
  const { state, label: host } = machine;
  const owner = state.lockOwner === "" ? "" : ` (${state.lockOwner})`;
  const locked = `another \`ciruela setup\` is connected to this host${owner}: wait for it, or end the process that /run/ciruela-setup.lock names; a client that has lost its connection frees the lock within two minutes`;
  if (!machine.isLocked) return { reason: "setup_running", host, message: locked };
  // An operator may have stopped it on purpose, for example to restore a backup.
  const isDown = isMember(machine) && !state.isRunning && state.pending === null;
  const message = "this member is not running: run `systemctl start ciruela-server` there, or retire it";
  return isDown ? { reason: "member_down", host, message } : null;
}

/** Checks that a host keeps its configuration where setup writes it. */
export function findUnsupportedOption({ state, label: host }: Host): Fault | null {
  const option = findCustomOption(state.configuration);
  const message = `its server has the option ${option}, which setup does not support: manage this host by hand`;
  return option === null ? null : { reason: "unsuitable_host", host, message };
}

function findStateFault(machine: Host): Fault | null {
  const { state, label: host } = machine;
  const fault = (message: string): Fault => ({ reason: "unsuitable_host", host, message });
  if (state.isMasked) return fault("its service is masked: run `systemctl unmask ciruela-server`");
  if (state.isPortOpen && !state.isRunning && state.pending === null)
    return fault(`port 24783 is in use, but not by the service ciruela-server: stop that program`);
  if (isMember(machine)) return findUnavailability(machine);
  if (state.configuration.has(KEY_FILE))
    return fault(`${KEY_FILE} is invalid: see \`ciruela-server --check-config\``);
  if (state.hasData)
    return fault(
      "this host has the data of a cluster, but no cluster key, and setup manages only closed clusters: close its cluster, or erase /var/lib/ciruela and /srv/ciruela",
    );
  return machine.isNamed ? null : fault(`this host is listed, but is not set up: add ${host} to the command`);
}

/** Returns a server option that moves what setup inspects, or that a second server must not copy. */
export function findCustomOption(configuration: Configuration): string | null {
  const outside = [...configuration].filter(([path]) => !path.startsWith(CONFIG_DIRECTORY));
  const text = outside
    .map(([, entry]) => effectiveLinesOf(entry.text))
    .join("\n")
    .replace(/--host[ =](::|0\.0\.0\.0)(?![\w:])/, "");
  return (
    /(?:_OPTIONS=|ExecStart=)(?:.*?[\s"'])?(-c|--config-base-dir|--db-dir|--host|--port|--override-[\w-]+)\b/.exec(
      text,
    )?.[1] ?? null
  );
}
