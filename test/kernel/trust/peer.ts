/**
 * Fixtures for authentication tests: a server in a given security mode, and fake peers that send sealed datagrams with
 * incarnations, sequence numbers and nonces.
 */
import type { Effect } from "../../../kernel/effect.ts";
import type { MachineId } from "../../../kernel/ids.ts";
import type { KeyedMode, KeyId, Security, SecurityMode } from "../../../kernel/security.ts";
import { type Envelope, receiverOf, shortIds, unwrap, wrap } from "../../../kernel/trust/envelope.ts";
import { modeToTell } from "../../../kernel/trust/state.ts";
import { encodePacket, type GossipMessage } from "../../../kernel/wire/packet.ts";
import { addressOf, createRig, machineOf, NOTHING, type Rig, type RigOptions } from "../rig.ts";

export const keyOf = (name: string): KeyId => `SHA256:${name.padEnd(43, "A")}` as KeyId;
export const [K1, K2] = [keyOf("K1"), keyOf("K2")];

export function securityOf(mode: SecurityMode, ...keys: readonly KeyId[]): Security {
  return { mode, keys: keys.length === 0 ? [K1] : keys };
}

export function serverIn(mode: SecurityMode, more: RigOptions = {}): Rig {
  const rig = createRig({ security: securityOf(mode), ...more });
  rig.start();
  rig.wait(1_000);
  return rig;
}

/** Returns the envelopes of the sealed datagrams that `effects` send to a peer. */
export function sealedTo(effects: readonly Effect[], peer: number): readonly Envelope[] {
  return effects.flatMap((effect) => {
    if (effect.kind !== "send_datagram" || effect.sealed !== true || effect.to !== addressOf(peer)) return [];
    const envelope = unwrap(effect.bytes);
    return envelope === null ? [] : [envelope];
  });
}

export type Sent = {
  readonly keys?: readonly KeyId[];
  /** Sequence number of the datagram. Defaults to the next one. */
  readonly count?: number;
  readonly from?: number;
  readonly ask?: string;
  readonly answer?: string;
  readonly message?: GossipMessage | null;
  readonly receiver?: MachineId;
};

/** Returns a fake peer for one incarnation. It advertises the server's own mode unless the test sets `mode`. */
export function peerOf(rig: Rig, peer: number, run = `run ${peer}`) {
  let count = 0;
  const player = {
    /** The mode to advertise. Null imitates an older release, which advertises none. */
    mode: undefined as KeyedMode | null | undefined,
    send({
      keys = [K1],
      from = peer,
      message = NOTHING,
      ask,
      answer,
      ...more
    }: Sent = {}): readonly Effect[] {
      count = more.count ?? count + 1;
      const machine = machineOf(peer);
      const packet =
        message === null
          ? {}
          : { packet: encodePacket({ machine, yourConfig: rig.node.directories.digest, message }) };
      const numbers = { ask: ask ?? null, answer: answer ?? null };
      const receiver = more.receiver === undefined ? null : receiverOf(more.receiver);
      const mode = player.mode === undefined ? modeToTell(rig.node.config.security) : player.mode;
      const bytes = wrap({ ...numbers, receiver, mode, accepts: shortIds(keys), ...packet });
      const seal = { key: keys[0] as KeyId, run, count };
      return rig.feed({ kind: "datagram", from: addressOf(from), bytes, seal });
    },
    /** Authenticates the peer: sends a datagram, receives the challenge and echoes its nonce. */
    prove(keys: readonly KeyId[] = [K1]): void {
      const [envelope] = sealedTo(player.send({ keys }), peer);
      if (envelope?.ask == null) throw new Error("the server must send a challenge");
      player.send({ keys, answer: envelope.ask, message: null });
    },
  };
  return player;
}

export const isHeard = (rig: Rig, peer: number): boolean => rig.node.gossip.view.peers.has(machineOf(peer));
export const problemOf = (rig: Rig, peer: number): string | null =>
  rig.node.problems.list.get(`key of ${addressOf(peer)}`) ?? null;
