/**
 * Builds a virtual network of hosts joined by a bridge. Each host has its own network namespace and a link that is
 * rate-limited in both directions, unless the caller needs only the byte counters.
 *
 * Use it only within the namespaces of `inside.ts`: nothing here cleans up, because Linux does so when those namespaces
 * are destroyed.
 */
import { execFileSync, spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import type { BenchNetwork } from "../harness/cluster.ts";

export const LINK_BITS_PER_SECOND = 50e6;
const DELAY = "250us"; // One-way delay, applied at both ends of a link.
/** Lets a 64 KiB segment pass whole, as with segmentation offload. Otherwise the CPU becomes the bottleneck. */
const BURST = "70kb";
const SEGMENT_BYTES = 1448;
const QUEUE_LATENCY = "20ms"; // Maximum queueing delay on a saturated link, modelling a switch's buffer.

/** Host number: 0 is the client, and servers start at 1. */
type Host = number;

export type RateLimitedNetwork = BenchNetwork & {
  /** The bridge's address, at which the servers can reach this process. */
  readonly hub: string;
  /** False if the Linux `netem` module is unavailable, in which case links add no delay. */
  readonly hasDelay: boolean;
  /** Returns the total bytes that the client has sent over its link, including headers. */
  clientSent(): number;
  /** Estimates the bytes that the client's TCP retransmitted after a full link queue dropped them. */
  clientResent(): number;
};

/** The total bytes that a host has sent and received over its link, including headers. */
export type LinkTraffic = { readonly sent: number; readonly received: number };

export function createRateLimitedNetwork(servers: number): RateLimitedNetwork {
  const delays = createBridge(servers).flatMap((host) => [
    limitRate(["tc"], portOf(host)),
    limitRate(["tc", "-n", namespaceOf(host)], "eth0"),
  ]);
  return {
    addressOf,
    commandPrefix,
    hub: addressOf(HUB),
    hasDelay: delays.every(Boolean),
    clientSent: () => trafficOf(0).sent,
    clientResent: () => tcpCounterOf(0, "RetransSegs") * SEGMENT_BYTES,
  };
}

/** Creates links without a rate limit, for up to 251 servers. */
export function createUnlimitedNetwork(servers: number): BenchNetwork {
  const hosts = createBridge(servers);
  for (const host of hosts) pinNeighbours(host, hosts);
  return { addressOf, commandPrefix };
}

/** Reads the counters of the host's bridge port, which receives what the host sends. */
export function trafficOf(host: Host): LinkTraffic {
  const line = new RegExp(`^ *${portOf(host)}: *(.*)`, "m").exec(readFileSync("/proc/net/dev", "latin1"));
  const fields = line?.[1]?.split(/ +/) ?? [];
  return { sent: Number(fields[0]), received: Number(fields[8]) };
}

export const HUB: Host = 253;

function createBridge(servers: number): readonly Host[] {
  ip("link", "set", "lo", "up");
  ip("link", "add", "br0", "type", "bridge");
  ip("address", "add", `${addressOf(HUB)}/24`, "dev", "br0");
  ip("link", "set", "br0", "up");
  const hosts = Array.from({ length: servers + 1 }, (_, host) => host);
  for (const host of hosts) attachHost(host);
  return hosts;
}

function commandPrefix(where: Host | "client"): readonly string[] {
  return ["ip", "netns", "exec", namespaceOf(where === "client" ? 0 : where)];
}

/** All namespaces share one ARP table of 1,024 dynamic entries, which 33 hosts overflow. Permanent entries do not count. */
function pinNeighbours(host: Host, hosts: readonly Host[]): void {
  const macOf = (each: Host): string => `02:00:00:00:00:${each.toString(16).padStart(2, "0")}`;
  const entries = hosts
    .filter((each) => each !== host)
    .map((each) => `neigh replace ${addressOf(each)} lladdr ${macOf(each)} dev eth0 nud permanent\n`);
  const input = `link set eth0 address ${macOf(host)}\n${entries.join("")}`;
  execFileSync("ip", ["-n", namespaceOf(host), "-batch", "-"], { input });
}

/** Returns a host's IP address. The client (host 0) uses 10.78.0.252. */
function addressOf(host: Host): string {
  return `10.78.0.${host === 0 ? 252 : host}`;
}

export function namespaceOf(host: Host): string {
  return `host${host}`;
}

function portOf(host: Host): string {
  return `port${host}`;
}

function attachHost(host: Host): void {
  const name = namespaceOf(host);
  ip("netns", "add", name);
  ip("link", "add", portOf(host), "type", "veth", "peer", "name", "eth0", "netns", name);
  ip("link", "set", portOf(host), "master", "br0", "up");
  ip("-n", name, "address", "add", `${addressOf(host)}/24`, "dev", "eth0");
  ip("-n", name, "link", "set", "lo", "up");
  ip("-n", name, "link", "set", "eth0", "up");
}

/** Rate-limits the outgoing traffic of one end of a link. Returns true if a delay could also be applied. */
function limitRate(command: readonly [string, ...string[]], device: string): boolean {
  const [program, ...args] = [...command, "qdisc", "add", "dev", device];
  const delay = spawnSync(program, [...args, "root", "handle", "1:", "netem", "delay", DELAY]);
  const parentArgs = delay.status === 0 ? ["parent", "1:1"] : ["root"];
  const rate = ["tbf", "rate", String(LINK_BITS_PER_SECOND), "burst", BURST, "latency", QUEUE_LATENCY];
  execFileSync(program, [...args, ...parentArgs, ...rate]);
  return delay.status === 0;
}

export function tcpCounterOf(host: Host, counter: "RetransSegs" | "ActiveOpens"): number {
  const table = ip("netns", "exec", namespaceOf(host), "cat", "/proc/net/snmp").split("\n");
  const [names = [], values = []] = table
    .filter((line) => line.startsWith("Tcp:"))
    .map((line) => line.split(" "));
  return Number(values[names.indexOf(counter)]);
}

export function ip(...args: readonly string[]): string {
  return execFileSync("ip", args, { encoding: "utf8" });
}
