/**
 * Checks a server's view of its peers. When idle, it must know exactly the live servers in its peer file, each once and
 * by its current machine ID.
 *
 * A change of machine ID must be logged only once, unless a packet with the former ID arrives again.
 */
import { toHex } from "../../kernel/text.ts";
import type { Judge, Step } from "./judge.ts";
import { Violation } from "./violation.ts";

/** A live server, with the addresses in its peer file. */
export type Member = {
  readonly host: string;
  readonly address: string;
  readonly machine: string;
  readonly peers: readonly string[];
};

/** One entry of a server's `/peers/` status page. */
export type KnownPeer = { readonly machine: string; readonly address: string };

/** Describes the first error in the peers that a server knows, or returns null if they are correct. */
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
  // Require only peers that list this server too, because other peers may never contact it.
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

/** Byte range of the machine ID in a packet. It directly follows the name of the first field. */
const ID_FROM = 13;
const ID_TO = 29;

/** Checks that a server logs the same machine ID change again only after a late datagram from the former machine. */
export function createIdentities(): Identities {
  /** By server and former machine ID: the changes logged since that ID was last seen. */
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
    said({ host, mark, fields: { address, before, machine }, mayBeCorrupt: doubt }) {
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
