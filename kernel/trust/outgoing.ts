/**
 * Protects outgoing traffic: seals datagrams and enables TLS wherever our security mode or the peer requires it. In
 * open mode, effects are left unchanged.
 */
import type { Effect } from "../effect.ts";
import type { Address } from "../ids.ts";
import type { NodeState } from "../node/state.ts";
import { withOffer } from "../wire/seal-offer.ts";
import { receiverOf, wrap } from "./envelope.ts";
import { speaksTls } from "./proved.ts";
import { modeToTell } from "./state.ts";

/**
 * Rewrites a step's network effects to use encryption where required. This runs last in every step, and nothing else
 * decides it.
 */
export function protect(node: NodeState): void {
  if (node.config.security.mode === "open") return;
  for (const [at, effect] of node.effects.entries()) {
    const changed = protectedEffect(node, effect);
    if (changed === effect) continue;
    node.effects[at] = changed;
    if (changed.kind === "send_datagram" && changed.sealed !== true && mayBeNewcomer(node, changed.to))
      node.effects.push(sealed(node, effect as Datagram));
  }
}

type Datagram = Extract<Effect, { kind: "send_datagram" }>;

/**
 * Returns true if `to` may be an authenticated server that sends from an unlisted address. Such a server accepts only
 * sealed datagrams, so the nonce by which we recognise it must also be sent sealed.
 */
function mayBeNewcomer({ auth: trust, gossip: { view } }: NodeState, to: Address): boolean {
  return trust.hasUnlistedSender && view.listed.get(to)?.currentPeer === null;
}

function sealed({ auth: trust, config, gossip: { view } }: NodeState, effect: Datagram): Datagram {
  const peer = view.listed.get(effect.to)?.currentPeer ?? null;
  const receiver = peer === null ? null : receiverOf(peer.machine);
  const mode = modeToTell(config.security);
  const bytes = wrap({ receiver, mode, accepts: trust.accepts, packet: effect.bytes });
  return { ...effect, bytes, sealed: true };
}

function protectedEffect(node: NodeState, effect: Effect): Effect {
  switch (effect.kind) {
    case "dial":
    case "http_get":
      return speaksTls(node, effect.address) ? { ...effect, tls: true } : effect;
    case "send_datagram": {
      if (effect.sealed === true) return effect; // the datagram already has its envelope
      if (!speaksTls(node, effect.to)) return { ...effect, bytes: withOffer(effect.bytes) };
      return sealed(node, effect);
    }
    default:
      return effect;
  }
}
