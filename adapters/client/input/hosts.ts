/** Checks the syntax of a host: a name, an IPv4 address or `[IPv6]`, with an optional port. */
import { isIPv4 } from "node:net";
import { isIPv6 } from "../../net/address.ts";
export const DEFAULT_PORT = 24_783;
const HOST_NAME_LENGTH_MAX = 253; // Maximum length of a DNS name.
const HOST_NAME_PATTERN = /^[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9_])?\.?$/;
const HOST_PORT_PATTERN = /^(?:\[([^\]]*)\]|([^:[\]]*))(?::([0-9]*))?$/;
export const HOST_EXAMPLES = "expected HOST or HOST:PORT, such as web1, 10.0.0.1:24783 or [fd00::1]:24783";

/** Returns a description of the syntax error in a host argument, or null if it is valid. */
export function validateHost(text: string): string | null {
  if (isIPv6(text) && !text.includes("%")) return null;
  const match = HOST_PORT_PATTERN.exec(text);
  if (match === null) return "not a valid host";
  const [, ipv6, name = "", port] = match;
  if (ipv6 !== undefined && (!isIPv6(ipv6) || ipv6.includes("%")))
    return "the brackets do not contain an IPv6 address";
  if (ipv6 === undefined && !isValidHostName(name)) return "not a valid host";
  if (port !== undefined && (Number(port) < 1 || Number(port) > 65_535 || port.length > 5))
    return "the port is not a number from 1 to 65535";
  return null;
}

function isValidHostName(name: string): boolean {
  if (/^[0-9.]+$/.test(name)) return isIPv4(name);
  return name.length <= HOST_NAME_LENGTH_MAX && HOST_NAME_PATTERN.test(name) && !name.includes("..");
}

/**
 * Returns the label that ciruela 0.6.12 prints for a cluster: the host name if there is one host, and otherwise "(N
 * hosts)".
 */
export function clusterLabelOf(clusterName: string): string {
  const hosts = clusterName.split(" ").length;
  return hosts === 1 ? clusterName : `(${hosts} hosts)`;
}
