/**
 * Detects redundant listing requests. A server should request a peer's listing only if the peer's digest differs from
 * its own.
 *
 * The server's own digest is the last one that it gossiped. The peer's digest is in the packet that triggered the
 * request.
 */
import type { Effect } from "../../kernel/effect.ts";
import { toHex } from "../../kernel/text.ts";
import { memberOf, type Plain, readPlain } from "./frames.ts";
import type { Judge } from "./judge.ts";

export type Questions = Judge<"started" | "stepped"> & {
  /**
   * Returns the digest that a server last gossiped for a base directory, or null if its recent packets contain none.
   */
  lastDigest(host: string, base: string): Said | null;
  /** Describes the first redundant listing request, or returns null if there was none. */
  redundantRequest(): string | null;
};

/** A digest in hex, and the time at which the server started gossiping it. */
export type Said = { readonly digest: string; readonly since: number };

/** Number of recent packets to keep per server when looking up its last digest. */
const PACKETS_MAX = 64;

export function createQuestions(): Questions {
  /** Recent packets of each server, oldest first. A packet sent to several peers is stored once. */
  const said = new Map<string, { readonly bytes: Uint8Array; readonly time: number }[]>();
  let needless: string | null = null;

  function lastSaid(host: string, base: string): Said | null {
    let last: Said | null = null;
    for (const { bytes, time } of (said.get(host) ?? []).toReversed()) {
      const digest = digestIn(bytes, base);
      if (digest === null) continue;
      if (last !== null && digest !== last.digest) break;
      last = { digest, since: time };
    }
    return last;
  }

  /** Checks the listing requests that the received packet `heard` has triggered. */
  function judge(host: string, heard: Uint8Array, effects: readonly Effect[]): void {
    for (const effect of effects) {
      if (effect.kind !== "trace" || effect.mark !== "listing_asked") continue;
      const base = String(effect.fields["base"]);
      const own = lastSaid(host, base);
      if (own !== null && digestIn(heard, base) === own.digest)
        needless ??= `${host} requested the listing of ${base} from ${String(effect.fields["address"])}, although both have the same contents`;
    }
  }

  function note(host: string, effects: readonly Effect[], time: number): void {
    const packets = said.get(host) ?? [];
    for (const effect of effects)
      if (effect.kind === "send_datagram" && effect.bytes !== packets.at(-1)?.bytes)
        packets.push({ bytes: effect.bytes, time });
    said.set(host, packets.length > 2 * PACKETS_MAX ? packets.slice(-PACKETS_MAX) : packets);
  }

  return {
    started: (host) => void said.delete(host),
    stepped({ host, event, effects, time }) {
      if (event.kind === "datagram") judge(host, event.bytes, effects);
      note(host, effects, time);
    },
    lastDigest: lastSaid,
    redundantRequest: () => needless,
  };
}

/** Returns the hex digest that a packet advertises for a base directory, or null if it has none. */
function digestIn(bytes: Uint8Array, base: string): string | null {
  const message = memberOf(readPlain(bytes), "message");
  const [type, body] = Array.isArray(message) ? (message as readonly Plain[]) : [];
  if (body === undefined) return null;
  const isOfBase = type === "Reconcile" && memberOf(body, "path") === base;
  const digest = isOfBase ? memberOf(body, "hash") : memberOf(memberOf(body, "base_dirs"), base);
  return digest instanceof Uint8Array ? toHex(digest) : null;
}
