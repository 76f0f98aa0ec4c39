/** Gossip, made by hand and sent from any address. */
import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";
import { bytesOf, encode, map, type Members } from "./cbor.ts";

const HEARD_MAX = 10_000;

export type Gossip = readonly [variant: string, members: Members];

export class Datagrams {
  /** Bytes of all that went and came, and of the longest that came. */
  sent = 0;
  received = 0;
  longest = 0;
  /** The first that came. */
  readonly heard: { readonly from: string; readonly bytes: Buffer }[] = [];
  readonly #socket: Socket = createSocket("udp4");
  readonly #port: number;

  private constructor(port: number) {
    this.#port = port;
    this.#socket.on("message", (bytes, { address }) => {
      this.received += bytes.length;
      this.longest = Math.max(this.longest, bytes.length);
      if (this.heard.length < HEARD_MAX) this.heard.push({ from: address, bytes });
    });
  }

  /** @param port  its own, and that of the servers */
  static async from(address: string, port: number): Promise<Datagrams> {
    const datagrams = new Datagrams(port);
    await once(datagrams.#socket.bind(port, address), "listening");
    return datagrams;
  }

  send(to: string, bytes: Uint8Array): Promise<void> {
    this.sent += bytes.length;
    return new Promise((done) => this.#socket.send(bytes, this.#port, to, () => done()));
  }

  say(to: string, machine: string, gossip: Gossip): Promise<void> {
    return this.send(to, packetOf(machine, gossip));
  }

  close(): void {
    this.#socket.close();
  }
}

export function packetOf(
  machine: string,
  [variant, members]: Gossip,
  yourConfig: string | null = null,
): Buffer {
  const yours = yourConfig === null ? null : bytesOf(yourConfig);
  return encode(map({ machine_id: bytesOf(machine), your_config: yours, message: [variant, map(members)] }));
}

/** The packet of each round, with these members and otherwise empty. */
export function baseDirs(more: Members = {}): Gossip {
  const none = new Map();
  return [
    "BaseDirs",
    { in_progress: none, watching: [], deleted: [], base_dirs: none, complete: none, ...more },
  ];
}

/** Claims that an upload is complete, that it stalls, and that it was removed. */
export function forgeries(path: string, id: string): readonly Gossip[] {
  const image = bytesOf(id);
  return [
    ["Complete", { path, image }],
    ["CompleteAck", { path }],
    baseDirs({ in_progress: map({ [path]: [image, 0, true, true] }), deleted: [[path, image]] }),
    baseDirs({ complete: map({ [path]: image }) }),
  ];
}
