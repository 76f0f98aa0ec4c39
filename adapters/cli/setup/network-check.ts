/**
 * Chooses the address of each machine, and checks from every other machine that it leads there. An SSH alias, or a name
 * in the workstation's /etc/hosts, need not resolve on the servers.
 *
 * A refused connection shows an open route to a machine that runs no server yet. The check is repeated once it does.
 */
import { lookup } from "node:dns/promises";
import type { Fault } from "../../../kernel/client/setup/fault.ts";
import { isMember } from "../../../kernel/client/setup/hosts/membership.ts";
import { DEFAULT_PORT } from "../../client/input/hosts.ts";
import { truncatedList } from "../../client/report/text-formatting.ts";
import { failIfAny, forAll } from "./failure.ts";
import type { ConnectedServer, Machine } from "./machine.ts";

/** `result` is `open`, `refused`, `blocked`, or `unknown` if the name does not resolve. */
type Probe = { readonly result: string; readonly addresses: readonly string[] };
/** By the label of the probing machine, and then by name. */
export type Probes = ReadonlyMap<string, ReadonlyMap<string, Probe>>;

const UNRESOLVED: Probe = { result: "unknown", addresses: [] };
const NAMES_SHOWN_MAX = 5;
const isLoopback = (address: string): boolean => address.startsWith("127.");

export async function probeNames(machines: readonly Machine[], names: readonly string[]): Promise<Probes> {
  const probes = new Map<string, ReadonlyMap<string, Probe>>();
  await forAll(machines, async ({ shell, label }) => {
    const rows = (await shell.run("probe the other servers", ["probe", ...names])).split("\n");
    const parsed = rows.map((row) => {
      const [name = "", result = "", ...addresses] = row.trim().split(" ");
      return [name, { result, addresses: [...new Set(addresses)] }] as const;
    });
    probes.set(label, new Map(parsed));
  });
  return probes;
}

function probeOf(probes: Probes, from: Machine, name: string): Probe {
  return probes.get(from.label)?.get(name) ?? UNRESOLVED;
}

/** Prefers the name that a member already lists, and then the first one that resolves everywhere. */
export async function chooseAddresses(
  machines: readonly Machine[],
  probes: Probes,
): Promise<readonly ConnectedServer[]> {
  const listed = new Set(machines.filter(isMember).flatMap(({ state }) => state.peers));
  const choose = async (machine: Machine): Promise<ConnectedServer> => {
    const usable = machine.names.filter((name) =>
      machines.every((from) => {
        const { addresses } = probeOf(probes, from, name);
        return addresses.length > 0 && (from === machine || !addresses.some(isLoopback));
      }),
    );
    // The client also connects to this name.
    const resolved = await Promise.all(
      usable.map((name) =>
        lookup(name).then(
          () => name,
          () => undefined,
        ),
      ),
    );
    const candidates = [
      machine.names.find((name) => listed.has(name)),
      ...resolved,
      ...usable,
      ...machine.names,
    ];
    return { ...machine, address: candidates.find((each) => each !== undefined) ?? machine.label };
  };
  return Promise.all(machines.map(choose));
}

/** @param isListening returns true if the port of a server must accept connections */
export function checkNetwork(
  servers: readonly ConnectedServer[],
  probes: Probes,
  isListening: (server: ConnectedServer) => boolean,
): void {
  failIfAny(servers.flatMap((server) => findFault(server, servers, probes, isListening(server)) ?? []));
}

