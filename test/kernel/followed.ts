/** Fixtures for tests of servers that download an image together: the image, peers with features, and connections. */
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
/** The version that these tests upload, in the form that a `Follow` notification carries. */
export const VERSION = {
  path: pathOf("a"),
  image: IMAGE,
  timestamp: WALL,
  signatures: [new Uint8Array(64).fill(1)],
};

/** Returns a started server whose peers 1 and 2 support the `follow` feature. */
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

/** Opens an incoming connection from a client or peer that offers the given features. */
export function open(rig: Rig, conn: number, address: string, offer?: string): void {
  rig.feed({
    kind: "conn_open",
    conn: conn as ConnId,
    address: address as Address,
    side: "accepted",
    ...(offer === undefined ? {} : { offer }),
  });
}
