/**
 * Checks the failure detector: a server eventually reports every listed peer that has gone silent, and never reports a
 * peer that it still receives from.
 *
 * Peers are identified by the machine ID in their packets, because one machine may send from several addresses.
 */
import { SECOND } from "../../../world/hosts/timeline.ts";
import { cborFieldOf, readCborItem, machineIdOf } from "../../frame-decoder.ts";
import { Violation } from "../../violation.ts";
import { getOrCreate } from "../../tables.ts";
import type { Checker } from "../checker.ts";

type PeerObservations = {
  /**
   * For each address in the peer file, when the server began to monitor it: when the address was added or, if later,
   * when the process started.
   */
  readonly since: Map<string, number>;
  /** The machine ID last seen at each address, and the time at which each machine was last seen. */
  readonly machineAt: Map<string, string>;
  readonly lastSeenAt: Map<string, number>;
  /** Unlisted addresses that have answered a challenge. The server must ignore datagrams from other unlisted addresses. */
  readonly verified: Set<string>;
  /**
   * When each machine was last seen, counting only datagrams from addresses that are in the peer file or have answered
   * a challenge.
   */
  readonly acceptedAt: Map<string, number>;
  /**
   * Peer addresses that are not checked, because the machine ID seen there has changed, is duplicated, or is the
   * server's own.
   */
  readonly exempt: Set<string>;
  readonly reported: Set<string>;
  /** The server's own machine ID, taken from the packets that it sends. */
  ownMachine: string | null;
  lastStep: number;
};

const REPORT_LIMIT_MICROS = 120 * SECOND;
const RECENTLY_SEEN_MICROS = 45 * SECOND; // one minute, less a margin for fast clocks and packets in flight
const PROBING_MICROS = 8 * SECOND; // three probes, five seconds apart
const PAUSE_MICROS = 5 * SECOND; // a server that was paused for this long could not probe its peers
const PEER_SUBJECT_PREFIX = "peer ";
/** Subject of the single problem that a server reports when all its peers are silent. */
const NETWORK_SUBJECT = "network";
/**
 * Part of the problem message that a server reports when a peer's datagrams arrive but the peer does not respond over
 * TCP.
 */
const UDP_ONLY_TEXT = "reachable over UDP";

const wrongReport = (detail: string): Violation => new Violation("silence_untold", detail);

function answersChallenge(bytes: Uint8Array): boolean {
  return cborFieldOf(readCborItem(bytes), "answers") !== null;
}

