/** Addresses that reach only this machine, or the network that it is on. */
import type { Address } from "../ids.ts";

/** RFC 1122 and 4291: this host, loopback, link-local. */
const MACHINE_OR_LINK = /^(0\.0\.0\.0:|127\.|169\.254\.|\[::1?\]|\[fe[89ab])/;

/**
 * Of the addresses that servers have told a client, those that it may ask. A server that lies could lead the client to
 * services of the client's own machine or link, which other machines do not reach.
 * @param initial  the servers that its user has named: where one of them is near, others may be
 */
export function withoutNear(told: readonly Address[], initial: Iterable<Address>): readonly Address[] {
  return [...initial].some(isNear) ? told : told.filter((each) => !isNear(each));
}

const IP_AND_PORT =
  /^(\[[0-9a-f]{0,4}:[0-9a-f:]{1,34}[0-9.]{0,15}\]|([0-9]{1,3}\.){3}[0-9]{1,3}):[0-9]{1,5}$/i;

/** False for a host name, so that a malicious server cannot trigger DNS lookups through a field that holds addresses. */
export function isIpAndPort(text: string): boolean {
  return IP_AND_PORT.test(text);
}

function isNear(address: Address): boolean {
  return MACHINE_OR_LINK.test(address);
}
