/** Finds the server that a user means by a name, among those in a `Voters` response. */
import { type Address, hostOf } from "../../core/model/ids.ts";
import type { PolledServer, VotersResponse } from "../../core/wire/messages/membership-types.ts";

/** A response, and the address at which the client reached its sender. */
export type VotersView = VotersResponse & { readonly address: Address };

const ID_PREFIX_LENGTH_MIN = 4;

/**
 * Returns the best matches for `name`, which resolves to `addresses` on the client. A new machine may have the name and
 * address of a dead voter, so a removal prefers voters, and an addition prefers peers and servers that respond.
 */
export function selectServers(
  view: VotersView,
  name: string,
  addresses: readonly Address[],
  purpose: "add" | "remove",
): readonly PolledServer[] {
  const text = name.toLowerCase();
  const hasAddress = (server: PolledServer, test: (address: Address) => boolean): boolean =>
    (server.address !== null && test(server.address)) ||
    (server.machine === view.machine && test(view.address));
  const isNamed = (server: PolledServer): boolean =>
    [server.name, server.hostname].some((each) => each?.toLowerCase() === text) ||
    hasAddress(server, (address) => [address, hostOf(address)].includes(text) || addresses.includes(address));
  const { voters, peers } = view;
  const all = [...voters, ...peers];
  // A host name such as `db01` is also a valid ID prefix, so names take precedence.
  if (!all.some(isNamed)) return all.filter(({ machine }) => hasIdPrefix(machine, text));
  const groups =
    purpose === "remove" ? [voters, peers] : [peers.filter(responds), voters.filter(responds), peers, voters];
  return groups.map((group) => group.filter(isNamed)).find((matches) => matches.length > 0) ?? [];
}

export function hasIdPrefix(machine: string | null, text: string): boolean {
  return text.length >= ID_PREFIX_LENGTH_MIN && machine?.startsWith(text) === true;
}

function responds({ machine, state }: PolledServer): boolean {
  return machine !== null && state !== "unreachable";
}
