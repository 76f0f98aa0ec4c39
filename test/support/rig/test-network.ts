/** Networks for real test servers: either loopback addresses, or one network namespace per server. */
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { readdirSync } from "node:fs";
import { createServer } from "node:net";

export type TestNetwork = {
  readonly port: number;
  /** Returns a node's IP address. Servers are numbered from 1, and hosts that the test itself plays from `FIRST_TEST_HOST`. */
  addressOf(node: number): string;
  /** Returns the command prefix that runs a process in the node's network namespace, if it has one. */
  commandPrefix(node: number): readonly string[];
  close(): void;
};

/** The first node number that is reserved for traffic sent by the test itself. */
export const FIRST_TEST_HOST = 200;
const TEST_HOST_COUNT = 4;

/**
 * Creates a test network on loopback addresses.
 * @param net The first three octets of the addresses.
 */
export async function createLoopbackNetwork(net: string): Promise<TestNetwork> {
  const port = await freePort(`${net}.1`);
  return { port, addressOf: (node) => `${net}.${node}`, commandPrefix: () => [], close: () => undefined };
}

/** Returns a TCP port that is currently free on `host`. */
export async function freePort(host: string): Promise<number> {
  return new Promise((done, fail) => {
    const server = createServer();
    server.once("error", fail);
    server.listen(0, host, () => {
      const address = server.address();
      server.close(() => done(typeof address === "object" && address !== null ? address.port : 0));
    });
  });
}

const HUB_VARIABLE = "CIRUELA_INTEROP_HUB";
const NAMESPACE_DIRECTORY = "/run/netns"; // The directory in which `ip netns` keeps named namespaces.
/** The signals that interrupt a test run, and the exit status for each. */
export const SIGNAL_EXIT_STATUS = { SIGHUP: 129, SIGINT: 130, SIGTERM: 143 } as const;
const PORT = 24_783;

/** Returns true if this process is already running inside the hub namespace that `runInHub` creates. */
export function isInHub(): boolean {
  return process.env[HUB_VARIABLE] !== undefined;
}

/**
 * Re-executes this program inside a new "hub" network namespace, which will hold the bridges. Returns its exit status,
 * or an error message if the namespace cannot be created. All namespaces of the run are deleted afterwards, however it
 * ends.
 * @param caller The name of the caller, for error messages.
 */
export async function runInHub(caller: string): Promise<number | string> {
  const hub = `ciruela-${process.pid}`;
  if (process.getuid?.() !== 0) return `${caller} creates network namespaces, which needs root`;
  const result = spawnSync("ip", ["netns", "add", hub], { encoding: "utf8" });
  if (result.error !== undefined) return `${caller} needs the command \`ip\` (Debian's iproute2)`;
  if (result.status !== 0) return `${caller} cannot create a network namespace: ${result.stderr.trim()}`;
  try {
    execFileSync("ip", ["-n", hub, "link", "set", "lo", "up"]);
    const args = [process.execPath, ...process.execArgv, ...process.argv.slice(1)];
    const env = { ...process.env, [HUB_VARIABLE]: hub };
    const child = spawn("ip", ["netns", "exec", hub, ...args], { stdio: "inherit", env });
    for (const signal of Object.keys(SIGNAL_EXIT_STATUS))
      process.on(signal, () => child.kill(signal as NodeJS.Signals));
    return await new Promise<number>((done) =>
      child.once("close", (status, signal) => done(status ?? exitStatusOf(signal))),
    );
  } finally {
    const names = readdirSync(NAMESPACE_DIRECTORY).filter(
      (name) => name === hub || name.startsWith(`${hub}-`),
    );
    for (const name of names) spawnSync("ip", ["netns", "del", name]);
  }
}

/** Returns the exit status that a shell reports for a process killed by `signal`. */
function exitStatusOf(signal: NodeJS.Signals | null): number {
  return Object.entries(SIGNAL_EXIT_STATUS).find(([name]) => name === signal)?.[1] ?? 1;
}

/** Creates bridge number `row` in the current namespace, and one network namespace per server attached to it. */
export function createNamespaceNetwork(row: number, servers: number): TestNetwork {
  const hub = process.env[HUB_VARIABLE] ?? "";
  const bridge = `row${row}`;
  const nameOf = (node: number) => `${hub}-${row}-${node}`;
  const addressOf = (node: number) => `10.77.${row}.${node}`;
  const ip = (...args: readonly string[]) => execFileSync("ip", args);
  const nodes = Array.from({ length: servers }, (_, at) => at + 1);
  ip("link", "add", bridge, "type", "bridge");
  ip("link", "set", bridge, "up");
  for (let at = 0; at < TEST_HOST_COUNT; at++)
    ip("address", "add", `${addressOf(FIRST_TEST_HOST + at)}/24`, "dev", bridge);
  for (const node of nodes) {
    const [name, hostInterface] = [nameOf(node), `v${row}x${node}`];
    ip("netns", "add", name);
    ip("link", "add", hostInterface, "type", "veth", "peer", "name", "eth0", "netns", name);
    ip("link", "set", hostInterface, "master", bridge, "up");
    ip("-n", name, "address", "add", `${addressOf(node)}/24`, "dev", "eth0");
    ip("-n", name, "link", "set", "eth0", "up");
    ip("-n", name, "link", "set", "lo", "up");
  }
  return {
    port: PORT,
    addressOf,
    commandPrefix: (node) => ["ip", "netns", "exec", nameOf(node)],
    close() {
      for (const node of nodes) spawnSync("ip", ["netns", "del", nameOf(node)]);
      spawnSync("ip", ["link", "del", bridge]);
    },
  };
}
