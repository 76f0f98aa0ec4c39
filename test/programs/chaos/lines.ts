/**
 * The network of a chaos run: one network namespace per host, with links that can be cut in either direction. Requires
 * root and `ip`.
 */
import { execFileSync } from "node:child_process";
import { namespacePlace, type Place } from "../../rig/place.ts";
import { type From, type Line, SERVERS, type ServerNumber } from "./plan.ts";

const ROW = 1;
/**
 * Host numbers of the two attackers. All servers list the address of `peer`, although no server runs there; no server
 * lists the other address.
 */
export const HOSTILE: Readonly<Record<From, number>> = {
  peer: SERVERS.length + 1,
  stranger: SERVERS.length + 2,
};
/** A MAC address that no host on the bridge has. Packets sent to it are dropped silently, as on a broken link. */
const NOWHERE = "02:00:00:00:00:99";

export class Lines {
  readonly #namespaces: Place = namespacePlace(ROW, HOSTILE.stranger);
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
  cut(line: Line): void {
    const count = (this.#cuts.get(String(line)) ?? 0) + 1;
    this.#cuts.set(String(line), count);
    if (count === 1) this.#neighbour(line, "replace", ["lladdr", NOWHERE, "nud", "permanent"]);
  }

  restore(line: Line): void {
    const count = (this.#cuts.get(String(line)) ?? 0) - 1;
    this.#cuts.set(String(line), count);
    if (count === 0) this.#neighbour(line, "del", []);
  }

  setLink(server: ServerNumber, to: "up" | "down"): void {
    execFileSync("ip", ["link", "set", `v${ROW}x${server}`, to]);
  }

  close(): void {
    this.#namespaces.close();
  }

  #neighbour([from, to]: Line, what: string, how: readonly string[]): void {
    const words = ["-n", this.#nameOf(from), "neigh", what, this.addressOf(to), ...how, "dev", "eth0"];
    execFileSync("ip", words, { stdio: "pipe" });
  }

  #nameOf(node: number): string {
    const name = this.#namespaces.commandPrefix(node)[3];
    if (name === undefined) throw new Error(`node ${node} has no namespace`);
    return name;
  }
}