function findFault(
  server: ConnectedServer,
  servers: readonly ConnectedServer[],
  probes: Probes,
  isListening: boolean,
): Fault | null {
  const { label: host, address } = server;
  const others = servers.filter((each) => each !== server);
  const select = (from: readonly ConnectedServer[], matches: (probe: Probe) => boolean): string =>
    truncatedList(
      from.filter((each) => matches(probeOf(probes, each, address))).map(({ label }) => label),
      NAMES_SHOWN_MAX,
    );
  const remedy = `make the name resolve to this host on every server${isMember(server) ? "" : `, or give the host as ${host}=ADDRESS`}`;
  const unresolved = select(servers, ({ addresses }) => addresses.length === 0);
  if (unresolved !== "")
    return {
      reason: "wrong_address",
      host,
      message: `${address} has no IPv4 address on ${unresolved}: ${remedy}`,
    };
  const isElsewhere = (ip: string): boolean =>
    isLoopback(ip) ||
    (!server.state.addresses.includes(ip) && others.some(({ state }) => state.addresses.includes(ip)));
  const misled = select(
    others,
    ({ addresses, result }) =>
      addresses.some(isElsewhere) ||
      (result === "open" && !isListening && !isMember(server) && !server.state.isPortOpen),
  );
  if (misled !== "")
    return {
      reason: "wrong_address",
      host,
      message: `${address} leads to another machine on ${misled}: ${remedy}`,
    };
  const blocked = select(
    others,
    ({ result }) => result === "blocked" || (isListening && result === "refused"),
  );
  if (blocked === "" && !server.state.isLoopbackBlocked) return null;
  const advice = adviseFirewall(server, sourcesOf(server, servers, probes));
  return {
    reason: "port_closed",
    host,
    message: `port ${DEFAULT_PORT} of ${address} cannot be reached from ${blocked || "the host itself"}: ${advice}`,
  };
}

/** Returns the names of a server, and the addresses that they have for the other servers. */
export function aliasesOf({ names, label }: ConnectedServer, probes: Probes): readonly string[] {
  const resolved = [...probes].flatMap(([from, byName]) =>
    from === label ? [] : names.flatMap((name) => byName.get(name)?.addresses ?? []),
  );
  return [...new Set([...names, ...resolved.filter((each) => !isLoopback(each))])];
}

/** Returns the addresses from which the other servers and this client connect to a server. */
export function sourcesOf(
  server: ConnectedServer,
  servers: readonly ConnectedServer[],
  probes: Probes,
): readonly string[] {
  const peers = servers.flatMap(({ address }) =>
    address === server.address ? [] : probeOf(probes, server, address).addresses,
  );
  const remote = [...new Set([...peers, server.clientAddress])].filter(
    (each) => /^[\d.]+$/.test(each) && !isLoopback(each),
  );
  return server.state.isLoopbackBlocked ? [...remote, "127.0.0.1"] : remote;
}

export function adviseFirewall({ state }: Pick<Machine, "state">, sources: readonly string[]): string {
  const command = firewallCommandOf(state.firewall, sources);
  return command === null
    ? `this host has no active firewall, so allow TCP and UDP port ${DEFAULT_PORT} from ${sources.join(", ")} in your network's firewall or security group`
    : `to open it, run as root on this host: ${command}`;
}

function firewallCommandOf(firewall: string, sources: readonly string[]): string | null {
  const forProtocols = (format: (protocol: string) => string): readonly string[] =>
    ["tcp", "udp"].map(format);
  const [kind] = firewall.split(" ");
  if (kind === "ufw")
    return sources.map((each) => `ufw allow from ${each} to any port ${DEFAULT_PORT}`).join(" && ");
  if (kind === "firewalld") {
    const rules = sources.flatMap((each) =>
      forProtocols(
        (protocol) =>
          `--add-rich-rule='rule family=ipv4 source address=${each} port port=${DEFAULT_PORT} protocol=${protocol} accept'`,
      ),
    );
    return `firewall-cmd --permanent ${rules.join(" ")} && firewall-cmd --reload`;
  }
  const unsaved = "  # and save the rule, or a reboot removes it";
  if (kind === "iptables") {
    const rules = forProtocols(
      (protocol) =>
        `iptables -I INPUT -s ${sources.join(",")} -p ${protocol} --dport ${DEFAULT_PORT} -j ACCEPT`,
    );
    return rules.join(" && ") + unsaved;
  }
  // A packet must pass every input chain.
  const rules = Array.from(
    firewall.matchAll(/nft ((?:ip|inet) [\w-]+ [\w-]+)/g),
    ([, chain]) =>
      `nft 'insert rule ${chain} ip saddr { ${sources.join(", ")} } meta l4proto { tcp, udp } th dport ${DEFAULT_PORT} accept'`,
  );
  return rules.length === 0 ? null : rules.join(" && ") + unsaved;
}
