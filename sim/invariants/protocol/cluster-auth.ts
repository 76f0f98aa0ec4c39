/**
 * Checks cluster authentication and encryption. A server with cluster keys trusts only datagrams from key holders,
 * trusts each of them only once, and in closed mode sends nothing in plaintext.
 *
 * This module also unwraps encrypted datagrams, so that the other invariants see them as plaintext.
 */
import { assert } from "../../../kernel/core/base/assert.ts";
import type { KeyRing } from "../../../kernel/boundary/config.ts";
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { Event } from "../../../kernel/boundary/event.ts";
import type { Address, ConnId } from "../../../kernel/core/model/ids.ts";
import type { AuthProof, DatagramSeal, Security } from "../../../kernel/boundary/security-mode.ts";
import { originOfSeal } from "../../world/network/fake-crypto.ts";
import type { ExemptionLog } from "../exemptions.ts";
import { Violation } from "../violation.ts";

/** The number of datagrams that a server has rejected so far, and whether it is accepting datagrams at all. */
export type RejectionCount = { readonly count: number; readonly isRunning: boolean };

export type EventAndEffects = { readonly event: Event; readonly effects: readonly Effect[] };

export type ClusterAuthChecker = {
  /** Records that a server has started. `time` is in virtual microseconds. */
  started(host: string, security: Security, time: number): void;
  /** Checks a step, and returns its plaintext equivalent. A rejected datagram becomes `datagram_unopened`. */
  stepped(host: string, step: EventAndEffects, refusals: RejectionCount): EventAndEffects;
};

type ServerAuthState = {
  startedAt: number;
  /** The server's current security mode and keys. */
  security: Security;
  refused: number;
  /** Encrypted datagrams that the server has trusted, by the sender's incarnation and counter. */
  readonly trusted: Set<string>;
  /** The addresses in the server's peer file, and those among them that have authenticated with a cluster key. */
  listed: ReadonlySet<string>;
  readonly authenticated: Set<string>;
  /** The authenticated addresses that a reload has discarded. */
  readonly forgotten: Set<string>;
  /** The challenges that the server has sent, as `ADDRESS NONCE`. */
  readonly challenges: Set<string>;
  /**
   * The processes that have responded to a challenge through its address, as `ADDRESS RUN`. A host that forwards both directions
   * is indistinguishable from a NAT gateway.
   */
  readonly reached: Set<string>;
  /**
   * True if the server may know of a peer in a different security mode, from one of its datagrams or from a status
   * page.
   */
  hasSeenOtherMode: boolean;
  /** Authenticated connections that are open, and that the server has not asked to close. */
  readonly proofs: Map<ConnId, AuthProof>;
};

export type ClusterAuthOptions = {
  /** Returns true if the address has ever belonged to a server with this server's machine ID. */
  readonly isAt: (host: string, address: Address) => boolean;
  /** Returns true if a server is Byzantine. Such a server has a valid cluster key. */
  readonly isHostile: (host: string) => boolean;
  readonly exemptions: ExemptionLog;
};

