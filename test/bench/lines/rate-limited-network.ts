/**
 * Builds a virtual network of hosts joined by a bridge. Each host has its own network namespace and a link that is
 * rate-limited in both directions.
 *
 * Use it only within the namespaces of `inside.ts`: nothing here cleans up, because Linux does so when those namespaces
 * are destroyed.
 */
import { execFileSync, spawnSync } from "node:child_process";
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

export function createRateLimitedNetwork(servers: number): RateLimitedNetwork {
  ip("link", "set", "lo", "up");
  ip("link", "add", "br0", "type", "bridge");
  ip("address", "add", `${addressOf(HUB)}/24`, "dev", "br0");
  ip("link", "set", "br0", "up");
  const hosts = Array.from({ length: servers + 1 }, (_, host) => host);
  for (const host of hosts) attachHost(host);
  const delays = hosts.flatMap((host) => [
    limitRate(["tc"], portOf(host)),
    limitRate(["tc", "-n", namespaceOf(host)], "eth0"),
  ]);
  return {
    addressOf,
    commandPrefix: (where) => ["ip", "netns", "exec", namespaceOf(where === "client" ? 0 : where)],
    hub: addressOf(HUB),
    hasDelay: delays.every(Boolean),
    clientSent: () => bytesReceivedBy(portOf(0)),
    clientResent: () => countRetransmits(namespaceOf(0)) * SEGMENT_BYTES,
  };
}

const HUB: Host = 253;

/** Returns a host's IP address. The client (host 0) uses 10.78.0.252. */
function addressOf(host: Host): string {
  return `10.78.0.${host === 0 ? 252 : host}`;
}

function namespaceOf(host: Host): string {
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

/** Returns the bytes received by a bridge port, which equals the bytes sent by the host attached to it. */
function bytesReceivedBy(device: string): number {
  const [link] = JSON.parse(ip("-s", "-j", "link", "show", "dev", device)) as readonly [
    { readonly stats64: { readonly rx: { readonly bytes: number } } },
  ];
  return link.stats64.rx.bytes;
}

function countRetransmits(namespace: string): number {
  const table = ip("netns", "exec", namespace, "cat", "/proc/net/snmp").split("\n");
  const [names = [], values = []] = table
    .filter((line) => line.startsWith("Tcp:"))
    .map((line) => line.split(" "));
  return Number(values[names.indexOf("RetransSegs")]);
}

function ip(...args: readonly string[]): string {
  return execFileSync("ip", args, { encoding: "utf8" });
}
