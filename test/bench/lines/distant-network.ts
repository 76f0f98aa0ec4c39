/**
 * Adds distance to the bridge of `rate-limited-network.ts`. Distant hosts reach each other through the hub, which routes all
 * that it forwards through `delay-line.ts`. The benchmark itself runs on the hub, so its own requests are not delayed.
 *
 * Use it only within `runInNamespaces`, because it changes the routes and settings of the current network namespace.
 */
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { spawnProcess, until } from "../../support/rig/child-processes.ts";
import type { BenchNetwork } from "../harness/cluster.ts";
import { createUnlimitedNetwork, HUB, ip, namespaceOf } from "./rate-limited-network.ts";

export const CLIENT_HOST = 0;
const UPLINK = ["tbf", "rate", "100mbit", "burst", "256kb", "latency", "100ms"];
const DEVICE = "delay0";
const DEVICE_QUEUE_PACKETS = "20000"; // Absorbs bursts while the delay line waits for a core.
const ROUTING_TABLE = "100";
const DELAY_LINE = fileURLToPath(new URL("delay-line.ts", import.meta.url));

export type Distance = {
  readonly roundTripMs: number;
  /** If true, the servers are as far from each other as from the client. */
  readonly hasRegions: boolean;
};

export async function createDistantNetwork(servers: number, distance: Distance): Promise<BenchNetwork> {
  const network = createUnlimitedNetwork(servers);
  await startDelayLine(distance.roundTripMs / 2);
  const hosts = Array.from({ length: servers + 1 }, (_, host) => host);
  for (const from of hosts)
    for (const to of hosts)
      if (from !== to && (distance.hasRegions || from === CLIENT_HOST || to === CLIENT_HOST))
        ip("-n", namespaceOf(from), "route", "add", network.addressOf(to), "via", network.addressOf(HUB));
  execFileSync("tc", ["-n", namespaceOf(CLIENT_HOST), "qdisc", "add", "dev", "eth0", "root", ...UPLINK]);
  return network;
}

async function startDelayLine(delayMs: number): Promise<void> {
  ip("tuntap", "add", "dev", DEVICE, "mode", "tun");
  ip("link", "set", DEVICE, "up", "txqueuelen", DEVICE_QUEUE_PACKETS);
  ip("rule", "add", "iif", "br0", "lookup", ROUTING_TABLE);
  ip("route", "add", "default", "dev", DEVICE, "table", ROUTING_TABLE);
  writeFileSync("/proc/sys/net/ipv4/ip_forward", "1");
  // Delayed packets arrive on another device than the one that leads to their source.
  for (const each of ["all", DEVICE]) writeFileSync(`/proc/sys/net/ipv4/conf/${each}/rp_filter`, "0");
  const program = [process.execPath, ...process.execArgv, DELAY_LINE, DEVICE, String(delayMs)];
  const line = spawnProcess(["nice", "-n", "-10", ...program]);
  await until("the delay line has started", () => line.log().includes("ready") || line.end() !== null);
  if (line.end() !== null) throw new Error(`the delay line has failed: ${line.log()}`);
}