export function createClusterAuthChecker({
  isAt,
  isHostile,
  exemptions,
}: ClusterAuthOptions): ClusterAuthChecker {
  const servers = new Map<string, ServerAuthState>();

  function checkEncryptedDatagram(
    host: string,
    state: ServerAuthState,
    from: string,
    seal: DatagramSeal,
    namesReceiver: boolean,
  ): void {
    const origin = originOfSeal(seal);
    const fail = (detail: string): never => {
      throw new Violation("deceived", `${host} trusted a datagram ${detail}`);
    };
    if (origin === undefined) return fail("that no server encrypted");
    const isExcused = (): boolean => exemptions.excuse("compromised_server", isHostile(origin.host));
    if (machineAt(origin.address) !== machineAt(from) && !state.reached.has(`${from} ${seal.run}`))
      return fail(`of ${origin.host} that arrived from ${from}`);
    if (origin.at < state.startedAt) return fail(`that ${origin.host} sent before ${host} started`);
    // A datagram that does not name its receiver may be accepted by any server. The sender omits the name until it
    // knows the receiver's machine ID.
    if (namesReceiver && !isAt(host, origin.to) && !isExcused())
      return fail(`that ${origin.host} sent to ${origin.to}`);
    const name = `${seal.run} ${seal.count}`;
    if (state.trusted.has(name)) return fail(`of ${origin.host} a second time`);
    state.trusted.add(name);
    if (state.listed.has(from)) state.authenticated.add(from);
  }

  function unwrapDatagram(
    host: string,
    state: ServerAuthState,
    event: Extract<Event, { kind: "datagram" }>,
  ): Event {
    const { from, seal, bytes } = event;
    if (seal === undefined) {
      if (state.security.mode === "closed" || state.authenticated.has(from))
        throw new Violation("deceived", `${host} trusted an unencrypted datagram from ${from}`);
      exemptions.excuse("reload_forgets_peers", state.forgotten.has(from));
      return event;
    }
    if (state.challenges.has(`${from} ${nonceInEnvelope(bytes, RESPONSE_FLAG)}`))
      state.reached.add(`${from} ${seal.run}`);
    const packet = packetInEnvelope(bytes);
    if (packet === null) return { kind: "datagram_unopened", from };
    checkEncryptedDatagram(host, state, from, seal, ((bytes[0] ?? 0) & RECEIVER_FLAG) !== 0);
    return { kind: "datagram", from, bytes: packet };
  }

  return {
    started(host, security, time) {
      servers.set(host, {
        startedAt: time,
        security,
        refused: 0,
        trusted: new Set(),
        listed: new Set(),
        authenticated: new Set(),
        forgotten: new Set(),
        challenges: new Set(),
        reached: new Set(),
        hasSeenOtherMode: false,
        proofs: new Map(),
      });
    },
    stepped(host, { event, effects }, { count, isRunning }) {
      const state = servers.get(host);
      assert(state !== undefined, "a server starts before its first step");
      // Take the security mode from the `security_changed` event, because a paused server applies a change only after
      // the events queued before it.
      if (event.kind === "security_changed") state.security = event.security;
      const { security } = state;
      if (event.kind === "config_changed") {
        for (const address of state.authenticated) state.forgotten.add(address);
        state.authenticated.clear();
      }
      if (event.kind === "peers_resolved") state.listed = new Set(event.peers.map(({ address }) => address));
      for (const address of state.authenticated)
        if (security.mode === "open" || !state.listed.has(address)) state.authenticated.delete(address);
      const hasRefused = count > state.refused || !isRunning;
      state.refused = count;
      if (security.mode === "open") return { event, effects };
      checkConnectionKeys(host, state, { event, effects });
      checkModeHandling(host, state, { event, effects });
      let plain = event;
      if (event.kind === "datagram") {
        const isRejected = hasRefused || isHostile(host);
        plain = isRejected
          ? { kind: "datagram_unopened", from: event.from }
          : unwrapDatagram(host, state, event);
      }
      return { event: plain, effects: effects.flatMap((effect) => unwrapEffect(host, state, effect)) };
    },
  };
}

function checkConnectionKeys(
  host: string,
  { proofs, security }: ServerAuthState,
  { event, effects }: EventAndEffects,
): void {
  if (event.kind === "conn_open" && event.proof !== undefined) proofs.set(event.conn, event.proof);
  if (event.kind === "conn_closed") proofs.delete(event.conn);
  for (const effect of effects) if (effect.kind === "close") proofs.delete(effect.conn);
  const users =
    event.kind === "keys_changed" && security.mode === "closed" ? authorisedKeysIn(event.keys) : null;
  for (const [conn, proof] of proofs) {
    const isValid =
      proof.by === "cluster"
        ? security.keys.includes(proof.key)
        : users === null || proof.keys.some((key) => users.includes(key));
    if (!isValid)
      throw new Violation(
        "removed_key_opens",
        `${host} kept connection ${conn} open after its ${proof.by} key was removed`,
      );
  }
}

