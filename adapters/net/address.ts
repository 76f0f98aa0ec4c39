/**
 * `IP:PORT` and back, one text for one address, because addresses are compared as texts: IPv6 in brackets and as sockets
 * spell it, and IPv4 that is mapped into IPv6 as plain IPv4.
 */
import { isIPv4, isIPv6 as matchesIPv6, SocketAddress as SystemAddress } from "node:net";
import type { Address } from "../../kernel/ids.ts";

export type SocketAddress = { readonly host: string; readonly port: number };

/** Node compiles a long pattern for its first answer, a thirtieth of a small upload. Most texts need none. */
export function isIPv6(text: string): boolean {
  return text.indexOf(":") !== text.lastIndexOf(":") && matchesIPv6(text);
}

/** @param host  of a socket */
export function formatAddress(host: string, port: number): Address {
  const plain = plainHost(host);
  return (plain.includes(":") ? `[${plain}]:${port}` : `${plain}:${port}`) as Address;
}

/** @param host  an IP address in any of its written forms */
export function writtenAddress(host: string, port: number): Address {
  return formatAddress(normalHost(host), port);
}

export function plainHost(host: string): string {
  return host.startsWith("::ffff:") && host.includes(".") ? host.slice("::ffff:".length) : host;
}

const LINK_LOCAL = /^fe[89ab]/; // RFC 4291, section 2.5.6: only there a zone makes another address

/** An IP address of any written form, in the one form that sockets give it. */
export function normalHost(host: string): string {
  if (!isIPv6(host)) return host;
  const { address } = new SystemAddress({ address: host.replace(/%.*/, ""), family: "ipv6" });
  return LINK_LOCAL.test(address) ? address + host.replace(/^[^%]*/, "") : plainHost(address);
}

/**
 * Numbers that are no plain IPv4 address. The system's resolver takes them for another one than people mean: `10.0.0.010` is 10.0.0.8
 * to it, and `10.1` is 10.0.0.1.
 */
export function isOddAddress(host: string): boolean {
  return host !== "" && !isIPv4(host) && host.split(".").every((part) => /^(?:\d*|0x[0-9a-f]*)$/i.test(part));
}

/** A name as it is compared: DNS knows no letter case, and a dot at the end changes nothing. */
export function normalName(name: string): string {
  return name.toLowerCase().replace(/\.$/, "");
}

/** What one machine has: an IPv4 address, or the 64 leading bits of an IPv6 address, of which it may use any. */
export function networkOf(host: string): string {
  if (!host.includes(":")) return host;
  const [head = "", tail] = host.replace(/%.*/, "").split("::");
  const leading = head === "" ? [] : head.split(":");
  const trailing = tail === undefined || tail === "" ? [] : tail.split(":");
  const zeros = Array.from({ length: Math.max(0, 8 - leading.length - trailing.length) }, () => "0");
  return `${[...leading, ...zeros, ...trailing].slice(0, 4).join(":")}::/64`;
}

/** Whether a connection or datagram can go to this port. DNS records and other servers may name any number. */
export function isUsablePort(port: number): boolean {
  return Number.isInteger(port) && port >= 1 && port <= 65_535;
}

export function splitAddress(address: Address): SocketAddress {
  const end = address.lastIndexOf(":");
  const host = address.slice(0, end);
  return { host: host.startsWith("[") ? host.slice(1, -1) : host, port: Number(address.slice(end + 1)) };
}
