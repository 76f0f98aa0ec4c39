/**
 * The digest of a peer list, which lets a client compare the lists of all servers without fetching them.
 *
 * A server's list omits the server itself, so no two lists of a cluster are equal. The digest is therefore the XOR of one
 * hash per peer, and the client adds the missing entry. The hash detects differences, not tampering: a server that wants
 * to hide a peer can simply omit it.
 */
import { prngKeyOf } from "../../core/base/prng.ts";

export type DigestedPeer = { readonly machine: string; readonly address: string };

const WORD_DIGITS = 8;
const EMPTY_DIGEST = "0".repeat(4 * WORD_DIGITS);

/** Returns the digest of `peers`, added to the list whose digest is `base`. The order of the peers does not matter. */
export function digestOfPeers(peers: Iterable<DigestedPeer>, base = EMPTY_DIGEST): string {
  let [a = 0, b = 0, c = 0, d = 0] = base.match(/.{8}/g)?.map((word) => Number.parseInt(word, 16)) ?? [];
  for (const { machine, address } of peers) {
    const hash = prngKeyOf(machine, address);
    a ^= hash.a;
    b ^= hash.b;
    c ^= hash.c;
    d ^= hash.d;
  }
  return [a, b, c, d].map((word) => (word >>> 0).toString(16).padStart(WORD_DIGITS, "0")).join("");
}

export function parsePeerDigest(value: unknown): string | null {
  return typeof value === "string" && /^[0-9a-f]{32}$/.test(value) ? value : null;
}
