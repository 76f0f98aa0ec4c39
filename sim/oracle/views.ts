/**
 * Which servers a server knows: at rest each living one that its peer file names, once, under its present machine id, and
 * no other. A change of an id is noticed once, unless the former machine is heard again.
 */
import { toHex } from "../../kernel/text.ts";
import type { Judge, Step } from "./judge.ts";
import { Violation } from "./violation.ts";

/** A living server, and the addresses in its peer file. */
export type Member = {
  readonly host: string;
  readonly address: string;
  readonly machine: string;
  readonly peers: readonly string[];
};

/** A line of its page of peers. */
export type KnownPeer = { readonly machine: string; readonly address: string };

/** What is wrong with the peers that a server knows; null when nothing is. */
export function wrongIn(own: Member, known: readonly KnownPeer[], members: readonly Member[]): string | null {
  for (const { machine, address } of known) {
    const id = machine.slice(0, 8);
    if (!own.peers.includes(address))
      return `${own.host} knows ${id} at ${address}, which is not in its peer file`;
    if (known.filter((each) => each.address === address).length > 1)
      return `${own.host} knows several servers at ${address}`;
    const there = members.find((each) => each.address === address);
    if (there !== undefined && there.machine !== machine)
      return `${own.host} knows ${there.host} as ${id}, but its machine ID is ${there.machine.slice(0, 8)}`;
  }
  // A server that does not list this one may have nothing to say to it.
  const missing = members.find(
    ({ host, address, peers }) =>
      host !== own.host &&
      own.peers.includes(address) &&
      peers.includes(own.address) &&
      !known.some((each) => each.address === address),
  );
  return missing === undefined ? null : `${own.host} does not know ${missing.host}`;
}

export type Identities = Judge<"started" | "stepped" | "heard" | "said">;

/** A machine id stands behind the name of the first member of a packet. */
const ID_FROM = 13;
const ID_TO = 29;

/** A server may notice the same change again only after a late datagram of the former machine. */
export function createIdentities(): Identities {
  /** Changes that each server has noticed, by the former machine, since that was last heard. */
  const noticed = new Map<string, Map<string, Set<string>>>();
  function heard({ host, event }: Step): void {
    if (event.kind === "datagram") noticed.get(host)?.delete(toHex(event.bytes.subarray(ID_FROM, ID_TO)));
  }

  return {
    started(host) {
      noticed.delete(host);
    },
    stepped: heard,
    heard,
    said({ host, mark, fields: { address, before, machine }, doubt }) {
      if (mark !== "peer_id_changed" || doubt) return;
      const changes = noticed.get(host) ?? new Map<string, Set<string>>();
      noticed.set(host, changes);
      const former = changes.get(String(before)) ?? new Set<string>();
      changes.set(String(before), former);
      const change = `${String(address)} ${String(machine)}`;
      if (former.has(change))
        throw new Violation(
          "wrong_view",
          `${host} reported a new machine ID at ${String(address)} again, without having seen the previous ID in between`,
        );
      former.add(change);
    },
  };
}
