/** What tests of servers that follow each other begin with: an image that is uploaded, peers with features, and connections. */
import type { Address, ConnId } from "../../kernel/ids.ts";
import { encodePacket } from "../../kernel/wire/packet.ts";
import {
  addressOf,
  createRig,
  imageOf,
  machineOf,
  NOTHING,
  pathOf,
  type Rig,
  type RigOptions,
  WALL,
} from "./rig.ts";

export const IMAGE = imageOf(7);
/** The version that these tests upload, as a follower names it. */
export const VERSION = {
  path: pathOf("a"),
  image: IMAGE,
  timestamp: WALL,
  signatures: [new Uint8Array(64).fill(1)],
};

/** Peers 1 and 2 speak `follow`. */
export function startedWithPeers(options: RigOptions = {}): Rig {
  const rig = createRig(options);
  rig.start();
  for (const peer of [1, 2]) {
    rig.gossip(peer, { type: "ConfigSync", paths: [pathOf("a").slice(0, 5)] } as never);
    const packet = {
      machine: machineOf(peer),
      yourConfig: rig.node.directories.digest,
      message: NOTHING,
      features: ["many-blocks", "follow"] as const,
    };
    rig.feed({ kind: "datagram", from: addressOf(peer), bytes: encodePacket(packet) });
  }
  return rig;
}

/** A connection from a client or a peer, with the features that it offers. */
export function open(rig: Rig, conn: number, address: string, offer?: string): void {
  rig.feed({
    kind: "conn_open",
    conn: conn as ConnId,
    address: address as Address,
    side: "accepted",
    ...(offer === undefined ? {} : { offer }),
  });
}
