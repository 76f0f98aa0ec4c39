/**
 * A server asks a peer for a listing because that is another than its own. What it has itself is what it said last; what
 * the peer has is in the packet that made it ask.
 */
import type { Effect } from "../../kernel/effect.ts";
import { toHex } from "../../kernel/text.ts";
import { memberOf, type Plain, readPlain } from "./frames.ts";
import type { Judge } from "./judge.ts";

export type Questions = Judge<"started" | "stepped"> & {
  /** What a server said last of a base directory; null when it has said nothing of it lately. */
  lastSaid(host: string, base: string): Said | null;
  /** The first that was asked for nothing, in words; null when there was none. */
  needless(): string | null;
};

/** A digest in hex, and when it was said first after another one. */
export type Said = { readonly digest: string; readonly since: number };

/** Packets of a server that are looked at for what it said last. */
const PACKETS_MAX = 64;

export function createQuestions(): Questions {
  /** What each server has sent, oldest first; to several at once it is one packet. */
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

  /** `heard`: the packet that made it ask. */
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
    lastSaid,
    needless: () => needless,
  };
}

/** The digest that a packet says its sender's base directory has, in hex; null when it says none. */
function digestIn(bytes: Uint8Array, base: string): string | null {
  const message = memberOf(readPlain(bytes), "message");
  const [type, body] = Array.isArray(message) ? (message as readonly Plain[]) : [];
  if (body === undefined) return null;
  const isOfBase = type === "Reconcile" && memberOf(body, "path") === base;
  const digest = isOfBase ? memberOf(body, "hash") : memberOf(memberOf(body, "base_dirs"), base);
  return digest instanceof Uint8Array ? toHex(digest) : null;
}
