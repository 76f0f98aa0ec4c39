/**
 * Protects outgoing traffic: seals datagrams and enables TLS wherever our security mode or the peer requires it. In
 * open mode, effects are left unchanged.
 */
import type { Effect } from "../../../boundary/effect.ts";
import type { Address } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import { withEncryptionOffer } from "../../../core/wire/packets/encryption-offer.ts";
import { receiverIdOf, encodeEnvelope } from "../../state/cluster/auth-envelope.ts";
import { requiresTls } from "./authenticated-peers.ts";
import { announcedMode } from "../../state/cluster/auth.ts";
import { peerAt } from "../../../gossip/peer-table.ts";

/**
 * Rewrites a step's network effects to use encryption where required. This runs last in every step, and nothing else
 * decides it.
 */
export function protectOutgoingEffects(node: NodeState): void {
  if (node.config.security.mode === "open") return;
  for (const [at, effect] of node.effects.entries()) {
    const changed = protectedEffect(node, effect);
    if (changed === effect) continue;
    node.effects[at] = changed;
    if (
      changed.kind === "send_datagram" &&
      changed.sealed !== true &&
      mayUseUnlistedAddress(node, changed.to)
    )
      node.effects.push(sealDatagram(node, effect as Datagram));
  }
}

type Datagram = Extract<Effect, { kind: "send_datagram" }>;

/**
 * Returns true if `to` may be an authenticated server that sends from an unlisted address. Such a server accepts only
 * sealed datagrams, so the nonce by which we recognise it must also be sent sealed.
 */
function mayUseUnlistedAddress({ auth, gossip: { view } }: NodeState, to: Address): boolean {
  return auth.hasUnlistedSender && view.listed.get(to)?.currentPeer === null;
}

function sealDatagram({ auth, config, gossip: { view } }: NodeState, effect: Datagram): Datagram {
  const peer = peerAt(view, effect.to);
  const receiver = peer === null ? null : receiverIdOf(peer.machine);
  const mode = announcedMode(config.security);
  const bytes = encodeEnvelope({ receiver, mode, accepts: auth.accepts, packet: effect.bytes });
  return { ...effect, bytes, sealed: true };
}

function protectedEffect(node: NodeState, effect: Effect): Effect {
  switch (effect.kind) {
    case "dial":
    case "http_get":
      return requiresTls(node, effect.address) ? { ...effect, tls: true } : effect;
    case "send_datagram": {
      if (effect.sealed === true) return effect; // the datagram already has its envelope
      if (!requiresTls(node, effect.to)) return { ...effect, bytes: withEncryptionOffer(effect.bytes) };
      return sealDatagram(node, effect);
    }
    default:
      return effect;
  }
}
