/**
 * The reference model of name resolution. A name stands for the addresses of its last successful lookup. An address
 * that such a lookup omits has left, and stays listed for ten more minutes. A failed lookup changes nothing.
 */
import { Violation } from "../violation.ts";

const GRACE_MS = 600_000;

export type PeerListModel = {
  recordLookup(name: string, addresses: readonly string[], nowMs: number): void;
  /** Checks the peers that a server is about to be given. */
  check(host: string, peers: readonly { address: string; left?: true }[], nowMs: number): void;
};

export function createPeerListModel(): PeerListModel {
  const entries = new Map<string, { readonly name: string; readonly leftAt: number | null }>();
  const label = (address: string, hasLeft: boolean): string => (hasLeft ? `${address} (left)` : address);
  return {
    recordLookup(name, addresses, nowMs) {
      for (const [address, entry] of entries)
        if (entry.name === name && addresses.length > 0)
          entries.set(address, { name, leftAt: entry.leftAt ?? nowMs });
      for (const address of addresses) entries.set(address, { name, leftAt: null });
    },
    check(host, peers, nowMs) {
      const expected = [...entries]
        .filter(([, { leftAt }]) => nowMs - (leftAt ?? nowMs) < GRACE_MS)
        .map(([address, { leftAt }]) => label(address, leftAt !== null));
      const actual = peers.map(({ address, left }) => label(address, left === true));
      const [want, got] = [expected, actual].map((list) => list.toSorted().join(", "));
      if (want !== got) throw new Violation("wrong_view", `${host} lists [${got}], but DNS gives [${want}]`);
    },
  };
}
