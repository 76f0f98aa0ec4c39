/**
 * Checks the failure detector: a server eventually reports every listed peer that has gone silent, and never reports a
 * peer that it still receives from.
 *
 * Peers are identified by the machine ID in their packets, because one machine may send from several addresses.
 */
import { SECOND } from "../world/timeline.ts";
import { memberOf, readPlain } from "./frames.ts";
import type { Judge } from "./judge.ts";
import { Violation } from "./violation.ts";

export type Silence = Judge<"started" | "listed" | "stepped" | "said">;

type Known = {
  /** For each listed address, the time at which it was listed or the process started, whichever is later. */
  readonly since: Map<string, number>;
  /** The machine ID last seen at each address, and the time at which each machine was last seen. */
  readonly machineAt: Map<string, string>;
  readonly lastSeenAt: Map<string, number>;
  /** Unlisted addresses that have answered a challenge. The server must ignore datagrams from other unlisted addresses. */
  readonly verified: Set<string>;
  /** Like `lastSeenAt`, but only for datagrams from listed or verified addresses. */
  readonly acceptedAt: Map<string, number>;
  /** Addresses exempt from the check, because their machine ID has changed, is duplicated, or is the server's own. */
  readonly exempt: Set<string>;
  readonly reported: Set<string>;
  /** The server's own machine ID, taken from the packets that it sends. */
  ownMachine: string | null;
  lastStep: number;
};

const TOLD_WITHIN = 120 * SECOND;
const HEARD = 45 * SECOND; // one minute, less a margin for fast clocks and packets in flight
const ASKED = 8 * SECOND; // three probes, five seconds apart
const PAUSE = 5 * SECOND; // a server that was paused for this long could not probe its peers
const ABOUT = "peer ";
/** Subject of the single problem that a server reports when all its peers are silent. */
const NETWORK = "network";
/** Text in the problem about a peer whose datagrams arrive, but which does not respond over TCP. */
const CLOSED = "reachable over UDP";

/** Extracts the machine ID, which directly follows the name of the packet's first field. */
function machineIn(packet: Uint8Array): string {
  return packet.subarray(13, 29).join(" ");
}

function answersChallenge(bytes: Uint8Array): boolean {
  return memberOf(readPlain(bytes), "answers") !== null;
}

export function createSilence(): Silence {
  const servers = new Map<string, Known>();

  function knownOf(host: string): Known {
    const found = servers.get(host);
    if (found !== undefined) return found;
    const made: Known = {
      since: new Map(),
      machineAt: new Map(),
      lastSeenAt: new Map(),
      verified: new Set(),
      acceptedAt: new Map(),
      exempt: new Set(),
      reported: new Set(),
      ownMachine: null,
      lastStep: 0,
    };
    servers.set(host, made);
    return made;
  }

  function heardAt(known: Known, address: string, times = known.lastSeenAt): number {
    const machine = known.machineAt.get(address);
    return machine === undefined ? -Infinity : (times.get(machine) ?? -Infinity);
  }

  return {
    started(host, time) {
      const { since } = knownOf(host);
      servers.delete(host);
      const fresh = knownOf(host);
      for (const address of since.keys()) fresh.since.set(address, time);
      fresh.lastStep = time;
    },
    listed(host, addresses, time) {
      const { since } = knownOf(host);
      for (const address of since.keys()) if (!addresses.includes(address)) since.delete(address);
      for (const address of addresses) if (!since.has(address)) since.set(address, time);
    },
    stepped({ host, event, effects, time, mayBeCorrupt: isDoubted, isHostile }) {
      const doubt = isDoubted || isHostile;
      const known = knownOf(host);
      for (const effect of effects) {
        if (effect.kind !== "send_datagram") continue;
        known.ownMachine ??= machineIn(effect.bytes);
      }
      if (event.kind === "datagram") {
        const machine = machineIn(event.bytes);
        // The packet is from the server itself or from its clone.
        if (machine === known.ownMachine) known.exempt.add(event.from);
        const before = known.machineAt.get(event.from);
        if (before !== undefined && before !== machine) known.exempt.add(event.from);
        for (const [address, each] of known.machineAt)
          if (each === machine && address !== event.from && known.since.has(event.from))
            for (const one of [address, event.from]) known.exempt.add(one);
        known.machineAt.set(event.from, machine);
        known.lastSeenAt.set(machine, time);
        const isKnown = known.since.has(event.from) || known.verified.has(event.from);
        if (!isKnown && answersChallenge(event.bytes)) known.verified.add(event.from);
        if (isKnown || known.verified.has(event.from)) known.acceptedAt.set(machine, time);
      }
      if (event.kind !== "wake") return;
      if (time - known.lastStep > PAUSE)
        for (const address of known.since.keys()) known.since.set(address, time);
      known.lastStep = time;
      if (doubt || known.reported.has(NETWORK)) return;
      for (const [address, since] of known.since) {
        if (time - since < TOLD_WITHIN || known.reported.has(address) || known.exempt.has(address)) continue;
        if (!known.machineAt.has(address)) continue; // the server's own address, or a peer whose datagrams never arrive
        if (time - heardAt(known, address) >= TOLD_WITHIN)
          throw new Violation(
            "silence_untold",
            `${host} has received nothing from ${address} for two minutes, but reports no problem`,
          );
      }
    },
    said({ host, mark, fields, time, mayBeCorrupt: doubt }) {
      const [about, what] = [String(fields["about"] ?? ""), String(fields["what"] ?? "")];
      const known = knownOf(host);
      if (about === NETWORK && mark === "problem" && !what.includes(CLOSED)) {
        known.reported.add(NETWORK);
        const others = [...known.since.keys()].filter((each) => !known.exempt.has(each));
        if (!doubt && others.some((each) => time - heardAt(known, each, known.acceptedAt) < ASKED))
          throw new Violation(
            "silence_untold",
            `${host} reports all peers as unreachable, but receives datagrams from one`,
          );
      } else if (about === NETWORK && known.reported.delete(NETWORK))
        for (const address of known.since.keys()) known.since.set(address, time); // the server probes every peer again
      if (!about.startsWith(ABOUT)) return;
      const address = about.slice(ABOUT.length);
      if (mark === "problem_over") known.reported.delete(address);
      if (mark !== "problem") return;
      known.reported.add(address);
      if (doubt || known.exempt.has(address)) return;
      // A peer that has only ever sent from a second address cannot be matched to its listed one.
      const senders = known.machineAt.has(address) ? [address] : [...known.verified];
      const isHeard = senders.some((each) => time - heardAt(known, each) < HEARD);
      if (what.includes(CLOSED) && !isHeard)
        throw new Violation(
          "silence_untold",
          `${host} reports ${address} as reachable, but receives nothing from it`,
        );
      if (!what.includes(CLOSED) && time - heardAt(known, address, known.acceptedAt) < HEARD)
        throw new Violation(
          "silence_untold",
          `${host} reports ${address} as unreachable, but receives datagrams from it`,
        );
    },
  };
}
