/** The network addresses of simulated hosts, and the paths of their database and image directories. */
import type { Address } from "../../../kernel/core/model/ids.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { getOrCreate } from "../../invariants/tables.ts";

export const DB_ROOT = "/var/db" as RootName;
/** The image directory that every server has. `SITE_KEY` is its name in virtual paths. */
export const IMAGES_ROOT = "/srv/site" as RootName;
export const VERSIONS_ROOT = "/srv/site-versions" as RootName;
export const SITE_KEY = "site";
/** The DNS name of all servers in a cluster with `dns=yes`. */
export const CLUSTER_NAME = "cluster.test";
const PORT = 24_783;

/** Interns addresses, so that a thousand peer files share the same strings and comparisons are fast. */
const addresses = new Map<string, Address>();

export function addressOf(name: string): Address {
  return getOrCreate(addresses, name, () => newAddress(name));
}

function newAddress(name: string): Address {
  const number = Number(/\d+$/.exec(name)?.[0] ?? "0");
  const net = name.startsWith("c") ? 99 : 0;
  return `10.${net}.${Math.floor(number / 250)}.${(number % 250) + 1}:${PORT}` as Address;
}

/** Returns the address of a server after `start address=N`. */
export function movedAddressOf(name: string, nth: number): Address {
  return addressOf(name).replace(/^10\.0\./, `10.${nth}.`) as Address;
}

export function ipOf(address: string): string {
  return address.slice(0, address.lastIndexOf(":"));
}
