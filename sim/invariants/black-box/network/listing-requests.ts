/**
 * Detects redundant listing requests. A server should request a peer's listing only if the peer's digest differs from
 * its own.
 *
 * The server's own digest is the last one that it gossiped. The peer's digest is in the packet that triggered the
 * request.
 */
import type { Effect } from "../../../../kernel/boundary/effect.ts";
import { cborFieldOf, type DecodedCbor, readCborItem, hexFieldOf } from "../../frame-decoder.ts";
import type { Checker } from "../checker.ts";

export type ListingRequestChecker = Checker<"onStart" | "onStep"> & {
  /**
   * Returns the digest that a server last gossiped for a base directory, or null if its recent packets contain none.
   */
  lastDigest(host: string, base: string): GossipedDigest | null;
  /** Describes the first redundant listing request, or returns null if there was none. */
  redundantRequest(): string | null;
};

/** A digest in hex, and the time at which the server started gossiping it. */
export type GossipedDigest = { readonly digest: string; readonly since: number };

/**
 * Number of recently sent gossip packets to keep per server. They are searched for the digest that it last advertised.
 */
const PACKETS_MAX = 64;

export function createListingRequestChecker(): ListingRequestChecker {
  /** Recent packets of each server, oldest first. A packet sent to several peers is stored once. */
  const sentPackets = new Map<string, { readonly bytes: Uint8Array; readonly time: number }[]>();
  let redundantRequest: string | null = null;

  function lastDigest(host: string, base: string): GossipedDigest | null {
    let last: GossipedDigest | null = null;
    for (const { bytes, time } of (sentPackets.get(host) ?? []).toReversed()) {
      const digest = digestIn(bytes, base);
      if (digest === null) continue;
      if (last !== null && digest !== last.digest) break;
      last = { digest, since: time };
    }
    return last;
  }

  /** Checks the listing requests that the received packet `packet` has triggered. */
  function checkRequests(host: string, packet: Uint8Array, effects: readonly Effect[]): void {
    for (const effect of effects) {
      if (effect.kind !== "trace" || effect.mark !== "listing_asked") continue;
      const base = String(effect.fields["base"]);
      const own = lastDigest(host, base);
      if (own !== null && digestIn(packet, base) === own.digest)
        redundantRequest ??= `${host} requested the listing of ${base} from ${String(effect.fields["address"])}, although both have the same contents`;
    }
  }

  function recordPackets(host: string, effects: readonly Effect[], time: number): void {
    const packets = sentPackets.get(host) ?? [];
    for (const effect of effects)
      if (effect.kind === "send_datagram" && effect.bytes !== packets.at(-1)?.bytes)
        packets.push({ bytes: effect.bytes, time });
    sentPackets.set(host, packets.length > 2 * PACKETS_MAX ? packets.slice(-PACKETS_MAX) : packets);
  }

  return {
    onStart: (host) => void sentPackets.delete(host),
    onStep({ host, event, effects, time }) {
      if (event.kind === "datagram") checkRequests(host, event.bytes, effects);
      recordPackets(host, effects, time);
    },
    lastDigest,
    redundantRequest: () => redundantRequest,
  };
}

/** Returns the hex digest that a packet advertises for a base directory, or null if it has none. */
function digestIn(bytes: Uint8Array, base: string): string | null {
  const message = cborFieldOf(readCborItem(bytes), "message");
  const [type, body] = Array.isArray(message) ? (message as readonly DecodedCbor[]) : [];
  if (body === undefined) return null;
  const isOfBase = type === "Reconcile" && cborFieldOf(body, "path") === base;
  return isOfBase ? hexFieldOf(body, "hash") : hexFieldOf(cborFieldOf(body, "base_dirs"), base);
}
