/** Matches the servers of an upload's reports with those of a survey. Each may know only a machine ID or an address. */
import type { SilenceReport } from "../../boundary/status/server-status.ts";
import type { ServerName } from "../../boundary/upload-events.ts";
import type { Address } from "../../core/model/ids.ts";

export type NamedServer = ServerName & {
  readonly addresses?: readonly string[];
  readonly silence?: SilenceReport | null;
};

/** Returns a server of which only the address is known. */
export function serverAt(address: string): NamedServer {
  return { machine: null, address: address as Address, hostname: null };
}

export function isSameServer({ machine, address, addresses = [] }: NamedServer, other: NamedServer): boolean {
  const others = [other.address, ...(other.addresses ?? [])];
  if (machine !== null && other.machine !== null) return machine === other.machine;
  return [address, ...addresses].some((each) => each !== null && others.includes(each));
}
