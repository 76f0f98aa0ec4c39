/** The gossip of the fake 0.6.12 server: periodic reports, and the rule by which it aborts a download. */
import { createSocket } from "node:dgram";
import { once } from "node:events";
import type { Digest, ImageId, MachineId, VPath } from "../../../../kernel/core/model/ids.ts";
import {
  type BaseDirs,
  decodePacket,
  encodePacket,
  type GossipMessage,
} from "../../../../kernel/core/wire/packets/packet-codec.ts";
import { digestOfConfigList } from "../../../../kernel/core/wire/files/state-file.ts";

export const LEGACY_BASE_DIRECTORY = "/site" as VPath;
const GOSSIP_INTERVAL_MS = 200;

type GossipHost = {
  readonly machine: MachineId;
  report(): BaseDirs;
  digestReceived(peer: string, digest: Digest): void;
};

export class LegacyGossip {
  /** Peer addresses by machine id. */
  readonly machines = new Map<MachineId, string>();
  /** The latest report of each peer. 0.6.12 never expires one. */
  readonly #reports = new Map<string, BaseDirs>();
  readonly #socket = createSocket("udp4");
  readonly #port: number;
  readonly #peers: readonly string[];
  readonly #host: GossipHost;
  #timer: NodeJS.Timeout | undefined;

  constructor(port: number, peers: readonly string[], host: GossipHost) {
    this.#port = port;
    this.#peers = peers;
    this.#host = host;
    this.#socket.on("message", (bytes, { address }) => this.#receive(Uint8Array.from(bytes), address));
  }

  async listen(address: string): Promise<void> {
    await once(this.#socket.bind(this.#port, address), "listening");
    this.#timer = setInterval(() => this.broadcast(this.#host.report()), GOSSIP_INTERVAL_MS);
  }

  close(): void {
    clearInterval(this.#timer);
    this.#socket.close();
  }

  broadcast(message: GossipMessage): void {
    for (const peer of this.#peers) this.#send(peer, message);
  }

  /**
   * Returns true if every peer reports the image as deleted, or as stalled with no client attached. A peer without a
   * report counts as a possible source.
   */
  isClusterStalled(path: VPath, image: ImageId): boolean {
    return this.#peers.every((peer) => {
      const report = this.#reports.get(peer);
      const progress = report?.inProgress.get(path);
      if (progress !== undefined) return progress.image === image && progress.stalled && !progress.source;
      return report?.deleted.some((each) => each[0] === path && each[1] === image) === true;
    });
  }

  #receive(bytes: Uint8Array, peer: string): void {
    const packet = decodePacket(bytes);
    if (!packet.ok) throw new Error(`0.6.12 cannot read this packet: ${packet.code}`);
    const { machine, yourConfig, message } = packet.value;
    this.machines.set(machine, peer);
    if (yourConfig !== digestOfConfigList([LEGACY_BASE_DIRECTORY]))
      this.#send(peer, { type: "ConfigSync", paths: [LEGACY_BASE_DIRECTORY] });
    if (message.type === "Reconcile") this.#host.digestReceived(peer, message.digest);
    if (message.type !== "BaseDirs") return;
    this.#reports.set(peer, message);
    for (const digest of message.baseDirs.values()) this.#host.digestReceived(peer, digest);
  }

  #send(peer: string, message: GossipMessage): void {
    const packet = {
      machine: this.#host.machine,
      yourConfig: digestOfConfigList([LEGACY_BASE_DIRECTORY]),
      message,
    };
    this.#socket.send(encodePacket(packet), this.#port, peer);
  }
}
