/**
 * Checks a server's view of its peers. When idle, it must know exactly the live servers in its peer file, each once and
 * by its current machine ID.
 *
 * A change of machine ID must be logged only once, unless a packet with the former ID arrives again.
 */
import type { Checker, ObservedStep } from "../checker.ts";
import { Violation } from "../../violation.ts";
import { getOrCreate } from "../../tables.ts";
import { machineIdOf } from "../../frame-decoder.ts";

/** A live server, with the addresses in its peer file. */
export type LiveServer = {
  readonly host: string;
  readonly address: string;
  readonly machine: string;
  readonly peers: readonly string[];
};

/** One entry of a server's `/peers/` status page. */
export type KnownPeer = { readonly machine: string; readonly address: string };

/** Describes the first error in the peers that a server knows, or returns null if they are correct. */
export function findPeerViewError(
  own: LiveServer,
  known: readonly KnownPeer[],
  members: readonly LiveServer[],
): string | null {
  for (const { machine, address } of known) {
    const id = machine.slice(0, 8);
    if (!own.peers.includes(address))
      return `${own.host} knows ${id} at ${address}, which is not in its peer file`;
    if (known.filter((each) => each.address === address).length > 1)
      return `${own.host} knows several servers at ${address}`;
    const actual = members.find((each) => each.address === address);
    if (actual !== undefined && actual.machine !== machine)
      return `${own.host} knows ${actual.host} as ${id}, but its machine ID is ${actual.machine.slice(0, 8)}`;
  }
  // A peer counts as missing only if its own peer file lists this server, because otherwise it may never contact this
  // server.
  const missing = members.find(
    ({ host, address, peers }) =>
      host !== own.host &&
      own.peers.includes(address) &&
      peers.includes(own.address) &&
      !known.some((each) => each.address === address),
  );
  return missing === undefined ? null : `${own.host} does not know ${missing.host}`;
}

/**
 * Checks that a server logs a peer's change of machine ID only once, unless a late datagram with the old ID arrives
 * afterwards.
 */
export function createMachineIdChecker(): Checker<"onStart" | "onStep" | "onIdleDatagram" | "onTraceEvent"> {
  /**
   * The machine ID changes that each server has logged, keyed by server and old ID. Only those since the old ID was
   * last seen are kept.
   */
  const loggedChanges = new Map<string, Map<string, Set<string>>>();
  function onStep({ host, event }: ObservedStep): void {
    if (event.kind === "datagram") loggedChanges.get(host)?.delete(machineIdOf(event.bytes));
  }

  return {
    onStart: (host) => void loggedChanges.delete(host),
    onStep,
    onIdleDatagram: onStep,
    onTraceEvent({ host, mark, fields: { address, before, machine }, mayBeCorrupt }) {
      if (mark !== "peer_id_changed" || mayBeCorrupt) return;
      const changes = getOrCreate(loggedChanges, host, () => new Map());
      const former = getOrCreate(changes, String(before), () => new Set());
      const change = `${String(address)} ${String(machine)}`;
      if (former.has(change))
        throw new Violation(
          "wrong_view",
          `${host} reported a new machine ID at ${String(address)} again, without having seen the previous ID in between`,
        );
      former.add(change);
    },
  };
}
