/**
 * A UDP socket that sends handcrafted gossip packets from a chosen local address, and records the packets that it
 * receives.
 */
import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";
import { bytesOf, encode, map, type OutgoingFields } from "./cbor.ts";

const RECORDED_PACKETS_MAX = 10_000;

export type RawGossipMessage = readonly [variant: string, members: OutgoingFields];

export class RawGossipSocket {
  /** Total bytes sent and received, and the size of the longest packet received. */
  sent = 0;
  received = 0;
  longest = 0;
  /** The first `RECORDED_PACKETS_MAX` packets received. */
  readonly packets: { readonly from: string; readonly bytes: Buffer }[] = [];
  readonly #socket: Socket = createSocket("udp4");
  readonly #port: number;

  private constructor(port: number) {
    this.#port = port;
    this.#socket.on("message", (bytes, { address }) => {
      this.received += bytes.length;
      this.longest = Math.max(this.longest, bytes.length);
      if (this.packets.length < RECORDED_PACKETS_MAX) this.packets.push({ from: address, bytes });
    });
  }

  /** @param port The port to bind, which is also the servers' port. */
  static async from(address: string, port: number): Promise<RawGossipSocket> {
    const datagrams = new RawGossipSocket(port);
    await once(datagrams.#socket.bind(port, address), "listening");
    return datagrams;
  }

  send(to: string, bytes: Uint8Array): Promise<void> {
    this.sent += bytes.length;
    return new Promise((done) => this.#socket.send(bytes, this.#port, to, () => done()));
  }

  sendGossip(to: string, machine: string, gossip: RawGossipMessage): Promise<void> {
    return this.send(to, packetOf(machine, gossip));
  }

  close(): void {
    this.#socket.close();
  }
}

export function packetOf(
  machine: string,
  [variant, fields]: RawGossipMessage,
  yourConfig: string | null = null,
): Buffer {
  const yours = yourConfig === null ? null : bytesOf(yourConfig);
  return encode(map({ machine_id: bytesOf(machine), your_config: yours, message: [variant, map(fields)] }));
}

/** Builds the periodic `BaseDirs` gossip message, empty except for the given fields. */
export function baseDirs(more: OutgoingFields = {}): RawGossipMessage {
  const none = new Map();
  return [
    "BaseDirs",
    { in_progress: none, watching: [], deleted: [], base_dirs: none, complete: none, ...more },
  ];
}

/** Builds forged gossip messages that claim an upload is complete, stalled or deleted. */
export function forgedMessages(path: string, id: string): readonly RawGossipMessage[] {
  const image = bytesOf(id);
  return [
    ["Complete", { path, image }],
    ["CompleteAck", { path }],
    baseDirs({ in_progress: map({ [path]: [image, 0, true, true] }), deleted: [[path, image]] }),
    baseDirs({ complete: map({ [path]: image }) }),
  ];
}
