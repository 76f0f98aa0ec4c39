/** Fixtures for tests of servers that download an image together: the image, peers with features, and connections. */
import type { Address, ConnId } from "../../../kernel/core/model/ids.ts";
import { encodePacket } from "../../../kernel/core/wire/packets/packet-codec.ts";
import {
  addressOf,
  createRig,
  imageOf,
  machineOf,
  EMPTY_GOSSIP,
  pathOf,
  type Rig,
  type RigOptions,
  START_WALL_MS,
} from "./node-rig.ts";

export const SWARM_IMAGE = imageOf(7);
/** The version that these tests upload, in the form that a `FollowSubscription` notification carries. */
export const SWARM_VERSION = {
  path: pathOf("a"),
  image: SWARM_IMAGE,
  timestamp: START_WALL_MS,
  signatures: [new Uint8Array(64).fill(1)],
};

/** Returns a started server whose peers 1 and 2 support the `follow` feature. */
export function startRigWithPeers(options: RigOptions = {}): Rig {
  const rig = createRig(options);
  rig.start();
  for (const peer of [1, 2]) {
    rig.gossip(peer, { type: "ConfigSync", paths: [pathOf("a").slice(0, 5)] } as never);
    const packet = {
      machine: machineOf(peer),
      yourConfig: rig.node.directories.digest,
      message: EMPTY_GOSSIP,
      features: ["many-blocks", "follow"] as const,
    };
    rig.feed({ kind: "datagram", from: addressOf(peer), bytes: encodePacket(packet) });
  }
  return rig;
}

/** Opens an incoming connection from a client or peer that offers the given features. */
export function acceptConnection(rig: Rig, conn: number, address: string, offer?: string): void {
  rig.feed({
    kind: "conn_open",
    conn: conn as ConnId,
    address: address as Address,
    side: "accepted",
    ...(offer === undefined ? {} : { offer }),
  });
}
