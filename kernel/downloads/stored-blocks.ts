/** What a server has of an image, as one bit for each block: for a follower that is new, or after many blocks at once. */
import type { Download } from "../fetch/state.ts";
import { send } from "../rpc/links.ts";
import type { NodeState } from "../node/state.ts";

/** Bits in one message: half a million blocks. */
const BITS_BYTES_MAX = 64 * 1024;

export function tellStored(node: NodeState, { promised, stored }: Download): void {
  for (const [conn, number] of node.downloads.following.others.get(promised.image) ?? [])
    for (let at = 0; at < stored.length; at += BITS_BYTES_MAX) {
      const have = { kind: "bits", from: at * 8, bits: stored.slice(at, at + BITS_BYTES_MAX) } as const;
      send(
        node.links,
        conn,
        { kind: "notification", notification: { type: "Have", number, have } },
        node.out,
      );
    }
}
