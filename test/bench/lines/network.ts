/**
 * Hosts that are joined by a bridge, each in a network namespace and behind a line of one speed both ways. Runs only inside
 * the namespaces of `inside.ts`, with which the kernel removes all of it.
 */
import { execFileSync, spawnSync } from "node:child_process";
import type { Network } from "../cluster.ts";

export const LINE_BITS_PER_SECOND = 50e6;
const DELAY = "250us"; // one way; both ends of a line have it
const BURST = "70kb"; // so that 64 KiB pass as one, as with a network card that splits them: else the processors are the limit
const SEGMENT_BYTES = 1448;
const QUEUE = "20ms"; // of a full line, as a switch has it

/** 1 and up are servers, 0 is the client. */
type Host = number;

export type Lines = Network & {
  /** Where the servers reach programs of this process. */
  readonly hub: string;
  /** False where the kernel has no `netem`: then lines have no delay of their own. */
  readonly hasDelay: boolean;
  /** All bytes that the client's line has carried towards the servers, with headers. */
  clientSent(): number;
  /** About so many of them TCP has sent again, because a full queue of a line had dropped them. */
  clientResent(): number;
};

export function openLines(servers: number): Lines {
  ip("link", "set", "lo", "up");
  ip("link", "add", "br0", "type", "bridge");
  ip("address", "add", `${addressOf(HUB)}/24`, "dev", "br0");
  ip("link", "set", "br0", "up");
  const hosts = Array.from({ length: servers + 1 }, (_, host) => host);
  for (const host of hosts) join(host);
  const delays = hosts.flatMap((host) => [
    limit(["tc"], portOf(host)),
    limit(["tc", "-n", nameOf(host)], "eth0"),
  ]);
  return {
    addressOf,
    under: (where) => ["ip", "netns", "exec", nameOf(where === "client" ? 0 : where)],
    hub: addressOf(HUB),
    hasDelay: delays.every(Boolean),
    clientSent: () => receivedBy(portOf(0)),
    clientResent: () => resentBy(nameOf(0)) * SEGMENT_BYTES,
  };
}

const HUB: Host = 253;

/** The client is the last address of the network but two. */
function addressOf(host: Host): string {
  return `10.78.0.${host === 0 ? 252 : host}`;
}

function nameOf(host: Host): string {
  return `host${host}`;
}

function portOf(host: Host): string {
  return `port${host}`;
}

function join(host: Host): void {
  const name = nameOf(host);
  ip("netns", "add", name);
  ip("link", "add", portOf(host), "type", "veth", "peer", "name", "eth0", "netns", name);
  ip("link", "set", portOf(host), "master", "br0", "up");
  ip("-n", name, "address", "add", `${addressOf(host)}/24`, "dev", "eth0");
  ip("-n", name, "link", "set", "lo", "up");
  ip("-n", name, "link", "set", "eth0", "up");
}

/** Limits what one end of a line sends. Returns whether it could be delayed, too. */
function limit(command: readonly [string, ...string[]], device: string): boolean {
  const [program, ...words] = [...command, "qdisc", "add", "dev", device];
  const delay = spawnSync(program, [...words, "root", "handle", "1:", "netem", "delay", DELAY]);
  const place = delay.status === 0 ? ["parent", "1:1"] : ["root"];
  const rate = ["tbf", "rate", String(LINE_BITS_PER_SECOND), "burst", BURST, "latency", QUEUE];
  execFileSync(program, [...words, ...place, ...rate]);
  return delay.status === 0;
}

/** What a port of the bridge receives is what its host sends. */
function receivedBy(device: string): number {
  const [link] = JSON.parse(ip("-s", "-j", "link", "show", "dev", device)) as readonly [
    { readonly stats64: { readonly rx: { readonly bytes: number } } },
  ];
  return link.stats64.rx.bytes;
}

function resentBy(namespace: string): number {
  const table = ip("netns", "exec", namespace, "cat", "/proc/net/snmp").split("\n");
  const [names = [], values = []] = table
    .filter((line) => line.startsWith("Tcp:"))
    .map((line) => line.split(" "));
  return Number(values[names.indexOf("RetransSegs")]);
}

function ip(...words: readonly string[]): string {
  return execFileSync("ip", words, { encoding: "utf8" });
}
