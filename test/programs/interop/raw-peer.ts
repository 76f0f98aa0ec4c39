/** A scripted peer at an address that the servers list. It sends gossip and responds to their requests. */
import { once } from "node:events";
import { WebSocketServer } from "ws";
import { asArray, asHex, asMap, decode, encode, type Fields, type Members } from "../../rig/speaker/cbor.ts";
import { baseDirs, Datagrams, type Gossip, packetOf } from "../../rig/speaker/datagrams.ts";
import { Link, type Replier } from "../../rig/speaker/link.ts";
import { hash } from "./image.ts";
import type { Scene } from "./scene.ts";

/** Computes the configuration hash that gossip uses for a list of base directories. */
export function configHash(paths: readonly string[]): string {
  return hash(encode(paths));
}

export class RawPeer {
  readonly machine = "ab".repeat(16);
  readonly #harness: Scene;
  readonly #datagrams: Datagrams;

  private constructor(scene: Scene, datagrams: Datagrams) {
    this.#harness = scene;
    this.#datagrams = datagrams;
    scene.onClose(() => datagrams.close());
  }

  static async open(scene: Scene): Promise<RawPeer> {
    return new RawPeer(scene, await Datagrams.from(scene.addressOf(scene.scriptedPeerNumber()), scene.port));
  }

  sendGossip(node: number, yourConfig: string | null, gossip: Gossip): void {
    void this.#datagrams.send(this.#harness.addressOf(node), packetOf(this.machine, gossip, yourConfig));
  }

  sendHeartbeat(node: number, yourConfig: string | null, more: Members = {}): void {
    this.sendGossip(node, yourConfig, baseDirs(more));
  }

  receivedFrom(node: number, variant: string): readonly { readonly machine: string; readonly body: Fields }[] {
    return this.#datagrams.packets.flatMap(({ from, bytes }) => {
      const packet = asMap(decode(bytes));
      const [found, body] = asArray(packet.get("message"));
      if (from !== this.#harness.addressOf(node) || found !== variant) return [];
      return [{ machine: asHex(packet.get("machine_id")), body: asMap(body) }];
    });
  }

  async serve(reply: Replier): Promise<void> {
    const scene = this.#harness;
    const server = new WebSocketServer({ host: scene.addressOf(scene.scriptedPeerNumber()), port: scene.port });
    server.on("connection", (socket) => new Link(socket, reply));
    scene.onClose(() => {
      for (const client of server.clients) client.terminate();
      server.close();
    });
    await once(server, "listening");
  }
}