function checkModeHandling(host: string, state: ServerAuthState, { event, effects }: EventAndEffects): void {
  const { mode } = state.security;
  if (event.kind === "datagram")
    state.hasSeenOtherMode ||= event.seal === undefined || originOfSeal(event.seal)?.mode !== mode;
  state.hasSeenOtherMode ||= event.kind === "security_changed";
  for (const effect of effects) {
    const reportsMismatch =
      effect.kind === "trace" && effect.mark === "problem" && effect.fields["about"] === "modes";
    if (reportsMismatch && !state.hasSeenOtherMode)
      throw new Violation(
        "falsely_blamed",
        `${host} reports a mode mismatch, but has only seen its own mode`,
      );
  }
}

function authorisedKeysIn({ master, named, ending }: KeyRing): readonly string[] {
  const dated = ending.filter(({ uploads }) => uploads).map(({ key }) => key);
  return [...master, ...[...named.values()].flat(), ...dated];
}

function unwrapEffect(host: string, state: ServerAuthState, effect: Effect): readonly Effect[] {
  if (effect.kind !== "send_datagram" && effect.kind !== "dial" && effect.kind !== "http_get")
    return [effect];
  const to = effect.kind === "send_datagram" ? effect.to : effect.address;
  const isEncrypted = effect.kind === "send_datagram" ? effect.sealed === true : effect.tls === true;
  if (!isEncrypted && (state.security.mode === "closed" || state.authenticated.has(to)))
    throw new Violation("spoke_plainly", `${host} attempted an unencrypted ${effect.kind} to ${to}`);
  if (effect.kind !== "send_datagram" || !isEncrypted) return [effect];
  const challenge = nonceInEnvelope(effect.bytes, CHALLENGE_FLAG);
  if (challenge !== null) state.challenges.add(`${to} ${challenge}`);
  const packet = packetInEnvelope(effect.bytes);
  return packet === null ? [] : [{ kind: "send_datagram", to: effect.to, bytes: packet }];
}

/**
 * Returns the part of an address that identifies the machine. A machine's addresses (`10.N.x.y`) differ only in the
 * second octet.
 */
function machineAt(address: string): string {
  return address.replace(/^10\.\d+\./, "");
}

const NUMBER_FLAGS = 3; // two flag bits, each indicating an 8-byte number
const CHALLENGE_FLAG = 1;
const RESPONSE_FLAG = 2;
const NUMBER_BYTES = 8;
const RECEIVER_FLAG = 4; // both the flag bit and the byte length of the receiver field
const KEY_ID_BYTES = 4;
const KEYS_MAX = 8;

function nonceInEnvelope(
  envelope: Uint8Array,
  flag: typeof CHALLENGE_FLAG | typeof RESPONSE_FLAG,
): string | null {
  const flags = envelope[0] ?? 0;
  const at = 1 + (flag === RESPONSE_FLAG ? NUMBER_BYTES * (flags & CHALLENGE_FLAG) : 0);
  return (flags & flag) === 0 ? null : envelope.subarray(at, at + NUMBER_BYTES).join();
}

/**
 * Returns the packet inside an envelope, after the flags, numbers, receiver and key IDs. Returns null if there is no
 * packet.
 */
export function packetInEnvelope(envelope: Uint8Array): Uint8Array | null {
  const flags = envelope[0] ?? 0;
  const numbers = (flags & 1) + ((flags & NUMBER_FLAGS) >> 1);
  const keysAt = 1 + NUMBER_BYTES * numbers + (flags & RECEIVER_FLAG);
  const keys = envelope[keysAt] ?? 0;
  if (keys === 0 || keys > KEYS_MAX) return null; // a Byzantine server may encrypt a malformed envelope
  const packet = envelope.subarray(keysAt + 1 + KEY_ID_BYTES * keys);
  return packet.length === 0 ? null : packet;
}
