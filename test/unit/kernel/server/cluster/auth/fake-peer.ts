/**
 * Fixtures for authentication tests: a server in a given security mode, and fake peers that send sealed datagrams with
 * incarnations, sequence numbers and nonces.
 */
import type { Effect } from "../../../../../../kernel/boundary/effect.ts";
import type { MachineId } from "../../../../../../kernel/core/model/ids.ts";
import type {
  KeyedMode,
  KeyId,
  Security,
  SecurityMode,
} from "../../../../../../kernel/boundary/security-mode.ts";
import {
  type AuthEnvelope,
  receiverIdOf,
  shortKeyIds,
  decodeEnvelope,
  encodeEnvelope,
} from "../../../../../../kernel/server/state/cluster/auth-envelope.ts";
import { announcedMode } from "../../../../../../kernel/server/state/cluster/auth.ts";
import { encodePacket, type GossipMessage } from "../../../../../../kernel/core/wire/packets/packet-codec.ts";
import {
  addressOf,
  createRig,
  machineOf,
  EMPTY_GOSSIP,
  type Rig,
  type RigOptions,
} from "../../../node-rig.ts";

export const fakeKeyId = (name: string): KeyId => `SHA256:${name.padEnd(43, "A")}` as KeyId;
export const [K1, K2] = [fakeKeyId("K1"), fakeKeyId("K2")];

export function securityOf(mode: SecurityMode, ...keys: readonly KeyId[]): Security {
  return { mode, keys: keys.length === 0 ? [K1] : keys };
}

export function startServerInMode(mode: SecurityMode, more: RigOptions = {}): Rig {
  const rig = createRig({ security: securityOf(mode), ...more });
  rig.start();
  rig.wait(1_000);
  return rig;
}

/** Returns the envelopes of the sealed datagrams that `effects` send to a peer. */
export function sealedEnvelopesTo(effects: readonly Effect[], peer: number): readonly AuthEnvelope[] {
  return effects.flatMap((effect) => {
    if (effect.kind !== "send_datagram" || effect.sealed !== true || effect.to !== addressOf(peer)) return [];
    const envelope = decodeEnvelope(effect.bytes);
    return envelope === null ? [] : [envelope];
  });
}

export type SealedDatagramOptions = {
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
export function createFakePeer(rig: Rig, peer: number, run = `run ${peer}`) {
  let count = 0;
  const fakePeer = {
    /** The mode to advertise. Null imitates an older release, which advertises none. */
    mode: undefined as KeyedMode | null | undefined,
    send({
      keys = [K1],
      from = peer,
      message = EMPTY_GOSSIP,
      ask,
      answer,
      ...more
    }: SealedDatagramOptions = {}): readonly Effect[] {
      count = more.count ?? count + 1;
      const machine = machineOf(peer);
      const packet =
        message === null
          ? {}
          : { packet: encodePacket({ machine, yourConfig: rig.node.directories.digest, message }) };
      const nonces = { ask: ask ?? null, answer: answer ?? null };
      const receiver = more.receiver === undefined ? null : receiverIdOf(more.receiver);
      const mode = fakePeer.mode === undefined ? announcedMode(rig.node.config.security) : fakePeer.mode;
      const bytes = encodeEnvelope({ ...nonces, receiver, mode, accepts: shortKeyIds(keys), ...packet });
      const seal = { key: keys[0] as KeyId, run, count };
      return rig.feed({ kind: "datagram", from: addressOf(from), bytes, seal });
    },
    /** Authenticates the peer: sends a datagram, receives the challenge and echoes its nonce. */
    prove(keys: readonly KeyId[] = [K1]): void {
      const [envelope] = sealedEnvelopesTo(fakePeer.send({ keys }), peer);
      if (envelope?.ask == null) throw new Error("the server must send a challenge");
      fakePeer.send({ keys, answer: envelope.ask, message: null });
    },
  };
  return fakePeer;
}

export const isKnownPeer = (rig: Rig, peer: number): boolean =>
  rig.node.gossip.view.peers.has(machineOf(peer));
export const keyProblemOf = (rig: Rig, peer: number): string | null =>
  rig.node.problems.list.get(`key of ${addressOf(peer)}`)?.what ?? null;
