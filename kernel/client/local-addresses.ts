/**
 * Filters the addresses that servers report, so that a malicious server cannot direct a client to loopback or
 * link-local services.
 */
import type { Address } from "../core/model/ids.ts";

/** Matches unspecified, loopback and link-local addresses (RFC 1122 and RFC 4291). */
const LOCAL_ADDRESS = /^(0\.0\.0\.0:|127\.|169\.254\.|\[::1?\]|\[fe[89ab])/;

/**
 * Removes loopback and link-local addresses from those that a server reported. A malicious server could otherwise make
 * the client contact services that only the client's own machine or link can reach.
 *
 * @param initial the entry points that the user gave. If one of them is local, the whole cluster may be, so nothing is
 *   removed.
 */
export function withoutLocalAddresses(
  reported: readonly Address[],
  initial: Iterable<Address>,
): readonly Address[] {
  return [...initial].some(isLocalAddress) ? reported : reported.filter((each) => !isLocalAddress(each));
}

const IP_AND_PORT =
  /^(\[[0-9a-f]{0,4}:[0-9a-f:]{1,34}[0-9.]{0,15}\]|([0-9]{1,3}\.){3}[0-9]{1,3}):[0-9]{1,5}$/i;

/** Returns true for `IP:PORT`. Host names are rejected, so that a malicious server cannot trigger DNS lookups. */
export function isIpAndPort(text: string): boolean {
  return IP_AND_PORT.test(text);
}

function isLocalAddress(address: Address): boolean {
  return LOCAL_ADDRESS.test(address);
}
