/** A scripted peer at an address that the servers list. It sends gossip and responds to their requests. */
import { once } from "node:events";
import { WebSocketServer } from "ws";
import {
  asArray,
  asHex,
  asMap,
  decode,
  encode,
  type DecodedFields,
  type OutgoingFields,
} from "../../../support/rig/raw-protocol/cbor.ts";
import {
  baseDirs,
  RawGossipSocket,
  type RawGossipMessage,
  packetOf,
} from "../../../support/rig/raw-protocol/gossip-socket.ts";
import { RawConnection, type RawRequestHandler } from "../../../support/rig/raw-protocol/connection.ts";
import { hash } from "../fixtures/reference-index.ts";
import type { InteropHarness } from "./interop-harness.ts";

/** Computes the configuration hash that gossip uses for a list of base directories. */
export function configHash(paths: readonly string[]): string {
  return hash(encode(paths));
}

export class RawPeer {
  readonly machine = "ab".repeat(16);
  readonly #harness: InteropHarness;
  readonly #datagrams: RawGossipSocket;

  private constructor(harness: InteropHarness, datagrams: RawGossipSocket) {
    this.#harness = harness;
    this.#datagrams = datagrams;
    harness.onClose(() => datagrams.close());
  }

  static async open(harness: InteropHarness): Promise<RawPeer> {
    return new RawPeer(
      harness,
      await RawGossipSocket.from(harness.addressOf(harness.scriptedPeerNumber()), harness.port),
    );
  }

  sendGossip(node: number, yourConfig: string | null, gossip: RawGossipMessage): void {
    void this.#datagrams.send(this.#harness.addressOf(node), packetOf(this.machine, gossip, yourConfig));
  }

  sendHeartbeat(node: number, yourConfig: string | null, more: OutgoingFields = {}): void {
    this.sendGossip(node, yourConfig, baseDirs(more));
  }

  receivedFrom(
    node: number,
    variant: string,
  ): readonly { readonly machine: string; readonly body: DecodedFields }[] {
    return this.#datagrams.packets.flatMap(({ from, bytes }) => {
      const packet = asMap(decode(bytes));
      const [found, body] = asArray(packet.get("message"));
      if (from !== this.#harness.addressOf(node) || found !== variant) return [];
      return [{ machine: asHex(packet.get("machine_id")), body: asMap(body) }];
    });
  }

  async serve(reply: RawRequestHandler): Promise<void> {
    const harness = this.#harness;
    const server = new WebSocketServer({
      host: harness.addressOf(harness.scriptedPeerNumber()),
      port: harness.port,
    });
    server.on("connection", (socket) => new RawConnection(socket, reply));
    harness.onClose(() => {
      for (const client of server.clients) client.terminate();
      server.close();
    });
    await once(server, "listening");
  }
}