export function createFailureDetectionChecker(
  silentAfterMs: number,
): Checker<"onStart" | "onPeerListChange" | "onStep" | "onTraceEvent"> {
  const servers = new Map<string, PeerObservations>();
  const notSilentMicros = RECENTLY_SEEN_MICROS * Math.min(1, silentAfterMs / 60_000);

  function stateOf(host: string): PeerObservations {
    return getOrCreate(servers, host, () => ({
      since: new Map(),
      machineAt: new Map(),
      lastSeenAt: new Map(),
      verified: new Set(),
      acceptedAt: new Map(),
      exempt: new Set(),
      reported: new Set(),
      ownMachine: null,
      lastStep: 0,
    }));
  }

  function lastSeenAt(state: PeerObservations, address: string, times = state.lastSeenAt): number {
    const machine = state.machineAt.get(address);
    return machine === undefined ? -Infinity : (times.get(machine) ?? -Infinity);
  }

  return {
    onStart(host, time) {
      const { since } = stateOf(host);
      servers.delete(host);
      const fresh = stateOf(host);
      for (const address of since.keys()) fresh.since.set(address, time);
      fresh.lastStep = time;
    },
    onPeerListChange(host, addresses, time) {
      const { since } = stateOf(host);
      for (const address of since.keys()) if (!addresses.includes(address)) since.delete(address);
      for (const address of addresses) if (!since.has(address)) since.set(address, time);
    },
    onStep({ host, event, effects, time, mayBeCorrupt, isHostile }) {
      const state = stateOf(host);
      for (const effect of effects)
        if (effect.kind === "send_datagram") state.ownMachine ??= machineIdOf(effect.bytes);
      if (event.kind === "datagram") {
        const machine = machineIdOf(event.bytes);
        // The packet is from the server itself or from its clone.
        if (machine === state.ownMachine) state.exempt.add(event.from);
        const before = state.machineAt.get(event.from);
        if (before !== undefined && before !== machine) state.exempt.add(event.from);
        for (const [address, each] of state.machineAt)
          if (each === machine && address !== event.from && state.since.has(event.from))
            for (const one of [address, event.from]) state.exempt.add(one);
        state.machineAt.set(event.from, machine);
        state.lastSeenAt.set(machine, time);
        const isKnown = state.since.has(event.from) || state.verified.has(event.from);
        if (!isKnown && answersChallenge(event.bytes)) state.verified.add(event.from);
        if (isKnown || state.verified.has(event.from)) state.acceptedAt.set(machine, time);
      }
      if (event.kind !== "wake") return;
      if (time - state.lastStep > PAUSE_MICROS)
        for (const address of state.since.keys()) state.since.set(address, time);
      state.lastStep = time;
      if (mayBeCorrupt || isHostile || state.reported.has(NETWORK_SUBJECT)) return;
      for (const [address, since] of state.since) {
        if (time - since < REPORT_LIMIT_MICROS || state.reported.has(address) || state.exempt.has(address))
          continue;
        if (!state.machineAt.has(address)) continue; // the server's own address, or a peer whose datagrams never arrive
        if (time - lastSeenAt(state, address) >= REPORT_LIMIT_MICROS)
          throw wrongReport(
            `${host} has received nothing from ${address} for two minutes, but reports no problem`,
          );
      }
    },
    onTraceEvent({ host, mark, fields, time, mayBeCorrupt }) {
      const [about, what] = [String(fields["about"] ?? ""), String(fields["what"] ?? "")];
      const state = stateOf(host);
      if (about === NETWORK_SUBJECT && mark === "problem" && !what.includes(UDP_ONLY_TEXT)) {
        state.reported.add(NETWORK_SUBJECT);
        const others = [...state.since.keys()].filter((each) => !state.exempt.has(each));
        if (
          !mayBeCorrupt &&
          others.some((each) => time - lastSeenAt(state, each, state.acceptedAt) < PROBING_MICROS)
        )
          throw wrongReport(`${host} reports all peers as unreachable, but receives datagrams from one`);
      } else if (about === NETWORK_SUBJECT && state.reported.delete(NETWORK_SUBJECT))
        for (const address of state.since.keys()) state.since.set(address, time); // the server probes every peer again
      if (!about.startsWith(PEER_SUBJECT_PREFIX)) return;
      const address = about.slice(PEER_SUBJECT_PREFIX.length);
      if (mark === "problem_over") state.reported.delete(address);
      if (mark !== "problem") return;
      state.reported.add(address);
      if (mayBeCorrupt || state.exempt.has(address)) return;
      // If no packet has come from the peer's listed address, it may be sending from a second one, so consider every
      // verified address.
      const senders = state.machineAt.has(address) ? [address] : [...state.verified];
      const isRecentlySeen = senders.some((each) => time - lastSeenAt(state, each) < RECENTLY_SEEN_MICROS);
      if (what.includes(UDP_ONLY_TEXT) && !isRecentlySeen)
        throw wrongReport(`${host} reports ${address} as reachable, but receives nothing from it`);
      if (
        !what.includes(UDP_ONLY_TEXT) &&
        time - lastSeenAt(state, address, state.acceptedAt) < notSilentMicros
      )
        throw wrongReport(`${host} reports ${address} as unreachable, but receives datagrams from it`);
    },
  };
}
