/**
 * Formats and parses `IP:PORT` addresses. Addresses are compared as strings, so each must have exactly one form: IPv6
 * in brackets and spelt as sockets report it, and IPv4-mapped IPv6 as plain IPv4.
 */
import { isIPv4, isIPv6 as matchesIPv6, SocketAddress as SystemAddress } from "node:net";
import type { Address } from "../../kernel/core/model/ids.ts";

export type SocketAddress = { readonly host: string; readonly port: number };

/**
 * Checks for two colons first, because Node's first IPv6 check compiles a regex that costs a thirtieth of a small
 * upload's time.
 */
export function isIPv6(text: string): boolean {
  return text.indexOf(":") !== text.lastIndexOf(":") && matchesIPv6(text);
}

/** Formats an address. `host` must already be in the form that sockets report. */
export function formatAddress(host: string, port: number): Address {
  const plain = unmapIPv4(host);
  return (plain.includes(":") ? `[${plain}]:${port}` : `${plain}:${port}`) as Address;
}

/** Formats an address, normalising `host`, which may be an IP address in any notation. */
export function normaliseAddress(host: string, port: number): Address {
  return formatAddress(normaliseHost(host), port);
}

/** Converts an IPv4-mapped IPv6 address to plain IPv4, and returns any other host unchanged. */
export function unmapIPv4(host: string): string {
  return host.startsWith("::ffff:") && host.includes(".") ? host.slice("::ffff:".length) : host;
}

const LINK_LOCAL = /^fe[89ab]/; // A zone ID matters only for link-local addresses (RFC 4291, section 2.5.6).

/** Normalises an IP address in any notation to the form that sockets report. */
export function normaliseHost(host: string): string {
  if (!isIPv6(host)) return host;
  const { address } = new SystemAddress({ address: host.replace(/%.*/, ""), family: "ipv6" });
  return LINK_LOCAL.test(address) ? address + host.replace(/^[^%]*/, "") : unmapIPv4(address);
}

/**
 * Returns true for a numeric host that is not a standard IPv4 address. The system resolver misreads these: it takes
 * `10.0.0.010` for 10.0.0.8, and `10.1` for 10.0.0.1.
 */
export function isMalformedIPv4(host: string): boolean {
  return host !== "" && !isIPv4(host) && host.split(".").every((part) => /^(?:\d*|0x[0-9a-f]*)$/i.test(part));
}

/** Normalises a host name for comparison: DNS ignores case and a trailing dot. */
export function normaliseDnsName(name: string): string {
  return name.toLowerCase().replace(/\.$/, "");
}

/** Returns the address range that one machine controls: a single IPv4 address, or an IPv6 /64 prefix. */
export function networkOf(host: string): string {
  if (!host.includes(":")) return host;
  const [head = "", tail] = host.replace(/%.*/, "").split("::");
  const leading = head === "" ? [] : head.split(":");
  const trailing = tail === undefined || tail === "" ? [] : tail.split(":");
  const zeros = Array.from({ length: Math.max(0, 8 - leading.length - trailing.length) }, () => "0");
  return `${[...leading, ...zeros, ...trailing].slice(0, 4).join(":")}::/64`;
}

/**
 * Returns true if `port` is a valid destination port. Ports from DNS records and other servers are untrusted and may be
 * any number.
 */
export function isUsablePort(port: number): boolean {
  return Number.isInteger(port) && port >= 1 && port <= 65_535;
}

export function splitAddress(address: Address): SocketAddress {
  const end = address.lastIndexOf(":");
  const host = address.slice(0, end);
  return { host: host.startsWith("[") ? host.slice(1, -1) : host, port: Number(address.slice(end + 1)) };
}
