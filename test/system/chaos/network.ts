/**
 * The network of a chaos run: one network namespace per host, with links that can be cut in either direction. Requires
 * root and `ip`.
 */
import { execFileSync } from "node:child_process";
import { createNamespaceNetwork, type TestNetwork } from "../../support/rig/test-network.ts";
import { type AttackOrigin, type DirectedLink, SERVERS, type ServerNumber } from "./fault-schedule.ts";

const NETWORK_NUMBER = 1;
/**
 * Host numbers of the two attackers. All servers list the address of `peer`, although no server runs there; no server
 * lists the other address.
 */
export const ATTACKER_HOSTS: Readonly<Record<AttackOrigin, number>> = {
  peer: SERVERS.length + 1,
  stranger: SERVERS.length + 2,
};
/** A MAC address that no host on the bridge has. Packets sent to it are dropped silently, as on a broken link. */
const BLACKHOLE_MAC = "02:00:00:00:00:99";

export class ChaosNetwork {
  readonly #namespaces: TestNetwork = createNamespaceNetwork(NETWORK_NUMBER, ATTACKER_HOSTS.stranger);
  /** Number of active faults per link. A link is restored when its last fault ends. */
  readonly #cuts = new Map<string, number>();

  get port(): number {
    return this.#namespaces.port;
  }

  addressOf(node: number): string {
    return this.#namespaces.addressOf(node);
  }

  /**
   * Returns a command prefix that enters a host's network namespace. Unlike `ip netns exec`, `nsenter` does not keep
   * mounts alive.
   */
  namespacePrefix(node: number): readonly string[] {
    return ["nsenter", `--net=/run/netns/${this.#nameOf(node)}`];
  }

  /** Drops all packets from the link's first server to its second. */
  cut(link: DirectedLink): void {
    const count = (this.#cuts.get(String(link)) ?? 0) + 1;
    this.#cuts.set(String(link), count);
    if (count === 1) this.#neighbour(link, "replace", ["lladdr", BLACKHOLE_MAC, "nud", "permanent"]);
  }

  restore(link: DirectedLink): void {
    const count = (this.#cuts.get(String(link)) ?? 0) - 1;
    this.#cuts.set(String(link), count);
    if (count === 0) this.#neighbour(link, "del", []);
  }

  setLink(server: ServerNumber, to: "up" | "down"): void {
    execFileSync("ip", ["link", "set", `v${NETWORK_NUMBER}x${server}`, to]);
  }

  close(): void {
    this.#namespaces.close();
  }

  #neighbour([from, to]: DirectedLink, action: string, options: readonly string[]): void {
    const args = ["-n", this.#nameOf(from), "neigh", action, this.addressOf(to), ...options, "dev", "eth0"];
    execFileSync("ip", args, { stdio: "pipe" });
  }

  #nameOf(node: number): string {
    const name = this.#namespaces.commandPrefix(node)[3];
    if (name === undefined) throw new Error(`node ${node} has no namespace`);
    return name;
  }
}
